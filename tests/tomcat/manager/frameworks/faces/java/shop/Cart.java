package shop;

import jakarta.enterprise.context.SessionScoped;
import jakarta.faces.context.FacesContext;
import jakarta.inject.Named;
import jakarta.servlet.http.HttpServletRequest;
import java.io.Serializable;

/** The login and the articles of a session. */
@Named
@SessionScoped
public class Cart implements Serializable {
    private String user = "nobody";
    private int count;

    public String getUser() {
        return user;
    }

    public synchronized int getCount() {
        return count;
    }

    public synchronized void add() {
        count++;
    }

    public void logIn() {
        Object request = FacesContext.getCurrentInstance().getExternalContext().getRequest();
        ((HttpServletRequest) request).changeSessionId();
        user = "ada";
    }
}

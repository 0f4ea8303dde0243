package shop;

import jakarta.faces.view.ViewScoped;
import jakarta.inject.Named;
import java.io.Serializable;

/** The clicks in one tab. */
@Named
@ViewScoped
public class Tab implements Serializable {
    private int count;

    public int getCount() {
        return count;
    }

    public void add() {
        count++;
    }
}

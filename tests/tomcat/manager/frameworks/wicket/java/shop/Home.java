package shop;

import org.apache.wicket.markup.html.WebPage;
import org.apache.wicket.markup.html.basic.Label;
import org.apache.wicket.markup.html.link.Link;

/** A stateful page. */
public class Home extends WebPage {
    private int count;

    public Home() {
        add(new Label("state",
                () -> "user=" + cart().user + " cart=" + cart().count + " tab=" + count));
        add(new Link<Void>("add") {
            @Override
            public void onClick() {
                count++;
                synchronized (cart()) {
                    cart().count++;
                }
            }
        });
        add(new Link<Void>("login") {
            @Override
            public void onClick() {
                cart().changeSessionId();
                cart().user = "ada";
            }
        });
    }

    private Shop.Cart cart() {
        return (Shop.Cart) getSession();
    }
}

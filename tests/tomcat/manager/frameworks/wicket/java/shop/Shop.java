package shop;

import org.apache.wicket.Page;
import org.apache.wicket.Session;
import org.apache.wicket.page.PageManager;
import org.apache.wicket.pageStore.InSessionPageStore;
import org.apache.wicket.pageStore.RequestPageStore;
import org.apache.wicket.protocol.http.WebApplication;
import org.apache.wicket.protocol.http.WebSession;
import org.apache.wicket.request.Request;
import org.apache.wicket.request.Response;
import org.apache.wicket.settings.RequestCycleSettings.RenderStrategy;

/** A Wicket application with the settings of docs/sessions/tomcat.md. */
public class Shop extends WebApplication {
    @Override
    public Class<? extends Page> getHomePage() {
        return Home.class;
    }

    @Override
    protected void init() {
        getRequestCycleSettings().setRenderStrategy(RenderStrategy.REDIRECT_TO_RENDER);
        setPageManagerProvider(() -> new PageManager(new RequestPageStore(
                new InSessionPageStore(20, getFrameworkSettings().getSerializer()))));
    }

    @Override
    public Session newSession(Request request, Response response) {
        return new Cart(request);
    }

    static class Cart extends WebSession {
        String user = "nobody";
        int count;

        Cart(Request request) {
            super(request);
        }
    }
}

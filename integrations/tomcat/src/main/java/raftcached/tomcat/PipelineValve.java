package raftcached.tomcat;

import org.apache.catalina.Container;
import org.apache.catalina.Pipeline;
import org.apache.catalina.Valve;
import org.apache.catalina.connector.Request;
import org.apache.catalina.connector.Response;

/** A valve that a manager appends to a running pipeline, and removes when it stops. */
abstract class PipelineValve implements Valve {
    private final Pipeline pipeline;
    private volatile Valve next;

    PipelineValve(Container container) {
        pipeline = container.getPipeline();
        // Tomcat links a new valve before it sets the successor, while requests pass through.
        next = pipeline.getBasic();
    }

    @Override
    public Valve getNext() {
        return next;
    }

    @Override
    public void setNext(Valve next) {
        this.next = next;
    }

    @Override
    public boolean isAsyncSupported() {
        return true;
    }

    @Override
    public void backgroundProcess() {
        // The manager does the periodic work.
    }

    void install() {
        // Applications may start in parallel, and a pipeline has no lock of its own.
        synchronized (pipeline) {
            pipeline.addValve(this);
        }
    }

    void uninstall() {
        synchronized (pipeline) {
            pipeline.removeValve(this);
        }
    }

    /** Passes on a {@code ServletException} without naming it, since its package varies. */
    @SuppressWarnings("unchecked")
    <E extends Exception> void invokeNext(Request request, Response response) throws E {
        try {
            next.invoke(request, response);
        } catch (Exception error) {
            throw (E) error;
        }
    }
}

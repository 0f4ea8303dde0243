package raftcached.tomcat;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.Collections;
import java.util.List;
import org.apache.catalina.Globals;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.connector.Request;
import org.apache.coyote.AbstractProcessor;
import org.apache.coyote.ActionCode;
import org.apache.coyote.ActionHook;
import org.apache.coyote.OutputBuffer;
import org.apache.coyote.ajp.AjpProcessor;
import org.apache.coyote.http11.filters.VoidOutputFilter;
import org.apache.coyote.http2.Http2OutputBuffer;
import org.apache.tomcat.util.http.MimeHeaders;
import org.apache.tomcat.util.net.NioChannel;
import org.apache.tomcat.util.net.SocketWrapperBase;

/**
 * Holds back a response's headers, and then its last byte, until the sessions are saved.
 *
 * <p>The gate stands between Coyote's response and the protocol, where every way of sending passes.
 * It wraps the output as well as the hook, because AJP commits on a write without calling the hook.
 * Like the response, it is used by one thread at a time.
 */
final class ResponseGate implements ActionHook, OutputBuffer {
    private static final HiddenField HOOK =
            new HiddenField(org.apache.coyote.Response.class, "hook");
    private static final HiddenField OUTPUT =
            new HiddenField(org.apache.coyote.Response.class, "outputBuffer");
    private static final HiddenField SOCKET =
            new HiddenField(AbstractProcessor.class, "socketWrapper");
    private static final String SET_COOKIE = "Set-Cookie";

    private final Exchange exchange;
    private final Request request;
    private final org.apache.coyote.Response response;
    private final ActionHook hook;
    private final OutputBuffer output;
    /** Whether the application can have run since the last save, with bytes still to send. */
    private boolean isSaveDue = true;
    private boolean hasPageEnded;
    private int failureStatus;
    private boolean hasPassedHeaders;
    private boolean hasToldFailure;
    private boolean discardsBody;

    ResponseGate(Exchange exchange, Request request) {
        this.exchange = exchange;
        this.request = request;
        response = request.getResponse().getCoyoteResponse();
        // Tomcat reuses responses, and one that was aborted still has its gate.
        Object oldHook = HOOK.get(response);
        if (oldHook instanceof ResponseGate) {
            ((ResponseGate) oldHook).remove();
        }
        hook = (ActionHook) HOOK.get(response);
        output = (OutputBuffer) OUTPUT.get(response);
        HOOK.set(response, this);
        response.setOutputBuffer(this);
    }

    static void requireSupport() throws LifecycleException {
        HOOK.require();
        OUTPUT.require();
        SOCKET.require();
    }

    @Override
    public void action(ActionCode code, Object parameter) {
        boolean sends = code == ActionCode.COMMIT || code == ActionCode.CLIENT_FLUSH
                || code == ActionCode.CLOSE;
        if (sends && isActive()) {
            beforeSending(code == ActionCode.CLOSE);
            isSaveDue |= code == ActionCode.CLIENT_FLUSH;
        }
        if (code == ActionCode.CLOSE) {
            remove();
        }
        hook.action(code, parameter);
    }

    @Override
    public int doWrite(ByteBuffer chunk) throws IOException {
        if (!isActive()) {
            return output.doWrite(chunk);
        }
        int count = chunk.remaining();
        long length = response.getContentLengthLong();
        boolean isLast = length >= 0 && response.getContentWritten() + count >= length;
        beforeSending(isLast);
        isSaveDue |= !isLast;
        if (discardsBody) {
            chunk.position(chunk.limit());
            return count;
        }
        return output.doWrite(chunk);
    }

    @Override
    public long getBytesWritten() {
        return output.getBytesWritten();
    }

    void onEndOfPage() {
        failureStatus = exchange.save(true);
        hasPageEnded = true;
        if (response.isCommitted()) {
            abortIfFailed();
        }
    }

    private boolean isActive() {
        return Exchange.of(request) == exchange;
    }

    private void beforeSending(boolean isLast) {
        if (hasPassedHeaders && !isLast) {
            return;
        }
        if (isSaveDue && !hasPageEnded) {
            failureStatus = exchange.save(false);
            isSaveDue = false;
        }
        if (response.isCommitted()) {
            abortIfFailed();
        } else {
            correctHeaders();
        }
        hasPassedHeaders = true;
    }

    private void correctHeaders() {
        MimeHeaders headers = response.getMimeHeaders();
        List<String> cookies = Collections.list(headers.values(SET_COOKIE));
        boolean hasFewerCookies = cookies.removeIf(cookie -> !exchange.allowsCookie(cookie));
        hasToldFailure = failureStatus != 0;
        // An error page that already has the right status is kept.
        if (hasToldFailure && response.getStatus() != failureStatus) {
            discardsBody = true;
            headers.recycle();
            response.setStatus(failureStatus);
            response.setContentType(null);
            response.setContentLength(0);
            request.getCoyoteRequest().getAttributes().remove(Globals.SENDFILE_FILENAME_ATTR);
        }
        if (hasFewerCookies || discardsBody) {
            headers.removeHeader(SET_COOKIE);
            cookies.forEach(cookie -> headers.addValue(SET_COOKIE).setString(cookie));
        }
    }

    private void abortIfFailed() {
        if (failureStatus != 0 && !hasToldFailure) {
            hasToldFailure = true;
            discardsBody = true;
            // Over HTTP/2 and AJP, Tomcat would still mark the response as complete.
            if (output instanceof Http2OutputBuffer) {
                ((Http2OutputBuffer) output).addFilter(new EndlessFilter());
            }
            if (request.getProtocol().equals("HTTP/1.0")) {
                resetOnClose();
            }
            hook.action(ActionCode.CLOSE_NOW, null);
            if (hook instanceof AjpProcessor) {
                ((SocketWrapperBase<?>) SOCKET.get(hook)).close();
            }
        }
    }

    /** In HTTP/1.0, which nginx speaks by default, an orderly close completes the response. */
    private void resetOnClose() {
        Object socket = ((SocketWrapperBase<?>) SOCKET.get(hook)).getSocket();
        try {
            if (socket instanceof NioChannel) {
                ((NioChannel) socket).getIOChannel().socket().setSoLinger(true, 0);
            }
        } catch (IOException error) {
            // The connection has broken already.
        }
    }

    private void remove() {
        HOOK.set(response, hook);
        response.setOutputBuffer(output);
    }

    private static final class EndlessFilter extends VoidOutputFilter {
        @Override
        public void end() {
            // Tomcat resets the stream instead.
        }
    }
}

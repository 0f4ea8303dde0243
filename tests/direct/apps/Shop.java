import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisException;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SocketOptions;
import io.lettuce.core.SocketOptions.TcpUserTimeoutOptions;
import io.lettuce.core.SslOptions;
import io.lettuce.core.api.sync.RedisCommands;
import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.Delay;
import java.io.File;
import java.time.Duration;
import java.util.Scanner;

/** Counts a click for each session on standard input, in threads that share one connection. */
public class Shop {
    private static RedisCommands<String, String> shared;

    public static void main(String[] arguments) {
        // SETTINGS
        new Scanner(System.in).forEachRemaining(session ->
            new Thread(() -> System.out.println(session + " " + click(client, session))).start());
    }

    private static synchronized RedisCommands<String, String> store(RedisClient client) {
        if (shared == null) {
            shared = client.connect().sync();
        }
        return shared;
    }

    private static String click(RedisClient client, String session) {
        try {
            String before = store(client).get(session);
            String clicks = String.valueOf(before == null ? 1 : Integer.parseInt(before) + 1);
            store(client).set(session, clicks);
            return clicks;
        } catch (RedisException error) {
            System.err.println(error);
            return "error";
        }
    }
}

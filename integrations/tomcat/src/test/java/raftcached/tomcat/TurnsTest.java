package raftcached.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Pages that hold a lock which the serialization of their session needs, as Vaadin's do. */
class TurnsTest extends TwoManagers {
    private final ExecutorService threads = Executors.newCachedThreadPool();

    @AfterEach
    void stopThreads() {
        threads.shutdownNow();
    }

    @Test
    void pagesPassASaveThatWaitsForTheirLock() throws InterruptedException {
        String id = createSet();
        Page printing = open(one, id);
        Page ending = open(one, id).set("colour", "red");
        Thread saver = new Thread(ending::end);
        synchronized (printing.collection("set")) {
            saver.start();
            while (saver.getState() != Thread.State.BLOCKED) {
                Thread.yield();
            }
            CompletableFuture.runAsync(() -> open(one, id).session.usage().leave(), threads).join();
            printing.collection("set").add("tea");
            printing.session.synchronizer().save(0, false);
            assertEquals(Collections.singleton("tea"), read(other, id, "set"));
            printing.collection("set").add("jam");
        }
        saver.join();
        printing.end();
        assertEquals(2, ((Collection<?>) read(other, id, "set")).size());
        assertEquals("red", read(other, id, "colour"));
    }

    @Test
    void eachChangeIsStoredWhenItsResponseLeavesUnderTheLock() {
        String id = createSet();
        List<CompletableFuture<Void>> tabs = new ArrayList<>();
        for (int tab = 0; tab < 4; tab++) {
            String name = "tab" + tab;
            tabs.add(CompletableFuture.runAsync(() -> {
                for (int click = 0; click < 25; click++) {
                    click(id, name + click);
                }
            }, threads));
        }
        tabs.forEach(CompletableFuture::join);
        assertEquals(100, ((Collection<?>) read(other, id, "set")).size());
    }

    private String createSet() {
        return create(one, "set", Collections.synchronizedSet(new HashSet<>()));
    }

    private void click(String id, String item) {
        Page page = open(one, id);
        Collection<Object> set = page.collection("set");
        synchronized (set) {
            set.add(item);
            page.session.synchronizer().save(0, false);
            assertEquals(set, read(other, id, "set"));
        }
        page.end();
    }
}

package raftcached.tomcat;

import java.util.HashSet;
import java.util.Set;

/** Counts the pages that use a session, and notes the attributes that they may change in place. */
final class Usage {
    private final Set<String> fetched = new HashSet<>();
    private int pages;

    synchronized void enter() {
        pages++;
    }

    synchronized void leave() {
        pages = Math.max(0, pages - 1);
    }

    synchronized int pages() {
        return pages;
    }

    synchronized void noteFetched(String name) {
        fetched.add(name);
    }

    synchronized boolean isFetched(String name) {
        return fetched.contains(name);
    }

    /** Returns the fetched names, and forgets them if the only page is ending. */
    synchronized Set<String> fetched(boolean isEndOfPage) {
        Set<String> names = new HashSet<>(fetched);
        if (isEndOfPage && pages <= 1) {
            fetched.clear();
        }
        return names;
    }
}

package raftcached.tomcat;

import java.util.HashSet;
import java.util.Set;

/** Counts the pages that use a session, and notes the attributes that they may change in place. */
final class Usage {
    private final Set<String> fetched = new HashSet<>();
    /** The names of pages that have ended, until their save has, which others may overtake. */
    private final Set<String> unsaved = new HashSet<>();
    private int pages;
    /** The thread of a page that has had the session to itself since it began, or null. */
    private Thread soleUser;

    synchronized void enter() {
        soleUser = pages == 0 ? Thread.currentThread() : null;
        pages++;
    }

    synchronized void leave() {
        soleUser = null;
        pages = Math.max(0, pages - 1);
    }

    synchronized int pages() {
        return pages;
    }

    /** Tells whether no other page or thread has asked for the session during this page. */
    synchronized boolean isAlone() {
        return soleUser == Thread.currentThread();
    }

    synchronized void noteFetched(String name) {
        soleUser = isAlone() ? soleUser : null;
        fetched.add(name);
    }

    synchronized boolean isFetched(String name) {
        return fetched.contains(name);
    }

    /** Returns the fetched names, which end with the next save if the only page is ending. */
    synchronized Set<String> fetched(boolean isEndOfPage) {
        Set<String> names = new HashSet<>(fetched);
        names.addAll(unsaved);
        if (isEndOfPage && pages <= 1) {
            unsaved.addAll(fetched);
            fetched.clear();
        }
        return names;
    }

    synchronized void markSaved() {
        unsaved.clear();
    }
}

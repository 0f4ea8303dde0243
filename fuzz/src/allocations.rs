//! Limits the memory that one input may allocate.
//!
//! libFuzzer's own `-malloc_limit_mb` needs a sanitizer's allocator, and `-rss_limit_mb` is checked
//! only once a second. This allocator checks every allocation.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Twice the largest item of a node with default settings.
pub const LIMIT: usize = 2 * 1024 * 1024;

/// Runs `f`, and aborts the process if allocated memory would grow by more than `limit` bytes.
/// libFuzzer reports the abort as a crash.
pub fn bounded<T>(limit: usize, f: impl FnOnce() -> T) -> T {
    LIMIT_NOW.store(HELD.load(Ordering::Relaxed).saturating_add(limit), Ordering::Relaxed);
    let result = f();
    LIMIT_NOW.store(usize::MAX, Ordering::Relaxed);
    result
}

struct Bounded;

#[global_allocator]
static ALLOCATOR: Bounded = Bounded;
static HELD: AtomicUsize = AtomicUsize::new(0);
static LIMIT_NOW: AtomicUsize = AtomicUsize::new(usize::MAX);

/// Counts an allocation of `len` bytes, and aborts above the limit.
fn take(len: usize) {
    let held = HELD.fetch_add(len, Ordering::Relaxed).saturating_add(len);
    // A panic is already a finding, and needs memory for its message.
    if LIMIT_NOW.load(Ordering::Relaxed) < held && !std::thread::panicking() {
        LIMIT_NOW.store(usize::MAX, Ordering::Relaxed);
        eprintln!("an allocation of {len} bytes is more than this input may have");
        std::process::abort();
    }
}

fn give(len: usize) {
    HELD.fetch_sub(len, Ordering::Relaxed);
}

// SAFETY: every call is passed unchanged to the system allocator, and only counted here.
unsafe impl GlobalAlloc for Bounded {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        take(layout.size());
        // SAFETY: the caller's promises are the system allocator's conditions.
        unsafe { System.alloc(layout) }
    }

    // The default would call `alloc` and clear pages that the system knows to be zero.
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        take(layout.size());
        // SAFETY: the caller's promises are the system allocator's conditions.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        give(layout.size());
        // SAFETY: `place` came from the system allocator, with `layout` as the caller promises.
        unsafe { System.dealloc(place, layout) }
    }

    unsafe fn realloc(&self, place: *mut u8, layout: Layout, new_len: usize) -> *mut u8 {
        take(new_len);
        give(layout.size());
        // SAFETY: `place` came from the system allocator; the caller vouches for the sizes.
        unsafe { System.realloc(place, layout, new_len) }
    }
}

//! Records the panics of a run, including those of tasks, which a runtime would swallow.

use std::cell::RefCell;
use std::panic;
use std::sync::Once;

/// Has each thread remember the first panic of its run. A panic outside of any run is printed as
/// always.
pub fn watch() {
    static HOOK: Once = Once::new();
    HOOK.call_once(set_hook);
}

fn set_hook() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        RUN.with_borrow_mut(|run| match run {
            None => print(info),
            Some(Run { panic: Some(_), .. }) => {}
            Some(Run { options, panic }) => {
                // Printed at once, because a second panic in a destructor would end the program.
                eprintln!("panic in {options}: {info}");
                *panic = Some(info.to_string());
            }
        });
    }));
}

/// Begins a run on this thread. `options` are the command line options that replay the run.
pub fn begin(options: &str) {
    RUN.set(Some(Run { options: options.to_owned(), panic: None }));
}

/// Ends the run on this thread, and returns its first panic.
pub fn end() -> Option<String> {
    RUN.take()?.panic
}

struct Run {
    options: String,
    panic: Option<String>,
}

thread_local! {
    static RUN: RefCell<Option<Run>> = const { RefCell::new(None) };
}

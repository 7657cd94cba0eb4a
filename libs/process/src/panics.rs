//! Panic handling: within [`contain`] a panic becomes an error, and elsewhere the process exits.

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::{env, fmt, future, process};

/// The exit code after a panic. A node uses the same one.
const EXIT_BROKEN: i32 = 70;

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// The message of a panic that was caught.
#[derive(Clone, Debug)]
pub struct Panic(String);

/// Makes the process exit on a panic outside [`contain`]. Otherwise only the thread or tokio task
/// would end, and the others would wait for it forever.
pub fn exit_unless_contained() {
    exit_on_panic_if(|| !IS_CONTAINED.get());
}

/// Makes any panic exit the process. This is for programs that have no way to report a panic while
/// they keep running.
pub fn exit_always() {
    exit_on_panic_if(|| true);
}

/// Installs a panic hook that runs the previous hook, then exits the process if `is_fatal` returns
/// true.
fn exit_on_panic_if(is_fatal: fn() -> bool) {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        print(panic);
        if is_fatal() {
            process::exit(EXIT_BROKEN);
        }
    }));
}

/// Runs `work`, and returns its panic as an error. The caller then has to drop the state that
/// `work` has changed, without committing it. Threads and tasks that `work` starts are not covered.
pub fn contain<T>(work: impl FnOnce() -> T) -> Result<T, Panic> {
    let outer = IS_CONTAINED.replace(true);
    let outcome = panic::catch_unwind(AssertUnwindSafe(work));
    IS_CONTAINED.set(outer);
    outcome.map_err(|cause| {
        let message = cause
            .downcast_ref()
            .map(String::as_str)
            .or_else(|| cause.downcast_ref().copied());
        Panic(message.unwrap_or("no message").to_owned())
    })
}

/// Runs each poll of a future within [`contain`], so that its panic becomes an error.
pub fn contain_future<T>(work: impl Future<Output = T>) -> impl Future<Output = Result<T, Panic>> {
    let mut work = Box::pin(work);
    future::poll_fn(move |cx| match contain(|| work.as_mut().poll(cx)) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => Poll::Ready(Err(panic)),
    })
}

/// Panics if the environment variable `OTTLA_FAILPOINTS` lists `kind:name`. Each entry fires only
/// once. Tests use this to cause a panic in the ordinary binary.
#[track_caller]
pub fn failpoint(kind: &str, name: &str) {
    static PLANTED: LazyLock<Vec<(String, AtomicBool)>> = LazyLock::new(|| {
        let list = env::var("OTTLA_FAILPOINTS").unwrap_or_default();
        list.split_terminator(',')
            .map(|point| (point.to_owned(), AtomicBool::new(false)))
            .collect()
    });
    for (point, has_fired) in PLANTED.iter() {
        if point.split_once(':') == Some((kind, name)) && !has_fired.swap(true, Ordering::Relaxed) {
            panic!("the failpoint {point}");
        }
    }
}

impl fmt::Display for Panic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_gives_its_message_and_leaves_the_outer_scope_as_it_was() {
        let outer = contain(|| {
            let inner = contain(|| panic!("inner")).unwrap_err();
            panic!("{inner} {}", IS_CONTAINED.get())
        });
        assert_eq!(outer.unwrap_err().to_string(), "inner true");
        assert!(!IS_CONTAINED.get());
    }
}

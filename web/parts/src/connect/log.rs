//! The worker's own log, caught for its terminal.

use std::cell::RefCell;
use std::fmt::Debug;
use std::sync::LazyLock;

use ottla_tools::Output;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber, dispatcher};

thread_local! {
    static LINES: RefCell<Output> = RefCell::default();
}

/// Runs `work`, and captures its log messages in `output`. Warnings and errors go to standard
/// error.
pub(super) fn capture_logs(output: &mut Output, work: impl FnOnce()) {
    static CATCHER: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(LogCollector));
    dispatcher::with_default(&CATCHER, work);
    let Output { stdout, stderr, .. } = LINES.take();
    output.stdout += &stdout;
    output.stderr += &stderr;
}

/// A `tracing` subscriber that collects a Connect worker's log messages for its terminal. It
/// ignores spans, since the worker has none.
struct LogCollector;

impl Subscriber for LogCollector {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::INFO
    }

    fn event(&self, event: &Event<'_>) {
        let level = *event.metadata().level();
        event.record(&mut |_: &Field, message: &dyn Debug| {
            let line = format!("{level} {message:?}\n");
            LINES.with_borrow_mut(|output| {
                *(if level == Level::INFO {
                    &mut output.stdout
                } else {
                    &mut output.stderr
                }) += &line;
            });
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

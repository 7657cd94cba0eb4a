//! Errors from the closures of the DSL that have no way to return one, such as a joiner.
//!
//! A closure runs on the thread of its task, within the call of its processor. So the error waits
//! in that thread until the call returns, and nothing that followed it is sent or committed.

use std::cell::Cell;
use std::fmt::Display;

use crate::{Error, Result};

thread_local!(static RAISED: Cell<Option<Error>> = const { Cell::new(None) });

/// Fails the running processor once it returns. No handler may skip the error, since the closure's
/// stand-in for a result may be in a store by then. Of several errors the first one counts.
pub fn raise(cause: impl Display) {
    let first = RAISED.take().unwrap_or_else(|| Error::state(cause));
    RAISED.set(Some(first));
}

/// Runs `work`, and returns the error that it has [raised](raise) in place of its result.
pub fn catch<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    let outcome = work();
    RAISED.take().map_or(outcome, Err)
}

//! Helpers for calling async libraries from a task's blocking methods.

use std::io;
use std::pin::pin;

use ottla_connect_api::Context;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::database::STOP_CHECK_INTERVAL;

/// Builds a Tokio runtime that runs on the calling thread.
pub(crate) fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// Blocks on `call`, and checks every `STOP_CHECK_INTERVAL` whether the task is stopping. If it is,
/// abandons the call and returns `None`.
pub(crate) fn block_unless_stopped<T>(
    runtime: &Runtime,
    context: &Context,
    call: impl Future<Output = T>,
) -> Option<T> {
    runtime.block_on(async {
        let mut call = pin!(call);
        loop {
            match timeout(STOP_CHECK_INTERVAL, &mut call).await {
                Ok(result) => return Some(result),
                Err(_) if context.is_stopping() => return None,
                Err(_) => {}
            }
        }
    })
}

//! Async libraries in a task, whose calls block.

use std::io;
use std::pin::pin;

use ottla_connect_api::Context;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::database::STOP_CHECK_INTERVAL;

/// It runs on the thread that waits.
pub(crate) fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// None if the call is slow and the task is to stop.
pub(crate) fn unless_stopped<T>(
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

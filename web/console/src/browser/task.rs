//! A future that ends with its owner.

use std::cell::Cell;
use std::rc::Rc;

use futures_util::future::{AbortHandle, LocalBoxFuture, abortable};

/// A handle that runs at most one future in the browser: starting another aborts the previous one.
/// All clones control the same future.
#[derive(Clone, Default)]
pub(crate) struct Task(Rc<AbortSlot>);

/// The abort handle of a task's current future, if any.
#[derive(Default)]
struct AbortSlot(Cell<Option<AbortHandle>>);

impl Task {
    /// Spawns a future, and aborts the one that this task was running.
    pub(crate) fn start(&self, future: impl Future<Output = ()> + 'static) {
        self.start_boxed(Box::pin(future));
    }

    /// Spawns an already boxed future, and aborts the one that this task was running.
    fn start_boxed(&self, future: LocalBoxFuture<'static, ()>) {
        let (future, handle) = abortable(future);
        self.0.replace(Some(handle));
        wasm_bindgen_futures::spawn_local(async move { _ = future.await });
    }

    /// Aborts the future that is running, if there is one.
    pub(crate) fn stop(&self) {
        self.0.replace(None);
    }
}

impl AbortSlot {
    /// Aborts the future whose handle this slot holds, if any, and stores the handle `next`
    /// instead.
    fn replace(&self, next: Option<AbortHandle>) {
        if let Some(handle) = self.0.replace(next) {
            handle.abort();
        }
    }
}

impl Drop for AbortSlot {
    fn drop(&mut self) {
        self.replace(None);
    }
}

//! The worker that a program runs in.

use std::cell::RefCell;
use std::rc::Rc;

use wasm_bindgen::prelude::*;
use web_sys::{DedicatedWorkerGlobalScope, MessageEvent};

use crate::link::{Command, Report, decode};
use crate::reporter::Reporter;

const TICK_MS: i32 = 16;

/// The handlers that a web worker runs for the page's commands and for clock ticks.
pub trait Work {
    /// Handles a command that the web page has sent to this worker.
    fn handle(&mut self, command: Command);

    /// Does the web worker's periodic work. A timer calls it in real time, not simulated time.
    fn tick(&mut self);

    /// Handles a line that a Python interpreter has sent to this web worker. The default ignores
    /// it.
    fn hear(&mut self, _line: &str) {}
}

/// Returns the JavaScript global scope of the current web worker.
pub fn scope() -> DedicatedWorkerGlobalScope {
    js_sys::global().unchecked_into()
}

/// Returns the real, not simulated, time in milliseconds since the web worker started.
pub fn wall_ms(scope: &DedicatedWorkerGlobalScope) -> f64 {
    scope
        .performance()
        .map_or(0.0, |performance| performance.now())
}

/// Sets up the web worker to pass the page's messages to `work`, and to tick it every `TICK_MS`.
/// Does not block.
pub fn serve(scope: &DedicatedWorkerGlobalScope, work: Rc<RefCell<impl Work + 'static>>) {
    // A panic ends the worker, so the page gets its message first.
    std::panic::set_hook(Box::new(|broken| {
        let _ = self::scope().post_message(&JsValue::from_str(&broken.to_string()));
    }));
    let reporter = Reporter::new(scope.clone());
    let worker = work.clone();
    let on_message = Closure::<dyn FnMut(MessageEvent)>::new(move |event: MessageEvent| {
        if let Some(line) = event.data().as_string() {
            return worker.borrow_mut().hear(&line);
        }

        let frame = js_sys::Uint8Array::new(&event.data()).to_vec();
        match decode(&frame) {
            Ok(command) => worker.borrow_mut().handle(command),
            // A page of another build cannot decode this report either, and so detects the
            // mismatch.
            Err(_) => reporter.post(&Report::Refused),
        }
    });

    scope.set_onmessage(Some(on_message.as_ref().unchecked_ref()));
    on_message.forget();

    let on_tick = Closure::<dyn FnMut()>::new(move || work.borrow_mut().tick());
    scope
        .set_interval_with_callback_and_timeout_and_arguments_0(
            on_tick.as_ref().unchecked_ref(),
            TICK_MS,
        )
        .expect("a worker has timers");
    on_tick.forget();
}

//! The visitor's keys and clicks.

use futures_util::FutureExt as _;
use wasm_bindgen::JsCast as _;
use wasm_bindgen::closure::Closure;
use wasm_bindgen_futures::spawn_local;

use super::window;

/// Has each key and click drawn before the next one is heard.
///
/// After 16 ms of work Yew pauses by a timer, and the browser puts input before timers. Keys would
/// then go to a dialog that is not open yet, and Enter to a button that is still disabled.
pub(crate) fn draw_at_once() {
    // As a microtask, since an effect may cause such an event while Yew is drawing.
    // The first poll draws all. Two flushes that are awaited would wake each other without end.
    let draw = || spawn_local(async { _ = yew::scheduler::flush().now_or_never() });
    let draw = Closure::<dyn Fn()>::new(draw).into_js_value();
    for event in ["keydown", "input", "click", "submit"] {
        _ = window().add_event_listener_with_callback(event, draw.unchecked_ref());
    }
}

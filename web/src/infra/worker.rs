//! The engine's worker, seen from the page.

use js_sys::{Array, Function, Reflect, Uint8Array};
use ottla_node::feed::FrameError;
use wasm_bindgen::prelude::*;
use web_sys::{ErrorEvent, MessageEvent, Worker, WorkerOptions, WorkerType};
use yew::Callback;

use super::address::window;
use crate::link::{Command, Report, decode, encode};

/// A message from the web worker that runs the simulation engine: a report, the progress of the
/// engine's download, or a failure.
#[derive(Clone, PartialEq, Debug)]
pub enum Arrival {
    /// Bytes of the engine that have arrived; the total where the server told it.
    Loading {
        received: u64,
        total: Option<u64>,
    },
    Report(Report),
    /// The engine was built from other types than this page.
    Outdated,
    /// The engine has failed to load, or has panicked.
    Broken(String),
}

/// The page's handle on the web worker that runs the simulation. Dropping it terminates the worker.
#[derive(Debug)]
pub struct Engine {
    worker: Worker,
    _on_message: Closure<dyn FnMut(MessageEvent)>,
    _on_error: Closure<dyn FnMut(ErrorEvent)>,
}

impl Engine {
    /// Starts the web worker that runs the simulation, with `query` as its URL's query string. If
    /// the page has preloaded a worker, that one is used instead. Its messages and errors go to
    /// `arrivals`.
    pub fn start(query: &str, arrivals: Callback<Arrival>) -> Result<Self, JsValue> {
        let worker = match take_preloaded_worker() {
            Some(worker) => worker,
            None => {
                let options = WorkerOptions::new();
                options.set_type(WorkerType::Module);
                Worker::new_with_options(&format!("engine-worker.js{query}"), &options)?
            }
        };
        let on_message = {
            let arrivals = arrivals.clone();
            Closure::<dyn FnMut(MessageEvent)>::new(move |event: MessageEvent| {
                let data = event.data();
                // Only a document can give a worker a stricter policy than its own.
                match Reflect::has(&data, &"python".into()) {
                    Ok(true) => {
                        _ = Reflect::get(&window(), &"servePython".into()).and_then(|function| {
                            Function::from(function).call1(&JsValue::NULL, &data)
                        });
                    }
                    _ => arrivals.emit(decode_message(&data)),
                }
            })
        };

        let on_error = Closure::<dyn FnMut(ErrorEvent)>::new(move |event: ErrorEvent| {
            event.prevent_default();
            arrivals.emit(Arrival::Broken(event.message()));
        });
        worker.set_onmessage(Some(on_message.as_ref().unchecked_ref()));
        worker.set_onerror(Some(on_error.as_ref().unchecked_ref()));
        Ok(Self {
            worker,
            _on_message: on_message,
            _on_error: on_error,
        })
    }

    /// Posts a command to the web worker that runs the simulation.
    pub fn send(&self, command: &Command) {
        self.post(&encode(command));
    }

    /// Posts an encoded message to the web worker.
    fn post(&self, frame: &[u8]) {
        // A worker that is gone has said so through its error event.
        let _ = self.worker.post_message(&Uint8Array::from(frame));
    }
}

/// Takes the web worker for the simulation engine, which the page's script starts early so that the
/// engine and the user interface load in parallel. Returns `None` if there is none or it was
/// already taken.
fn take_preloaded_worker() -> Option<Worker> {
    let window = window();
    let name = JsValue::from_str("engine");
    let worker = Reflect::get(&window, &name)
        .ok()?
        .dyn_into::<Worker>()
        .ok()?;
    // The worker can be taken only once.
    let _ = Reflect::set(&window, &name, &JsValue::NULL);
    Some(worker)
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.worker.terminate();
    }
}

/// Decodes a message from the simulation's web worker. A byte buffer is a report from the
/// simulation. An array `[received, total]` is the progress of loading the engine, and a string is
/// an error from the loading script.
fn decode_message(data: &JsValue) -> Arrival {
    if let Some(progress) = data.dyn_ref::<Array>() {
        let number = |index| {
            progress
                .get(index)
                .as_f64()
                .filter(|number| *number > 0.0)
                .map(|number| number as u64)
        };
        return Arrival::Loading {
            received: number(0).unwrap_or(0),
            total: number(1),
        };
    }

    if let Some(text) = data.as_string() {
        return Arrival::Broken(text);
    }
    match decode(&Uint8Array::new(data).to_vec()) {
        Ok(report) => Arrival::Report(report),
        Err(FrameError::Schema | FrameError::Malformed) => Arrival::Outdated,
    }
}

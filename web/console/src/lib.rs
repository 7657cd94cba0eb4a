//! The console: a Kafka client in a browser tab, for the cluster of the server that it came from.
//!
//! | module | holds |
//! |---|---|
//! | `model` | every decision, without a browser, with its tests |
//! | `browser` | sockets, HTTP, the clock and the address |
//! | `ui` | the components that all views share |
//! | `views`, `app` | one page for each address, and the frame around them |

pub mod fuzz;
// Only the browser's build calls the model.
#[cfg_attr(not(target_arch = "wasm32"), allow(dead_code))]
mod model;

#[cfg(target_arch = "wasm32")]
mod app;
#[cfg(target_arch = "wasm32")]
mod browser;
#[cfg(target_arch = "wasm32")]
mod prelude;
#[cfg(target_arch = "wasm32")]
mod ui;
#[cfg(target_arch = "wasm32")]
mod views;

#[cfg(target_arch = "wasm32")]
pub use app::start;

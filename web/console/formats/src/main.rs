//! Registered formats for the console. Their parsers weigh as much as the console itself, so they
//! are a program of their own, which `www/console/host.js` loads for the first such record.

#[cfg(target_arch = "wasm32")]
mod decoder;

/// Does nothing: JavaScript uses this WebAssembly module through its exported `Decoder`.
fn main() {}

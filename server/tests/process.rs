//! Servers of the binary that Cargo has built with these tests.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Returns the path of `ottla`. The one from compile time is stale if the checkout has moved.
pub fn executable() -> String {
    std::env::var("CARGO_BIN_EXE_ottla").unwrap_or_else(|_| env!("CARGO_BIN_EXE_ottla").to_owned())
}

/// A server that is killed when it is dropped.
pub struct Server(pub Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a program of the binary in a directory, with its output in `NAME.out`.
pub fn spawn(directory: &Path, name: &str, command: &mut Command) -> Server {
    let out = File::create(directory.join(format!("{name}.out"))).expect("a file");
    let errors = out.try_clone().expect("the same");
    let child = command
        .current_dir(directory)
        .stdin(Stdio::null())
        .stdout(out)
        .stderr(errors)
        .spawn();
    Server(child.expect("the binary runs"))
}

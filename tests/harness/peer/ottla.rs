//! Ottla's server with its keys on the command line.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, thread};

use super::Peer;

/// Returns `OTTLA_BIN`, or else the binary that Cargo has built with this test.
pub fn binary() -> PathBuf {
    if let Some(path) = env::var_os("OTTLA_BIN") {
        return path.into();
    }

    let binary = crate::programs().join("ottla");
    assert!(
        binary.is_file(),
        "{} is missing: `cargo test --no-run` builds it",
        binary.display()
    );
    binary
}

/// Fails a test whose server closed a connection as an answer had more to say than its version has
/// room for: clients that try again hide that.
pub fn answers_fit(output: &Path) {
    let said = fs::read(output).unwrap_or_default();
    let said = String::from_utf8_lossy(&said);
    let misfit = said
        .lines()
        .find(|line| line.contains("does not fit its version"));
    assert!(
        misfit.is_none() || thread::panicking(),
        "{}",
        misfit.unwrap_or_default()
    );
}

/// The server's command line.
pub fn command(peer: &Peer) -> Command {
    let listener = format!("PLAINTEXT://127.0.0.1:{}", peer.port);
    let mut command = Command::new(peer.binary.clone().unwrap_or_else(binary));
    // The first words of a panic say more than its last.
    command
        .arg("server")
        .current_dir(&peer.directory)
        .env("RUST_BACKTRACE", "0");

    let place = [
        ("listeners".to_owned(), listener.clone()),
        ("advertised.listeners".to_owned(), listener),
        (
            "log.dirs".to_owned(),
            peer.directory.join("data").display().to_string(),
        ),
        (
            "ottla.http.listeners".to_owned(),
            format!("127.0.0.1:{}", peer.controller_port),
        ),
    ];
    for (key, value) in place.iter().chain(&peer.overrides) {
        command.arg("--override").arg(format!("{key}={value}"));
    }
    command
}

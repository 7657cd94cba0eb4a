//! `ottla`: the server and Kafka's tools, in one binary.

use std::process::ExitCode;

fn main() -> ExitCode {
    // A node replaces this hook with its own, which exits on every panic.
    ottla_process::panics::exit_unless_contained();
    ottla_server::cli::run(std::env::args_os())
}

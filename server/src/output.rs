//! The final output of a command, and its exit code.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use ottla_text::terminal::escape;
use ottla_tools::{Exit, Output};

/// Prints to standard output and returns success, also if the pipe is closed.
pub(crate) fn print_success(text: &str) -> ExitCode {
    let _ = io::stdout().write_all(text.as_bytes());
    ExitCode::SUCCESS
}

/// Prints the reason for a refusal, and returns a failing exit code.
pub(crate) fn print_failure(sentence: &str) -> ExitCode {
    eprintln!("{sentence}");
    ExitCode::FAILURE
}

/// Prints the output of a tool that has finished or did not start, and returns its exit code.
pub(crate) fn end(
    Exit {
        stdout,
        stderr,
        code,
    }: Exit,
) -> ExitCode {
    print(&Output {
        stdout,
        stderr,
        ..Output::default()
    });
    exit_code(code)
}

/// Converts a number to a process exit code. One outside 0 to 255 becomes `ExitCode::FAILURE`.
pub(crate) fn exit_code(code: i32) -> ExitCode {
    u8::try_from(code).map_or(ExitCode::FAILURE, ExitCode::from)
}

/// Prints a tool's output, and exits the process if standard output is closed.
pub(crate) fn print(output: &Output) {
    let mut stdout = io::stdout().lock();
    let written = write_shown(&mut stdout, &output.records)
        .and_then(|()| write_shown(&mut stdout, output.stdout.as_bytes()))
        .and_then(|()| stdout.flush());
    let _ = write_shown(&mut io::stderr().lock(), output.stderr.as_bytes());
    if written.is_err() {
        std::process::exit(0);
    }
}

/// Writes text as it is into a pipe, and with its control characters escaped to a terminal.
fn write_shown(to: &mut (impl Write + IsTerminal), bytes: &[u8]) -> io::Result<()> {
    if bytes.is_empty() || !to.is_terminal() {
        return to.write_all(bytes);
    }
    let text = String::from_utf8_lossy(bytes);
    let lines = Vec::from_iter(text.split('\n').map(escape));
    to.write_all(lines.join("\n").as_bytes())
}

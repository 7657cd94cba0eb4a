//! The command line: which command of the binary is meant.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use crate::output::{print_failure, print_success};
use crate::{commands, name_service, scripts, tools};

/// Runs the command that the arguments name. The first argument is the program's name.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    name_service::use_built_in_sources();
    ottla_broker::set_version(crate::BUILD);
    #[cfg(feature = "s3")]
    ottla_broker::remote::OPEN_BUCKET.get_or_init(|| crate::s3::open);

    let mut arguments = arguments
        .into_iter()
        .map(|argument| argument.to_string_lossy().into_owned());
    let program = arguments.next().unwrap_or_default();
    let name = Path::new(&program)
        .file_name()
        .map(|name| name.to_string_lossy().into_owned())
        .unwrap_or_default();
    let name = name.strip_suffix(".sh").unwrap_or(&name);
    let arguments: Vec<String> = arguments.collect();

    // Under the name of one of Kafka's scripts, the binary is that script.
    if tools::is_tool(name) {
        return tools::run(name, &arguments);
    }
    if let Some(exit_code) = scripts::run(name, &arguments) {
        return exit_code;
    }

    let Some((command, rest)) = arguments.split_first() else {
        return print_failure("a command is needed: ottla up, ottla server, or see ottla --help");
    };
    run_command(command.strip_suffix(".sh").unwrap_or(command), rest)
}

/// Runs `ottla COMMAND`: prints the version or help, or starts a tool, a command or a script.
fn run_command(command: &str, arguments: &[String]) -> ExitCode {
    let is_help = |word: &str| matches!(word, "help" | "--help" | "-h");
    if matches!(command, "--version" | "-V") && arguments.is_empty() {
        return print_success(&format!("ottla {}\n", crate::BUILD));
    }
    if is_help(command) {
        return match arguments.first() {
            Some(name) if !is_help(name) => print_help_of(name),
            _ => print_success(&commands::overview()),
        };
    }

    if tools::is_tool(command) {
        return tools::run(command, arguments);
    }
    if let Some(entry) = commands::find(command) {
        return entry.run(arguments);
    }
    scripts::run(command, arguments).unwrap_or_else(|| print_failure(&commands::unknown(command)))
}

fn print_help_of(name: &str) -> ExitCode {
    let name = name.strip_suffix(".sh").unwrap_or(name);
    match commands::help_of(name) {
        Some(help) => print_success(&help),
        None => print_failure(&commands::unknown(name)),
    }
}

//! The commands of the parts that this binary was built with.

use std::process::ExitCode;

use ottla_link::command::Command;

use crate::output::{refuse, say};

const COMMANDS: &[&[Command]] = &[
    #[cfg(feature = "registry")]
    ottla_registry::COMMANDS,
    #[cfg(feature = "connect")]
    ottla_connect::COMMANDS,
    #[cfg(feature = "sql")]
    ottla_sql_server::COMMANDS,
    #[cfg(feature = "sql")]
    ottla_sql::COMMANDS,
];

pub(crate) fn commands() -> impl Iterator<Item = &'static Command> {
    COMMANDS.iter().copied().flatten()
}

/// Runs a part's command, if there is one of this name.
pub(crate) fn run(name: &str, arguments: &[String]) -> Option<ExitCode> {
    let command = commands().find(|command| command.name == name)?;
    if arguments.iter().any(|argument| argument == "--help" || argument == "-h") {
        return Some(say(command.help));
    }
    let ended = ottla_http::logging::start().and_then(|()| (command.run)(arguments));
    Some(ended.map_or_else(|sentence| refuse(&sentence), |()| ExitCode::SUCCESS))
}

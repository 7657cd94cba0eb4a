//! The parts: their servers, and the commands of those that this binary was built with.

use std::process::ExitCode;
use std::time::Duration;

use ottla_link::command::Command;
use rustix::process::{Signal, getpid, kill_process};

use crate::output::{refuse, say};

/// Set for a child of `ottla up`, which ends when its standard input does.
pub(crate) const IS_CHILD: &str = "OTTLA_CHILD_OF_UP";
/// A part has this long to stop cleanly.
pub(crate) const STOP_MAX: Duration = Duration::from_secs(10);

const COMMANDS: &[&[Command]] = &[
    #[cfg(feature = "registry")]
    ottla_registry::COMMANDS,
    #[cfg(feature = "connect")]
    ottla_connect::COMMANDS,
    #[cfg(feature = "sql")]
    ottla_sql_server::COMMANDS,
    #[cfg(feature = "sql")]
    ottla_sql::COMMANDS,
    #[cfg(feature = "lake")]
    ottla_lake::COMMANDS,
];

/// A server beside the node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Part {
    /// As in `--without NAME`.
    pub(crate) name: &'static str,
    pub(crate) command: &'static str,
    pub(crate) port: u16,
    /// The key that names the brokers.
    pub(crate) bootstrap_key: &'static str,
    /// The beginning of its variables in a container, as in Confluent's images.
    pub(crate) variable_prefix: &'static str,
}

pub(crate) const REGISTRY: Part = Part {
    name: "registry",
    command: "schema-registry-start",
    port: 8081,
    bootstrap_key: "kafkastore.bootstrap.servers",
    variable_prefix: "SCHEMA_REGISTRY_",
};
pub(crate) const CONNECT: Part = Part {
    name: "connect",
    command: "connect-distributed",
    port: 8083,
    bootstrap_key: "bootstrap.servers",
    variable_prefix: "CONNECT_",
};
pub(crate) const SQL: Part = Part {
    name: "sql",
    command: "ksql-server-start",
    port: 8088,
    bootstrap_key: "bootstrap.servers",
    variable_prefix: "KSQL_",
};
pub(crate) const LAKE: Part = Part {
    name: "lake",
    command: "lake",
    port: 8181,
    bootstrap_key: "bootstrap.servers",
    variable_prefix: "LAKE_",
};
pub(crate) const PARTS: [&Part; 4] = [&REGISTRY, &CONNECT, &SQL, &LAKE];

pub(crate) fn commands() -> impl Iterator<Item = &'static Command> {
    COMMANDS.iter().copied().flatten()
}

pub(crate) fn command(name: &str) -> Option<&'static Command> {
    commands().find(|command| command.name == name)
}

pub(crate) fn run(command: &Command, arguments: &[String]) -> ExitCode {
    if arguments.iter().any(|argument| argument == "--help" || argument == "-h") {
        return say(&format!("{}\n", command.help.trim_end()));
    }
    if std::env::var_os(IS_CHILD).is_some() {
        std::thread::spawn(end_with_parent);
    }
    if command.name == LAKE.command {
        // Its writers move between threads, and each would keep the buffers of a commit.
        ottla_broker::memory::keep_few_heaps();
    }
    let ended = ottla_http::logging::start().and_then(|()| (command.run)(arguments));
    ended.map_or_else(|sentence| refuse(&sentence), |()| ExitCode::SUCCESS)
}

/// The pipe also closes when the parent is killed, on every system.
fn end_with_parent() {
    _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
    _ = kill_process(getpid(), Signal::TERM);
    std::thread::sleep(STOP_MAX);
    std::process::exit(1);
}

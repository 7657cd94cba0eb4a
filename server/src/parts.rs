//! The parts: their servers, and the commands of those that this binary was built with.

use std::process::ExitCode;

use ottla_service::command::Command;
use ottla_service::{Row, Support, Table};

use crate::output::{print_failure, print_success};
use crate::{child, default_cluster, outages};

/// The commands that would wait for a broker without a word. Servers log their retries.
const CLIENTS: [&str; 3] = ["import", "lag", "migrate"];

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
    #[cfg(feature = "migrate")]
    ottla_migrate::COMMANDS,
];

const TABLES: &[&[Table]] = &[
    #[cfg(feature = "registry")]
    ottla_registry::TABLES,
    #[cfg(feature = "connect")]
    ottla_connect::TABLES,
    #[cfg(feature = "sql")]
    ottla_sql_server::TABLES,
    #[cfg(feature = "lake")]
    ottla_lake::TABLES,
    &[
        ottla_broker::console::TABLE,
        ottla_broker::console::LAG_TABLE,
    ],
];

/// A server that runs beside the node: the registry, Connect, SQL or the lake.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Part {
    /// The part's name, as in `--without NAME`.
    pub(crate) name: &'static str,
    pub(crate) command: &'static str,
    pub(crate) port: u16,
    /// The key that names the brokers.
    pub(crate) bootstrap_key: &'static str,
    /// The prefix of the part's variables in a container, as in Confluent's images.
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

/// Returns the commands of the services, such as the registry and Connect, that this binary was
/// built with.
pub(crate) fn commands() -> impl Iterator<Item = &'static Command> {
    COMMANDS.iter().copied().flatten()
}

/// Returns the tables of configuration keys for the services built into this binary.
pub(crate) fn tables() -> impl Iterator<Item = &'static Table> {
    TABLES.iter().copied().flatten()
}

/// Looks up a subcommand of the services built into this binary by its name.
pub(crate) fn command(name: &str) -> Option<&'static Command> {
    commands().find(|command| command.name == name)
}

/// Runs a service's command, or prints its help for `--help` or `-h`.
pub(crate) fn run(command: &Command, arguments: &[String]) -> ExitCode {
    if arguments
        .iter()
        .any(|argument| argument == "--help" || argument == "-h")
    {
        return print_success(&help(command));
    }

    if child::is_child() && child::init_as_child().is_none() {
        return print_failure("ottla up has ended before it gave this service its settings");
    }
    if command.name == LAKE.command {
        // Its writers move between threads, and each would keep the buffers of a commit.
        ottla_broker::system::keep_few_heaps();
    }
    if CLIENTS.contains(&command.name) {
        outages::warn_in_background();
    }

    let ended = ottla_http::logging::start().and_then(|()| {
        (command.run)(&default_cluster::with_default_cluster_arguments(
            command.name,
            arguments,
        )?)
    });
    ended.map_or_else(|sentence| print_failure(&sentence), |()| ExitCode::SUCCESS)
}

/// Formats the help of a service's command, with its keys if it has any.
pub(crate) fn help(command: &Command) -> String {
    let keys = tables()
        .find(|table| table.commands.contains(&command.name))
        .map(help_on_keys);
    format!("{}\n{}", command.help.trim_end(), keys.unwrap_or_default())
}

/// Formats the section of `--help` that lists a service's supported configuration keys and their
/// defaults.
fn help_on_keys(table: &Table) -> String {
    let describe = |Row {
                        name,
                        default,
                        meaning,
                        ..
                    }| {
        if name.ends_with('.') {
            format!("  {name}*\n      {meaning}\n")
        } else {
            format!("  {name}  [{default}]\n      {meaning}\n")
        }
    };
    let keys: String = table
        .rows()
        .filter(|row| row.support == Support::Honoured)
        .map(describe)
        .collect();
    format!(
        "\nKeys and their defaults; `ottla config --scope {}` adds the allowed values:\n\n{keys}",
        table.name
    )
}

#[cfg(test)]
mod tests {
    use ottla_node::config::{Preset, Scope, key};

    use super::*;

    /// A node that is built without the parts starts them too, so it cannot ask their tables.
    #[test]
    fn ports_and_keys_are_as_the_parts_declare_them() {
        for part in PARTS
            .into_iter()
            .filter(|part| command(part.command).is_some())
        {
            let table = tables().find(|table| table.name == part.name).unwrap();
            let default = |name| table.rows().find(|row| row.name == name).unwrap().default;
            assert_eq!(
                default("listeners"),
                format!("http://127.0.0.1:{}", part.port)
            );
            assert_eq!(default(part.bootstrap_key), "localhost:9092");
        }
    }

    #[test]
    fn a_node_has_the_consoles_keys_with_the_same_defaults() {
        for row in ottla_broker::console::TABLE
            .rows()
            .filter(|row| row.name.starts_with("ottla."))
        {
            match key(Scope::Broker, row.name).expect(row.name).preset {
                Preset::Is(default) if !default.is_empty() => assert_eq!(row.default, default),
                _ => assert_eq!(row.default, "none"),
            }
        }
    }
}

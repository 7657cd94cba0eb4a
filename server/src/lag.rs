//! `ottla lag` and `ottla console`: the lag of any Kafka's groups, in a terminal and in a browser.

mod table;

use std::io::Write as _;
use std::time::{Duration, Instant};

use clap::{Args, Parser};
use ottla_broker::console;
use ottla_broker::lag::{self, Connection};
use ottla_client::Target;
use ottla_lag::Report;
use ottla_link::link::Dialer;
use ottla_node::security::Keys;
use ottla_service::command::{Command, Settings};
use ottla_service::common::BOOTSTRAP_SERVERS;
use ottla_service::options::{self, Overrides};

pub(crate) use self::table::{groups_table, partitions_table};

/// `ottla lag` gives up on a cluster that it has failed to reach for so long.
const UNREACHABLE_MAX: Duration = Duration::from_secs(3);

pub(crate) const LAG: Command = Command {
    name: "lag",
    help: "\
USAGE: ottla lag [--bootstrap-server HOST:PORT] [--command-config FILE] [--group GROUP]... [--output table|json] [--watch]

Shows how far the groups of any Kafka are behind, in offsets and in seconds, whether that is a fault, and why.
The worst group comes first. It joins no group and commits nothing.

  --bootstrap-server HOST:PORT  localhost:9092 unless it is given.
  --command-config FILE         A file with the keys below.
  --group GROUP                 Only this group, with a row for each partition.
  --output table|json           JSON has all partitions, one line for each report.
  --watch                       A report every 5 s, until Ctrl-C.
  --override KEY=VALUE          Sets one of the keys below.

  OK      no fault                          STOP    no longer commits
  WARN    slower than the producers         STALL   commits the same offset again and again
  ERR     a group with a worse partition,   REWIND  the offset went back
          or records deleted unread",
    run: print_lag,
};

pub(crate) const CONSOLE: Command = Command {
    name: "console",
    help: "\
USAGE: ottla console [--bootstrap-server HOST:PORT] [[--command-config] FILE] [--override KEY=VALUE]...

Serves the console at /console/, Burrow's API at /v3/kafka and the lag's metrics at /metrics, for any Kafka.
With a SASL login in its keys, the console asks each visitor for their own Kafka login.",
    run: serve_console,
};

/// The options of both commands.
#[derive(Args, Debug)]
struct ClusterOptions {
    #[arg(short, long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
    #[command(flatten)]
    overrides: Overrides,
}

#[derive(Debug, Parser)]
struct LagOptions {
    #[command(flatten)]
    cluster: ClusterOptions,
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,
    #[arg(long, value_parser = ["table", "json"], default_value = "table")]
    output: String,
    #[arg(long = "watch")]
    watches: bool,
}

#[derive(Parser)]
struct ConsoleOptions {
    #[command(flatten)]
    cluster: ClusterOptions,
    file: Option<String>,
}

/// Runs `ottla lag`, which prints the consumer groups' lag once or, in watch mode, repeatedly.
fn print_lag(arguments: &[String]) -> Result<(), String> {
    let options: LagOptions = options::parse(LAG.name, arguments)?;
    let keys = options.cluster.read(None)?.keys;
    // JSON also has the totals of the cluster.
    let groups = if options.output == "json" {
        &[][..]
    } else {
        &options.groups
    };
    watch(&keys, groups, |report| {
        // A closed pipe is not an error.
        let is_read = |text: String| std::io::stdout().write_all(text.as_bytes()).is_ok();
        match options.show(report).map(is_read) {
            Ok(true) if options.watches => None,
            ended => Some(ended.map(|_| ())),
        }
    })
}

/// Passes each report on `groups`, or else on all, to `look`, until that returns an outcome. Fails
/// if the cluster stays unreachable.
pub(crate) fn watch<T>(
    keys: &Keys,
    groups: &[String],
    mut look: impl FnMut(Report) -> Option<Result<T, String>>,
) -> Result<T, String> {
    let rules = lag::Settings::read(keys)?.rules;
    let mut failing_since = None;
    lag::watch(connection(keys)?, rules, groups, |_, report, trouble| {
        failing_since = match trouble {
            Some(_) => failing_since.or_else(|| Some(Instant::now())),
            None => None,
        };
        if let Some(report) = report {
            return look(report);
        }

        let has_timed_out = failing_since.is_some_and(|since| since.elapsed() >= UNREACHABLE_MAX);
        if has_timed_out {
            trouble.map(Err)
        } else {
            None
        }
    })
}

/// Parses the arguments and runs the web console's server for the cluster that they name.
fn serve_console(arguments: &[String]) -> Result<(), String> {
    let ConsoleOptions { cluster, file } = options::parse(CONSOLE.name, arguments)?;
    let mut settings = cluster.read(file)?;
    console::TABLE.check(&settings, |_| false)?;
    let connection = connection(&settings.keys)?;
    BOOTSTRAP_SERVERS.set_default(&mut settings.keys);
    console::run(settings.keys, connection)
}

/// Builds the lag monitor's connection to Kafka from the bootstrap, TLS and SASL client properties
/// in `keys`. No socket is opened yet.
fn connection(keys: &Keys) -> Result<Connection, String> {
    let bootstrap = Target::parse_list(BOOTSTRAP_SERVERS.get(keys))?;
    Ok(Connection::new(bootstrap, Dialer::of_program(keys)?))
}

impl ClusterOptions {
    /// Reads the client settings from `--command-config`, `file` and the overrides, and then
    /// applies `--bootstrap-server`.
    fn read(&self, file: Option<String>) -> Result<Settings, String> {
        let mut settings = self
            .overrides
            .read(self.command_config.iter().cloned().chain(file).collect(), 1)?;
        if let Some(brokers) = &self.bootstrap_server {
            settings
                .keys
                .set(BOOTSTRAP_SERVERS.name, brokers, "--bootstrap-server");
        }
        Ok(settings)
    }
}

impl LagOptions {
    /// Formats the selected groups of a report as JSON or a table. Fails if a requested group is
    /// missing.
    fn show(&self, mut report: Report) -> Result<String, String> {
        if let Some(missing) = self.groups.iter().find(|id| report.group(id).is_none()) {
            return Err(format!(
                "there is no group {}, or this user may not describe it",
                ottla_service::terminal::escape(missing)
            ));
        }

        report
            .groups
            .retain(|group| self.groups.is_empty() || self.groups.contains(&group.group));
        if self.output == "json" {
            let mut whole = report.overview();
            whole.groups = report.groups;
            return serde_json::to_string(&whole)
                .map(|json| json + "\n")
                .map_err(|error| error.to_string());
        }

        let table = if self.groups.is_empty() {
            // Each console consumer leaves such a group behind.
            report
                .groups
                .retain(|group| group.members > 0 || group.partition_count > 0);
            groups_table(&report)
        } else {
            partitions_table(&report)
        };
        Ok(table + if self.watches { "\n" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<LagOptions, String> {
        options::parse(
            "lag",
            &line.split(' ').map(str::to_owned).collect::<Vec<_>>(),
        )
    }

    #[test]
    fn the_last_option_holds_and_a_value_may_begin_with_a_dash() {
        let options =
            parse("--bootstrap-server b:2 --bootstrap-server=a:1 --group g=1 --group -g").unwrap();
        assert_eq!(
            BOOTSTRAP_SERVERS.get(&options.cluster.read(None).unwrap().keys),
            "a:1"
        );
        assert_eq!(options.groups, ["g=1", "-g"]);
    }

    #[test]
    fn a_wrong_option_is_named() {
        assert!(parse("--output xml").unwrap_err().contains("table, json"));
        assert!(
            parse("--group")
                .unwrap_err()
                .contains("a value is required for '--group")
        );
        assert!(
            parse("billing")
                .unwrap_err()
                .contains("unexpected argument 'billing'")
        );
    }
}

//! `ottla lag` and `ottla console`: the lag of any Kafka's groups, in a terminal and in a browser.

mod table;

use std::io::Write as _;
use std::time::{Duration, Instant};

use ottla_broker::console;
use ottla_broker::lag::{self, Connection};
use ottla_client::Target;
use ottla_lag::Report;
use ottla_link::command::{Command, Settings};
use ottla_link::link::Dialer;
use ottla_node::security::Keys;

const BOOTSTRAP: &str = "bootstrap.servers";
const DEFAULT_BOOTSTRAP: &str = "localhost:9092";
const CLIENT_KEYS: [&str; 4] = [BOOTSTRAP, "security.protocol", "sasl.", "ssl."];
/// `ottla lag` gives up on a cluster that it has failed to reach for so long.
const UNREACHABLE_MAX: Duration = Duration::from_secs(3);

pub(crate) const LAG: Command = Command {
    name: "lag",
    help: "\
USAGE: ottla lag [--bootstrap-server HOST:PORT] [--command-config FILE] [--group GROUP]... [--output table|json] [--watch]

Shows how far the groups of any Kafka are behind, in offsets and in seconds, whether that is a fault, and why.
The worst group comes first. It joins no group and commits nothing.

  --bootstrap-server HOST:PORT  localhost:9092 unless it is given.
  --command-config FILE         A client's security.protocol, ssl.* and sasl.*, and the keys below.
  --group GROUP                 Only this group, with a row for each partition.
  --output table|json           JSON has all partitions, one line for each report.
  --watch                       A report every 5 s, until Ctrl-C.
  --override KEY=VALUE          ottla.lag.rules=burrow gives exactly Burrow's statuses;
                                ottla.lag.allowed.lag=N counts a lag of up to N as none.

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
If the client below logs in, each visitor does too, as a Kafka user of their own.

  bootstrap.servers                              localhost:9092 unless it is given
  security.protocol, ssl.*, sasl.*               of the client that watches the lag
  listeners                                      http://127.0.0.1:8080 unless it is given
  ottla.http.host.names                          further names by which browsers call it
  ottla.console.{registry,connect,sql,lake}.url  the parts that the console leads to
  ottla.lag.rules, ottla.lag.allowed.lag         as for ottla lag
  ottla.lag.webhook.url                          gets JSON when an incident opens and closes
  ottla.lag.webhook.threshold                    WARN or ERR",
    run: serve_console,
};

/// The options of both commands.
#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    /// As [`Settings::read`] takes them.
    settings: Vec<String>,
    groups: Vec<String>,
    is_json: bool,
    watches: bool,
}

fn print_lag(arguments: &[String]) -> Result<(), String> {
    let options = Options::parse(arguments, true)?;
    let keys = Settings::read(&options.settings, 1)?.keys;
    let (rules, mut failing_since) = (lag::Settings::read(&keys)?.rules, None);
    lag::watch(connection(&keys)?, rules, |_, report, trouble| {
        failing_since = trouble.as_ref().map(|_| failing_since.unwrap_or_else(Instant::now));
        let Some(report) = report else {
            return trouble
                .filter(|_| failing_since.is_some_and(|since| since.elapsed() >= UNREACHABLE_MAX))
                .map(Err);
        };
        // A closed pipe is the reader's choice.
        let is_read = |text: String| std::io::stdout().write_all(text.as_bytes()).is_ok();
        match options.show(report).map(is_read) {
            Ok(true) if options.watches => None,
            ended => Some(ended.map(|_| ())),
        }
    })
}

fn serve_console(arguments: &[String]) -> Result<(), String> {
    let mut settings = Settings::read(&Options::parse(arguments, false)?.settings, 1)?;
    settings.check_keys(&console::keys().chain(CLIENT_KEYS).collect::<Vec<_>>())?;
    let connection = connection(&settings.keys)?;
    settings.keys.set_default(BOOTSTRAP, DEFAULT_BOOTSTRAP);
    console::run(settings.keys, connection)
}

fn connection(keys: &Keys) -> Result<Connection, String> {
    let bootstrap = Target::parse_list(keys.get(BOOTSTRAP).unwrap_or(DEFAULT_BOOTSTRAP))?;
    Ok(Connection::new(bootstrap, Dialer::of_program(keys)?))
}

impl Options {
    fn parse(arguments: &[String], is_lag: bool) -> Result<Self, String> {
        let (mut options, mut rest) = (Self::default(), arguments.iter().map(String::as_str));
        while let Some(argument) = rest.next() {
            let (option, attached) =
                argument.split_once('=').map_or((argument, None), |(it, value)| (it, Some(value)));
            let mut value =
                || attached.or_else(|| rest.next()).ok_or_else(|| format!("{option} needs a value"));
            match option {
                "--bootstrap-server" => options.settings.push(format!("--override={BOOTSTRAP}={}", value()?)),
                "--override" => options.settings.push(format!("--override={}", value()?)),
                "--command-config" => options.settings.push(value()?.to_owned()),
                "--group" if is_lag => options.groups.push(value()?.to_owned()),
                "--output" if is_lag => match value()? {
                    format @ ("table" | "json") => options.is_json = format == "json",
                    other => return Err(format!("--output {other}: it is table or json")),
                },
                "--watch" if is_lag && attached.is_none() => options.watches = true,
                _ if is_lag => return Err(format!("{argument} is no option: see ottla lag --help")),
                _ => options.settings.push(argument.to_owned()),
            }
        }
        Ok(options)
    }

    fn show(&self, mut report: Report) -> Result<String, String> {
        if let Some(missing) = self.groups.iter().find(|id| report.group(id).is_none()) {
            return Err(format!(
                "there is no group {}, or this user may not describe it",
                table::visible(missing)
            ));
        }
        report.groups.retain(|group| self.groups.is_empty() || self.groups.contains(&group.group));
        if self.is_json {
            let mut whole = report.overview();
            whole.groups = report.groups;
            return serde_json::to_string(&whole).map(|json| json + "\n").map_err(|error| error.to_string());
        }
        let table =
            if self.groups.is_empty() { table::of_groups(&report) } else { table::of_partitions(&report) };
        Ok(table + if self.watches { "\n" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str, is_lag: bool) -> Result<Options, String> {
        Options::parse(&line.split(' ').map(str::to_owned).collect::<Vec<_>>(), is_lag)
    }

    #[test]
    fn options_become_settings() {
        let options =
            parse("--bootstrap-server=a:1 --group g=1 --command-config c --output json", true).unwrap();
        assert_eq!(options.settings, ["--override=bootstrap.servers=a:1", "c"]);
        assert_eq!((options.groups, options.is_json), (vec!["g=1".to_owned()], true));
        assert_eq!(parse("console.properties", false).unwrap().settings, ["console.properties"]);
    }

    #[test]
    fn a_wrong_option_is_named() {
        assert_eq!(parse("--output xml", true).unwrap_err(), "--output xml: it is table or json");
        assert_eq!(parse("--group", true).unwrap_err(), "--group needs a value");
        assert_eq!(parse("billing", true).unwrap_err(), "billing is no option: see ottla lag --help");
    }
}

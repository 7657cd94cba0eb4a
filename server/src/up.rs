//! `ottla up`: a node and every part on loopback, without a file.

mod children;

use std::net::TcpListener;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use ottla_broker::http::parts::Parts;
use ottla_node::config::{BrokerConfig, Scope, SecurityProtocol, key};
use ottla_part::options::Overrides;

use self::children::Children;
use crate::help::HELP;
use crate::output::{refuse, say};
use crate::parts::{self, CONNECT, LAKE, PARTS, Part, REGISTRY, SQL};
use crate::serve::serve_with;

/// The name of the node in `--override PART.KEY=VALUE`.
const BROKER: &str = "broker.";
/// The groups of one machine need not wait for further members, as in Kafka's sample file.
const NODE_DEFAULTS: [&str; 2] = [
    "--override=group.initial.rebalance.delay.ms=0",
    "--override=group.streams.initial.rebalance.delay.ms=0",
];
/// Names another binary for the parts, which need not exist yet.
const PARTS_BINARY: &str = "OTTLA_PARTS";

#[derive(clap::Parser)]
struct Arguments {
    #[arg(long, value_name = "PART", value_delimiter = ',', value_parser = PARTS.map(|part| part.name))]
    without: Vec<String>,
    #[command(flatten)]
    overrides: Overrides,
    #[arg(long, value_name = "LEVELS")]
    log: Vec<String>,
    #[arg(hide = true)]
    file: Option<String>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    /// As `ottla server` takes them.
    of_node: Vec<String>,
    /// The parts to run, each with its `KEY=VALUE`.
    parts: Vec<(&'static Part, Vec<String>)>,
}

/// Runs until Ctrl-C.
pub(crate) fn run(arguments: &[String]) -> ExitCode {
    let started = Instant::now();
    if arguments.iter().any(|argument| argument == "--help" || argument == "-h") {
        return say(HELP);
    }
    let Options { of_node, mut parts } = match parse(arguments) {
        Ok(options) => options,
        Err(sentence) => return refuse(&sentence),
    };
    let of_node = [NODE_DEFAULTS.map(str::to_owned).to_vec(), of_node].concat();
    let other_binary = std::env::var_os(PARTS_BINARY).map(PathBuf::from);
    parts.retain(|(part, _)| other_binary.is_some() || parts::command(part.command).is_some());
    match other_binary.map_or_else(std::env::current_exe, Ok) {
        Ok(binary) => serve_with(&of_node, false, started, |node, console| {
            Children::start(&binary, plan(node, console, parts))
        }),
        Err(error) => refuse(&format!("this program cannot find itself: {error}")),
    }
}

fn parse(arguments: &[String]) -> Result<Options, String> {
    let mut options = Options { of_node: Vec::new(), parts: PARTS.map(|part| (part, Vec::new())).into() };
    let Arguments { without, overrides, log, file } = ottla_part::options::parse("up", arguments)?;
    if let Some(file) = file {
        return Err(format!("{file} is no option of ottla up; a file is for ottla server FILE"));
    }
    overrides.settings.iter().try_for_each(|setting| options.add_override(setting))?;
    options.of_node.extend(log.iter().map(|levels| format!("--log={levels}")));
    options.parts.retain(|(part, _)| without.iter().all(|name| name != part.name));
    Ok(options)
}

impl Options {
    fn add_override(&mut self, setting: &str) -> Result<(), String> {
        let (name, _) =
            setting.split_once('=').ok_or_else(|| format!("--override {setting}: it is not KEY=VALUE"))?;
        let (first, rest) = setting.split_once('.').unwrap_or_default();
        match self.parts.iter_mut().find(|(part, _)| part.name == first) {
            Some((_, settings)) => settings.push(rest.to_owned()),
            None => {
                // Some of the node's own keys begin with its name, as `broker.rack` does.
                let own = setting.strip_prefix(BROKER).filter(|_| key(Scope::Broker, name).is_none());
                self.of_node.push(format!("--override={}", own.unwrap_or(setting)));
            }
        }
        Ok(())
    }
}

/// The parts that can start, with all their settings. The user's come last, and so win.
fn plan(
    node: &BrokerConfig,
    console: &Parts,
    wanted: Vec<(&'static Part, Vec<String>)>,
) -> Vec<(&'static Part, Vec<String>)> {
    let listeners = || node.advertised_listeners.iter().filter(|it| !node.is_controller_listener(&it.name));
    let plain = listeners().find(|listener| listener.security_protocol == SecurityProtocol::Plaintext);
    let Some(broker) = plain.or_else(|| listeners().next()) else { return Vec::new() };
    let data = node.log_dirs.first().map(|data| data.trim_end_matches('/'));
    let mut of_sql = Vec::from_iter(data.map(|data| format!("ksql.streams.state.dir={data}-sql")));
    let mut of_lake = Vec::from_iter(data.map(|data| format!("warehouse={data}-lake")));
    let mut planned = Vec::new();
    for (part, given) in wanted {
        let has_login = given.iter().any(|setting| setting.contains("security.protocol="));
        let url = match plain.is_some() || has_login {
            true => free_url(part, &given),
            false => Err("no listener of the node is PLAINTEXT, and it has no security.protocol".to_owned()),
        };
        let url = match url {
            Ok(url) => url,
            Err(reason) => {
                eprintln!("The part {} is skipped: {reason}.", part.name);
                continue;
            }
        };
        console.add_started(part.name, &url);
        let mut settings = vec![format!("{}={}:{}", part.bootstrap_key, broker.host, broker.port)];
        match *part {
            REGISTRY => {
                of_sql.push(format!("ksql.schema.registry.url={url}"));
                of_lake.push(format!("schema.registry.url={url}"));
            }
            CONNECT => of_sql.push(format!("ksql.connect.url={url}")),
            SQL => settings.append(&mut of_sql),
            LAKE => settings.append(&mut of_lake),
            _ => {}
        }
        planned.push((part, [settings, given].concat()));
    }
    planned
}

/// The part's first listener, unless another program has its port.
fn free_url(part: &Part, settings: &[String]) -> Result<String, String> {
    let given = settings.iter().rev().find_map(|setting| setting.strip_prefix("listeners="));
    let url = given.and_then(|urls| urls.split(',').next());
    let url = url.map_or_else(|| format!("http://127.0.0.1:{}", part.port), str::to_owned);
    let address = url.split_once("://").map_or(&*url, |(_, address)| address.trim_end_matches('/'));
    match TcpListener::bind(address) {
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => Err(format!(
            "{address} is taken; choose another with --override {}.listeners=http://127.0.0.1:PORT",
            part.name
        )),
        _ => Ok(url),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, String> {
        super::parse(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn a_key_of_the_node_may_have_its_name_in_front() {
        let line =
            "--override broker.num.partitions=3 --override=broker.rack=a --override log.dirs=b --log warn";
        let passed = "--override=num.partitions=3 --override=broker.rack=a --override=log.dirs=b --log=warn";
        assert_eq!(parse(line).unwrap().of_node.join(" "), passed);
    }

    #[test]
    fn a_key_goes_to_the_part_that_it_names() {
        let options = parse("--override connect.plugin.path=a.b --without sql,registry,lake").unwrap();
        let parts = vec![(&CONNECT, vec!["plugin.path=a.b".to_owned()])];
        assert_eq!(options, Options { of_node: Vec::new(), parts });
    }

    #[test]
    fn files_and_unknown_parts_are_refused() {
        assert!(parse("server.properties").unwrap_err().contains("ottla server FILE"));
        assert!(parse("--without mail").unwrap_err().contains("registry, connect, sql, lake"));
        assert!(parse("--override").unwrap_err().contains("a value is required for '--override"));
        assert!(parse("--override sql.listeners").unwrap_err().ends_with("it is not KEY=VALUE"));
    }
}

//! `ottla up`: a node and every part.

pub(crate) mod children;
mod logins;
mod plan;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::mpsc;
use std::time::Instant;

use ottla_auth::SecurityProtocol;
use ottla_broker::http::parts::Parts;
use ottla_broker::{logging, node};
use ottla_node::config::{BrokerConfig, Origin, SINGLE_NODE, Scope, Setting, key};
use ottla_node::quorum::other_controllers;
use ottla_node::security::Keys;
use ottla_service::options::Overrides;

use self::children::{Children, Event};
use self::logins::Login;
use crate::child::{Launcher, PARTS_BINARY};
use crate::parts::{self, PARTS, Part};
use crate::serve::{GivenSettings, node_binary, to_exit_code};

/// The name of the node in `PART.KEY=VALUE`.
const BROKER: &str = "broker.";
/// The settings that turn the initial rebalance delay off on a single machine, as in Kafka's sample
/// file.
pub(crate) const NO_DELAYS: [(&str, &str); 2] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
];

#[derive(clap::Parser)]
struct Arguments {
    #[arg(long, value_name = "SERVICE", value_delimiter = ',', value_parser = PARTS.map(|part| part.name))]
    without: Vec<String>,
    #[command(flatten)]
    overrides: Overrides,
    #[arg(long, value_name = "LEVELS")]
    log: Option<String>,
    #[arg(long, value_name = "HOST:PORT")]
    join: Option<String>,
    #[arg(long, value_name = "DIR")]
    apply: Option<String>,
    file: Option<PathBuf>,
}

/// A service to run beside the node, such as the registry or Connect, with its settings and login.
#[derive(Clone)]
pub(crate) struct PlannedPart {
    pub part: &'static Part,
    pub keys: Keys,
    /// The part's generated login, or `None` if the node requires none or the user has given one.
    login: Option<Login>,
}

/// Runs `ottla up`: a node and its services, until Ctrl-C.
pub(crate) fn run(arguments: &[String]) -> ExitCode {
    let started = Instant::now();
    let parsed = ottla_service::options::parse("up", arguments);
    to_exit_code(parsed.and_then(|arguments| serve(&arguments, started)))
}

/// Runs the node, with the chosen services as child processes, until it is told to stop.
fn serve(arguments: &Arguments, started: Instant) -> Result<(), String> {
    logging::start(arguments.log.as_deref())?;
    let (mut given, mut wanted) = load_settings(arguments)?;
    let has_other_binary = std::env::var_os(PARTS_BINARY).is_some();
    wanted.retain(|wanted| has_other_binary || parts::command(wanted.part.command).is_some());
    let launcher = Launcher::of_services()?;
    if let Some(folder) = &arguments.apply {
        launcher.apply(folder, &["--check".to_owned()])?;
    }

    let config = given.admit(false)?;
    let listener = plan::listener_for_services(&config, given.file.is_some())
        .map(|listener| listener.name.clone())
        .unwrap_or_default();
    logins::generate_logins(&config, &listener, &mut wanted, &mut given)?;

    let start = |config: &BrokerConfig, console: &Parts| {
        wanted.retain(|wanted| wanted.can_connect(config, &listener));
        console.set_binary(node_binary(&launcher));
        let (starting, started) = mpsc::channel();
        if let Some(folder) = arguments.apply.clone() {
            let broker = plan::address(config, &listener).unwrap_or_default();
            let has_logins = config.security_protocol(&listener) != SecurityProtocol::Plaintext;
            let (launcher, console) = (launcher.clone(), console.clone());
            let hold = console.hold_ready();
            std::thread::spawn(move || {
                _ = started.recv();
                let options = apply_options(&broker, has_logins, &console);
                if let Err(sentence) = launcher.apply(&folder, &options) {
                    eprintln!(
                        "{sentence}. The node goes on: mend the cause, and run `ottla apply`."
                    );
                }
                drop(hold);
            });
        }

        let reporter_of =
            |part: &'static Part| reporter(part.name, console.clone(), starting.clone());
        let children = Children::start(launcher, config, &listener, wanted, reporter_of);
        Box::new(children) as _
    };
    node::run_with(given.resolve(false)?.config, started, Box::new(start))
}

/// Returns the options that point `ottla apply` at this node and its services. A node that
/// `has_logins` gets those of `OTTLA_CONFIG`, and no other cluster does.
fn apply_options(broker: &str, has_logins: bool, console: &Parts) -> Vec<String> {
    let mut options = vec![format!("--bootstrap-server={broker}")];
    if has_logins && let Some(file) = crate::default_cluster::path(None) {
        options.push(format!("--command-config={file}"));
    }
    options.extend(
        console
            .started()
            .map(|(name, url)| format!("--{name}-url={url}")),
    );
    options
}

/// Returns a handler that reports a service's lifecycle events to the user and the console. It also
/// keeps the node from reporting readiness until the service is ready, exits or takes too long,
/// and drops `starting` then.
fn reporter(name: &'static str, console: Parts, starting: mpsc::Sender<()>) -> impl FnMut(Event) {
    // The node announces that it is ready once every part has released its hold.
    let mut hold = Some((console.hold_ready(), starting));
    move |event| match event {
        Event::PortBusy(address) => eprintln!(
            "The service {name} is skipped: {address} is taken. It starts once that is free; or choose another port with \
             --override {name}.listeners=http://127.0.0.1:PORT."
        ),
        Event::Placed(url) => console.add_started(name, &url),
        Event::Ready((addresses, has_logins)) => {
            console.add_bound(name, &addresses, has_logins);
            hold.take();
        }
        Event::Unbuilt => {
            hold.take();
        }
        Event::Late => {
            if hold.take().is_some() {
                eprintln!("The service {name} is not ready, and the node no longer waits for it.");
            }
        }
        Event::Exited(reason, backoff) => {
            eprintln!("The service {name} has ended ({reason}), and starts again in {backoff:?}.");
            hold.take();
        }
    }
}

/// Loads the settings for `ottla up` from its arguments and configuration file. Returns the node's
/// settings, and the services to start beside the node, each with its own settings.
fn load_settings(arguments: &Arguments) -> Result<(GivenSettings, Vec<PlannedPart>), String> {
    let mut given = GivenSettings::read(arguments.file.as_deref(), &arguments.overrides.settings)?;
    let mut wanted = take_service_settings(&mut given);
    wanted.retain(|wanted| {
        arguments
            .without
            .iter()
            .all(|name| name != wanted.part.name)
    });

    let join = arguments.join.as_deref();
    crate::join::prepare(&mut given, join)?;
    let mut config = given.resolve(false)?.config;
    node::localize(&mut config);

    if given.file.is_none() || join.is_some() || other_controllers(&config).is_empty() {
        let is_given = |key: &str| {
            key == "listeners" || key == "log.dirs" && config.settings.text("log.dir").is_some()
        };
        let defaults = SINGLE_NODE
            .iter()
            .chain(&NO_DELAYS)
            .filter(|(key, _)| !is_given(key));
        let defaults = defaults.map(|(key, value)| match *key {
            "log.dirs" => crate::data_folder::setting(),
            _ => built_in(key, value),
        });
        given.settings.splice(..0, defaults);
    }
    Ok((given, wanted))
}

/// Distributes the settings of `ottla up` among its services, such as the registry and Connect.
/// Returns every service with the settings prefixed by its name. The broker's settings stay in
/// `given`.
pub(crate) fn take_service_settings(given: &mut GivenSettings) -> Vec<PlannedPart> {
    let mut wanted = Vec::from(PARTS.map(|part| PlannedPart {
        part,
        keys: Keys::default(),
        login: None,
    }));
    for (name, setting) in std::mem::take(&mut given.settings) {
        let (first, rest) = name.split_once('.').unwrap_or_default();
        match wanted.iter_mut().find(|wanted| wanted.part.name == first) {
            Some(PlannedPart { keys, .. }) => {
                keys.set(rest, &setting.value, &setting.origin.to_string());
            }
            None => {
                // Some of the node's own keys begin with its name, as `broker.rack` does.
                let own = match name.strip_prefix(BROKER) {
                    Some(own) if key(Scope::Broker, &name).is_none() => own,
                    _ => &name,
                };
                given.settings.push((own.to_owned(), setting));
            }
        }
    }
    wanted
}

/// Creates a setting whose origin is the built-in single-node defaults.
pub(crate) fn built_in(key: &str, value: &str) -> (String, Setting) {
    let setting = Setting {
        value: value.to_owned(),
        origin: Origin::SingleNode,
    };
    (key.to_owned(), setting)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(file: &str, line: &str) -> Result<(BrokerConfig, Vec<PlannedPart>), String> {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        std::fs::write(&path, file).unwrap();
        let words = path
            .to_str()
            .into_iter()
            .chain(line.split_whitespace())
            .map(str::to_owned);
        let (given, wanted) = super::load_settings(&ottla_service::options::parse(
            "up",
            &Vec::from_iter(words),
        )?)?;
        Ok((given.resolve(false)?.config, wanted))
    }

    #[test]
    fn a_key_goes_to_the_part_that_it_names_and_keeps_its_line() {
        let line = "--override broker.num.partitions=3 --override connect.group.id=g --without sql,registry,lake";
        let (node, parts) = read("broker.rack=a\nconnect.plugin.path=a.b", line).unwrap();
        assert_eq!(
            (
                node.num_partitions,
                node.settings.text("broker.rack"),
                parts.len()
            ),
            (3, Some("a"), 1)
        );
        assert_eq!(
            Vec::from_iter(parts[0].keys.iter()),
            [("group.id", "g"), ("plugin.path", "a.b")]
        );
        assert!(parts[0].keys.blame("plugin.path", "no").contains(":2: "));
    }

    #[test]
    fn only_a_lone_node_has_the_defaults_of_one() {
        let defaults = |file| {
            read(file, "")
                .map(|(it, _)| (it.offsets_topic_replication_factor, it.log_dirs.concat()))
        };
        assert_eq!(defaults("node.id=1"), Ok((1, "./data".into())));
        assert_eq!(defaults("log.dir=/a"), Ok((1, "/a".into())));
        let of_file = crate::data_folder::setting_for_file().1.value;
        assert_eq!(defaults("zookeeper.connect=a:2181"), Ok((3, of_file)));
    }

    #[test]
    fn unknown_parts_and_malformed_overrides_are_refused() {
        let error = |line| read("", line).err().unwrap();
        assert!(error("--without mail").contains("registry, connect, sql, lake"));
        assert!(error("--override").contains("a value is required for '--override"));
        assert!(error("--override sql.listeners").ends_with("it is not KEY=VALUE"));
    }
}

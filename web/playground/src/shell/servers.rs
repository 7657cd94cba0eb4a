//! Kafka's scripts that start and stop brokers.

use ottla_node::config::{BrokerConfig, override_setting};
use ottla_text::properties::parse_properties;

use super::containers::option;
use super::paths::SERVER;
use super::processes::{is_running, processes};
use super::setup::broker_ids;
use super::{CONFIG, Terminal};
use crate::files::Files;
use crate::operation::{Operation, carry_out};
use crate::view::LineKind;
use crate::{Machines, nodes};

/// The ids of the brokers that a visitor can add. Any other id is that of a tutorial's server.
const ADDED_IDS: std::ops::RangeInclusive<i32> = 4..=99;
/// The options of Kafka's tools that name servers, and the port at which the tab has those.
const ADDRESS_OPTIONS: [(&str, u16); 4] = [
    ("--bootstrap-server", 9_092),
    ("--bootstrap-servers", 9_092),
    ("--broker-list", 9_092),
    ("--zookeeper", 2_181),
];
/// The ports that Compose files commonly give their brokers and ZooKeeper.
const COMPOSE_PORTS: [u16; 14] = [
    9_091, 10_000, 10_001, 10_002, 19_091, 19_092, 19_093, 19_094, 29_092, 29_093, 29_094, 39_092,
    22_181, 32_181,
];

impl Terminal {
    /// Applies an operation such as kill, start or pause to a simulated broker. On a failure it
    /// prints the error and returns false.
    pub(super) fn operate(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        broker: i32,
        operation: Operation,
    ) -> bool {
        let done = carry_out(world, files, broker, operation);
        let logged = match (&done, operation) {
            (Ok(()), Operation::Stop) => {
                Some("INFO Received SIGTERM: controlled shutdown".to_owned())
            }
            (Err(reason), Operation::Start) if !is_running(world, broker) => {
                Some(format!("ERROR {reason}"))
            }
            _ => None,
        };
        if let Some(line) = logged {
            files.logs.write(broker, world.now().monotonic, &line);
        }
        if let Err(reason) = &done {
            self.fail(1, reason);
        }
        done.is_ok()
    }

    /// Runs `kafka-server-start` as tutorials use it, starting the broker that a properties file
    /// describes. If a matching playground broker is already running, it only tells the visitor so.
    pub(super) fn tutorial_server_start(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        arguments: &[String],
    ) {
        let Some(file) = arguments.iter().find(|word| !word.starts_with('-')) else {
            return self.server_start(world, files, arguments);
        };

        // A tutorial may bring its own file for a broker, which the tab's brokers stand in for.
        let name = file.rsplit('/').next().unwrap_or(file);
        let is_usual = name.ends_with(".properties")
            && ["server", "broker", "controller", "kafka", "kraft"]
                .iter()
                .any(|word| name.contains(word));
        if !is_usual && self.read(world, files, file).is_none() {
            return self.server_start(world, files, arguments);
        }

        // A tutorial's only server is the tab's whole cluster.
        let is_only = file.ends_with(SERVER) && processes(world).next().is_none();
        match self.broker_to_start(world, files, file, arguments) {
            Some(_) if !is_only => {
                self.server_start(world, files, &[&["-daemon".to_owned()], arguments].concat());
                if self.exit_code == Some(0) && arguments.iter().all(|word| word != "-daemon") {
                    self.explain(
                        "브로커를 백그라운드에서 시작했습니다. 로그는 docker logs로 봅니다.",
                        "The broker was started in the background. docker logs shows its log.",
                    );
                }
            }
            None if !is_only && let Some((path, _)) = self.find(world, files, file) => {
                let is_changed = |config: &BrokerConfig| {
                    nodes::file(config) == path && files.read(&path).is_some()
                };
                let Some(id) = processes(world)
                    .find(|process| is_changed(process.0))
                    .map(|process| process.0.node_id)
                else {
                    return self.explain_already_running(files);
                };

                files.follows_tutorial = true;
                self.explain(
                    &format!("이 탭에서는 필요 없습니다. Kafka가 이미 실행 중입니다. 고친 설정은 docker restart kafka-{id} 뒤에 적용됩니다."),
                    &format!("Not needed in this tab: Kafka is running already. docker restart kafka-{id} applies the changed file."),
                );
            }
            _ => self.start_all(world, files),
        }
    }

    /// Handles `kafka-storage format` for a simulated broker that is already running, by printing
    /// that it is not needed. Returns `true` if it did so, in which case the tool must not run.
    pub(super) fn intercept_needless_format(
        &mut self,
        world: &Machines,
        files: &Files,
        arguments: &[String],
    ) -> bool {
        let is_format = arguments.iter().any(|argument| argument == "format");
        let file = option(arguments, &["-c", "--config"]);
        let is_needless = is_format
            && file.is_some_and(|file| self.broker_to_start(world, files, file, &[]).is_none());
        if is_needless {
            self.explain(
                "이 탭에서는 필요 없습니다. 브로커의 로그 디렉터리는 이미 포맷되어 있습니다.",
                "Not needed in this tab: the brokers' log directories are formatted already.",
            );
        }
        is_needless
    }

    /// Returns the id of the broker that a start command names, in its properties `file` or in
    /// `arguments`. Returns `None` if that broker is already running, or the playground has no
    /// place for it.
    fn broker_to_start(
        &self,
        world: &Machines,
        files: &Files,
        file: &str,
        arguments: &[String],
    ) -> Option<i32> {
        let properties = parse_properties(&self.read(world, files, file)?).unwrap_or_default();
        let settings = properties
            .iter()
            .map(|property| (property.key.as_str(), property.value.as_str()));
        let mut settings = settings.chain(arguments.iter().filter_map(|word| word.split_once('=')));
        let id = settings
            .rfind(|(key, _)| ["node.id", "broker.id"].contains(key))?
            .1
            .trim()
            .parse()
            .ok()?;
        ((broker_ids(world).contains(&id) || ADDED_IDS.contains(&id)) && !is_running(world, id))
            .then_some(id)
    }

    /// Makes a command pasted from a Docker Compose tutorial work in the playground. Returns
    /// `arguments` with the playground's server addresses in place of the tutorial's, and tells the
    /// user about each replacement.
    pub(super) fn replace_tutorial_addresses(
        &mut self,
        world: &Machines,
        files: &Files,
        arguments: &[String],
    ) -> Vec<String> {
        let is_foreign = |address: &str| {
            let port = address
                .rsplit_once(':')
                .and_then(|(_, port)| port.parse().ok());
            port.is_some_and(|port| is_of_tutorial(world, files, port))
        };
        let mut arguments = arguments.to_vec();

        for (name, port) in ADDRESS_OPTIONS {
            let Some(typed) = option(&arguments, &[name]).map(str::to_owned) else {
                continue;
            };
            if typed.split(',').all(is_foreign) {
                let own = format!("localhost:{port}");
                for word in &mut arguments {
                    *word = word.replace(&typed, &own);
                }
                self.explain_address(&typed, &own);
            }
        }
        arguments
    }

    /// Rewrites a tool's arguments from a tutorial to work in the playground. For `kafka-configs`,
    /// broker 0 becomes 1, the playground's first id. For the console consumer, `--zookeeper`,
    /// which Kafka 2.0 removed, becomes `--bootstrap-server`.
    pub(super) fn adapt_tutorial_arguments(
        &mut self,
        tool: &str,
        mut arguments: Vec<String>,
    ) -> Vec<String> {
        let is_of_brokers = matches!(
            option(&arguments, &["--entity-type"]),
            Some("brokers" | "broker-loggers")
        );
        for at in 1..arguments.len() {
            match (tool, arguments[at - 1].as_str(), arguments[at].as_str()) {
                ("kafka-console-consumer", "--zookeeper", _) => {
                    let own = ["--bootstrap-server", "localhost:9092"];
                    self.explain_address(&arguments[at - 1..=at].join(" "), &own.join(" "));
                    arguments.splice(at - 1..=at, own.map(str::to_owned));
                }
                ("kafka-configs", name, "0")
                    if name == "--broker" || (is_of_brokers && name == "--entity-name") =>
                {
                    self.explain(
                        "이 탭의 브로커는 1번부터이므로 0 대신 1을 씁니다.",
                        "This tab's brokers begin with 1, which is used in place of 0.",
                    );
                    arguments[at] = "1".to_owned();
                }
                _ => {}
            }
        }
        arguments
    }

    /// Prints a notice that the command connects to the simulated server at `own`, instead of the
    /// address that the user `typed`.
    pub(super) fn explain_address(&mut self, typed: &str, own: &str) {
        self.explain(
            &format!("{typed} 대신 이 탭의 주소 {own}에 연결합니다."),
            &format!("Connecting to this tab's {own} in place of {typed}."),
        );
    }

    /// Runs `kafka-server-start.sh [-daemon] FILE [--override KEY=VALUE]*`, which starts a
    /// simulated broker.
    pub(super) fn server_start(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        arguments: &[String],
    ) {
        let is_daemon = arguments.iter().any(|argument| argument == "-daemon");
        let mut operands = arguments
            .iter()
            .filter(|argument| !argument.starts_with('-'));
        let Some(file) = operands.next() else {
            return self.fail(
                1,
                "USAGE: kafka-server-start.sh [-daemon] server.properties [--override property=value]*",
            );
        };

        let overrides = operands.filter_map(|argument| override_setting(argument));
        let started = match self.find(world, files, file) {
            None => Err(format!("{file}: No such file: ls {CONFIG}")),
            Some((path, text)) => nodes::read(world, &path, &text, overrides).and_then(|resolved| {
                if !is_daemon && !is_running(world, resolved.config.node_id) {
                    return Err(format!(
                        "in this tab a broker starts with -daemon: kafka-server-start.sh -daemon {file}"
                    ));
                }
                resolved.notices.iter().for_each(|notice| self.print(LineKind::Err, &notice.to_string()));
                nodes::start_by(world, resolved.config)
            }),
        };
        started.unwrap_or_else(|reason| self.fail(1, &reason));
    }

    /// Stops all brokers, or the one that `--node-id` names (KIP-979).
    pub(super) fn server_stop(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        arguments: &[String],
    ) {
        let mut after = arguments
            .iter()
            .skip_while(|argument| *argument != "--node-id");
        let of_word = || {
            arguments
                .iter()
                .find_map(|argument| argument.strip_prefix("--node-id="))
        };
        let wanted = after.nth(1).map(String::as_str).or_else(of_word);
        let is_wanted = |id: i32| wanted.is_none_or(|wanted| wanted == id.to_string());
        let brokers: Vec<i32> = processes(world)
            .map(|(config, _)| config.node_id)
            .filter(|id| is_wanted(*id))
            .collect();
        if brokers.is_empty() {
            self.fail(1, "No kafka server to stop");
        }

        for broker in brokers {
            self.operate(world, files, broker, Operation::Stop);
        }
    }
}

/// Tells whether a port probably comes from a command pasted from an external Kafka tutorial, such
/// as a usual Docker Compose port. Returns `false` if a playground broker uses the port.
pub(crate) fn is_of_tutorial(world: &Machines, files: &Files, port: u16) -> bool {
    let has_port = |config: &BrokerConfig| {
        nodes::zookeeper_port(config) == Some(port)
            || config
                .advertised_listeners
                .iter()
                .any(|listener| listener.port == port)
    };
    let is_foreign =
        world.hosts().next().is_some() && !world.hosts().any(|(_, host)| has_port(&host.config));
    is_foreign && (files.follows_tutorial || COMPOSE_PORTS.contains(&port))
}

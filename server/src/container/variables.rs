//! Translates a container's environment variables into properties.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use ottla_base::tree::IntoTree as _;
use ottla_node::broker::authorizer;
use ottla_node::config::{Scope, is_loopback, key};
use ottla_text::properties::parse_properties;

use super::{security, volumes};
use ottla_link::providers::property_line;

/// The prefixes after `KAFKA_` of variables that are not settings, but belong to the JVM, an image,
/// or the service links of Docker and Kubernetes.
const NO_SETTINGS: [&str; 17] = [
    "OPTS",
    "HOME",
    "VERSION",
    "DEBUG",
    "LOG4J",
    "JMX",
    "HEAP",
    "JVM",
    "GC",
    "CREATE_TOPICS",
    "ENABLE_KRAFT",
    "INITIAL_CONTROLLERS",
    "KRAFT_CLUSTER_ID",
    "CLUSTER_ID",
    "SERVICE",
    "TOOLS",
    "VOLUME",
];
/// The replication of internal topics, for images that start from Kafka's sample file.
const ONE_BROKER: [(&str, &str); 5] = [
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
];
/// Keys of before Kafka 4 that a file may still have.
const OLD_KEYS: [&str; 6] = [
    "host.name",
    "port",
    "advertised.host.name",
    "advertised.port",
    "zookeeper.connect",
    "config.providers",
];
/// The variables that hold a ZooKeeper's id in its ensemble.
const ZOOKEEPER_IDS: [&str; 3] = ["ZOOKEEPER_SERVER_ID", "ZOO_MY_ID", "ZOO_SERVER_ID"];
const ZOOKEEPER_SERVERS: [&str; 2] = ["ZOOKEEPER_SERVERS", "ZOO_SERVERS"];

/// A container's environment variables, and the broker settings that they stand for.
#[derive(Debug)]
pub(crate) struct Variables {
    all: BTreeMap<String, String>,
    settings: BTreeMap<String, String>,
    /// The settings of a mounted file.
    in_file: BTreeMap<String, String>,
    ignored: Vec<String>,
}

impl Variables {
    /// Parses all of a container's environment variables.
    pub(crate) fn new(all: impl IntoIterator<Item = (String, String)>) -> Self {
        let all: BTreeMap<String, String> = all.into_iter().into_map();
        let mut variables = Self {
            settings: BTreeMap::new(),
            in_file: BTreeMap::new(),
            ignored: Vec::new(),
            all,
        };

        // Bitnami's KAFKA_CFG_ variables override those with KAFKA_ alone.
        for prefix in ["KAFKA_", "KAFKA_CFG_"] {
            let given = variables
                .all
                .iter()
                .filter_map(|(name, value)| Some((name.strip_prefix(prefix)?, value)));
            let given: Vec<(String, String)> = given
                .map(|(name, value)| (name.to_owned(), value.clone()))
                .collect();
            for (name, value) in given {
                variables.add_variable(prefix, &name, &value);
            }
        }

        variables.add_derived_settings();
        variables
            .ignored
            .extend(security::derive(&variables.all, &mut variables.settings));
        variables
    }

    /// Records an environment variable as a broker setting, or a warning if it is unknown. Skips
    /// variables that serve other purposes.
    fn add_variable(&mut self, prefix: &str, name: &str, value: &str) {
        let is_of_others = prefix == "KAFKA_" && name.starts_with("CFG_")
            || NO_SETTINGS.iter().any(|other| name.starts_with(other) && !name.starts_with("JMX_REPORTER"))
            || security::NAMES.contains(&name)
            || name.ends_with("_OPTS")
            || name.ends_with("_COMMAND")
            // Kubernetes and Docker set such values for a linked service that is called kafka.
            || value.starts_with("tcp://");
        if is_of_others {
            return;
        }

        match config_key(name) {
            Some(key) => {
                self.settings.insert(key, self.expand_commands(value));
            }
            None => self.ignored.push(format!(
                "WARN {prefix}{name} has no effect: {} is no setting of a broker",
                to_dotted_case(name)
            )),
        }
    }

    /// Replaces the marker `_{HOSTNAME_COMMAND}` in `value` with the output of the command in the
    /// environment variable `HOSTNAME_COMMAND`. Does the same for `PORT_COMMAND` and
    /// `RACK_COMMAND`.
    fn expand_commands(&self, value: &str) -> String {
        let mut value = value.to_owned();
        for name in ["HOSTNAME_COMMAND", "PORT_COMMAND", "RACK_COMMAND"] {
            let marker = format!("_{{{name}}}");
            if value.contains(&marker)
                && let Some(said) = self.command_output(name)
            {
                value = value.replace(&marker, &said);
            }
        }
        value
    }

    /// Runs the shell command in the variable `name`, and returns its output.
    fn command_output(&self, name: &str) -> Option<String> {
        let command = self.first_of(&[name])?;
        let output = Command::new("sh")
            .args(["-c", command])
            .stderr(Stdio::inherit())
            .output()
            .ok()?;
        Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Returns the value of the first of these variables that is not empty.
    fn first_of(&self, names: &[&str]) -> Option<&str> {
        names
            .iter()
            .filter_map(|name| Some(self.all.get(*name)?.trim()))
            .find(|value| !value.is_empty())
    }

    /// Fills in missing settings as Kafka's Docker images do. A variable such as
    /// `BROKER_ID_COMMAND` holds a command whose output is the value, and `listeners` is derived
    /// from `advertised.listeners`. Also warns of ZooKeeper security variables that have no effect.
    fn add_derived_settings(&mut self) {
        for (name, key) in [
            ("KAFKA_NODE_ID_COMMAND", "node.id"),
            (
                "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND",
                "controller.quorum.voters",
            ),
            ("KAFKA_BROKER_ID_COMMAND", "broker.id"),
            ("BROKER_ID_COMMAND", "broker.id"),
            ("RACK_COMMAND", "broker.rack"),
            ("HOSTNAME_COMMAND", "advertised.host.name"),
            ("PORT_COMMAND", "advertised.port"),
        ] {
            let is_told = !self.effective_value(key).is_empty()
                || key.starts_with("advertised.")
                    && self.settings.contains_key("advertised.listeners");
            if !is_told && let Some(said) = self.command_output(name) {
                self.settings.insert(key.to_owned(), said);
            }
        }

        let logins = [
            "ZOO_ENABLE_AUTH",
            "ZOO_TLS_",
            "ZOOKEEPER_AUTH_PROVIDER",
            "ZOOKEEPER_REQUIRE_CLIENT_AUTH",
        ];

        for name in self
            .all
            .keys()
            .filter(|name| logins.iter().any(|login| name.starts_with(login)))
        {
            self.ignored.push(format!(
                "WARN {name} has no effect: it does not close ZooKeeper's port"
            ));
        }

        // Without `listeners`, listen on the advertised ports.
        if let Some(advertised) = self.settings.get("advertised.listeners")
            && !self.settings.contains_key("listeners")
        {
            let listeners = advertised.split(',').filter_map(|entry| {
                let (name, address) = entry.trim().split_once("://")?;
                Some(format!("{name}://0.0.0.0:{}", address.rsplit_once(':')?.1))
            });
            let listeners = listeners.collect::<Vec<_>>().join(",");
            self.settings.insert("listeners".to_owned(), listeners);
        }
    }

    /// Loads `file`, the text of a properties file, as the base settings that the container's
    /// environment variables override. Syntax errors are ignored here, since the server reports
    /// them later.
    pub(crate) fn lay_over(&mut self, file: &str) {
        self.in_file.extend(
            parse_properties(file)
                .into_iter()
                .flatten()
                .map(|property| (property.key, property.value)),
        );

        let are_named = ["KAFKA_LISTENERS", "KAFKA_CFG_LISTENERS"]
            .iter()
            .any(|name| self.all.contains_key(*name));
        if !are_named && self.in_file.contains_key("listeners") {
            self.settings.remove("listeners");
        }
    }

    /// Returns a key's value from the environment or else the file, or an empty string if it is
    /// unset.
    fn effective_value(&self, key: &str) -> &str {
        self.settings
            .get(key)
            .or(self.in_file.get(key))
            .map_or("", |value| value.trim())
    }

    /// Returns the warnings about variables that have no effect.
    pub(crate) fn ignored(&self) -> &[String] {
        &self.ignored
    }

    /// Tells whether the container's environment variables have ZooKeeper settings and no broker
    /// settings.
    pub(crate) fn are_of_zookeeper(&self) -> bool {
        self.settings.is_empty() && self.configures_zookeeper_server()
    }

    /// Tells whether any environment variable configures a ZooKeeper server.
    fn configures_zookeeper_server(&self) -> bool {
        // Often one of these is all that Bitnami's image is given.
        let logins = ["ALLOW_ANONYMOUS_LOGIN", "ZOO_ENABLE_AUTH"];
        let names = [&logins[..], &ZOOKEEPER_IDS, &ZOOKEEPER_SERVERS].concat();
        self.first_of(&names).is_some() || !self.zookeeper_settings().is_empty()
    }

    /// Builds a broker's properties file from the container's environment variables, or returns
    /// `None` if they set nothing. Adds defaults too, unless `has_file` says that the broker has a
    /// file of its own. `data` is the directory to use by default for `log.dirs`.
    pub(crate) fn broker_properties(&self, has_file: bool, data: Option<&str>) -> Option<String> {
        if self.settings.is_empty() {
            return None;
        }

        let mut settings = self.settings.clone();
        let mut add = |key: &str, value: &str| {
            settings
                .entry(key.to_owned())
                .or_insert_with(|| value.to_owned());
        };

        if !has_file {
            if !self.settings.contains_key("log.dir") {
                add("log.dirs", data.unwrap_or(volumes::OWN));
            }
            // The page carries Kafka's protocol, so it is no more open than Kafka's own ports.
            if !self.listens_only_on_loopback() {
                add("ottla.http.listeners", "0.0.0.0:8080");
            }
            if self.uses_sample_properties() {
                ONE_BROKER.iter().for_each(|(key, value)| add(key, value));
            }
        }

        Some(
            settings
                .iter()
                .map(|(key, value)| property_line(key, value))
                .collect(),
        )
    }

    /// Tells whether the defaults should come from Kafka's sample `server.properties`. They should
    /// if the environment variables are meant for Bitnami's or wurstmeister's Docker image, since
    /// both start from that file.
    fn uses_sample_properties(&self) -> bool {
        self.all
            .keys()
            .any(|name| name.starts_with("KAFKA_CFG_") || name == "ALLOW_PLAINTEXT_LISTENER")
            || self.all.contains_key("KAFKA_CREATE_TOPICS")
            || self
                .settings
                .keys()
                .any(|key| matches!(key.as_str(), "advertised.host.name" | "port"))
    }

    /// Tells whether the broker is configured for ZooKeeper mode: `zookeeper.connect` is set and
    /// `process.roles` is not. Such a broker learns its cluster id through ZooKeeper, so its
    /// storage is not formatted in advance.
    pub(crate) fn has_zookeeper(&self) -> bool {
        !self.effective_value("zookeeper.connect").is_empty()
            && self.effective_value("process.roles").is_empty()
    }

    /// Tells whether `zookeeper.connect` points at `localhost`, as when ZooKeeper shares the
    /// broker's container.
    pub(crate) fn has_local_zookeeper(&self) -> bool {
        self.effective_value("zookeeper.connect")
            .starts_with("localhost:")
    }

    /// Returns the cluster id from the environment variable `CLUSTER_ID`, `KAFKA_KRAFT_CLUSTER_ID`
    /// or `KAFKA_CLUSTER_ID`, if any is set.
    pub(crate) fn cluster_id(&self) -> Option<&str> {
        self.first_of(&["CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID"])
    }

    /// Returns the `kafka-storage format` option that chooses the initial voters, or `None` if
    /// `controller.quorum.voters` is set. `is_new` means that the storage is unformatted, and
    /// `has_others` that the bootstrap servers name other controllers. Fails with advice for the
    /// user if the voters cannot be determined.
    pub(crate) fn first_voters(
        &self,
        is_new: bool,
        has_others: bool,
    ) -> Result<Option<String>, String> {
        if !self.effective_value("controller.quorum.voters").is_empty() {
            return Ok(None);
        }

        let servers = self.effective_value("controller.quorum.bootstrap.servers");
        let joins = self
            .effective_value("controller.quorum.auto.join.enable")
            .eq_ignore_ascii_case("true");
        let option = match self.first_of(&["KAFKA_INITIAL_CONTROLLERS"]) {
            _ if self.effective_value("process.roles") == "broker" => {
                "--no-initial-controllers".to_owned()
            }
            Some(voters) => format!("--initial-controllers={voters}"),
            None if !has_others => "--standalone".to_owned(),
            None if !is_new || joins => "--no-initial-controllers".to_owned(),
            // Each controller would bootstrap its own cluster, all with the same cluster id.
            None => {
                return Err(format!(
                    "controller.quorum.bootstrap.servers={servers} names other controllers, and nothing says \
                     which of them vote. To join their running cluster, set \
                     KAFKA_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE=true. For a new cluster, set \
                     KAFKA_CONTROLLER_QUORUM_VOTERS=ID@HOST:PORT,… or \
                     KAFKA_INITIAL_CONTROLLERS=ID@HOST:PORT:DIRECTORY_ID,…"
                ));
            }
        };
        Ok(Some(option))
    }

    /// Returns the `kafka-storage format` arguments that create the initial users defined in
    /// environment variables.
    pub(crate) fn first_users(&self) -> Vec<String> {
        security::first_users(&self.all)
    }

    /// Returns the options of `kafka-topics` for each entry of `KAFKA_CREATE_TOPICS`, which has the
    /// form `name:partitions:replicas:cleanup.policy`.
    pub(crate) fn topics(&self) -> Vec<Vec<String>> {
        let separator =
            self.all
                .get("KAFKA_CREATE_TOPICS_SEPARATOR")
                .map_or(",", |text| match text.as_str() {
                    // The ways in which people write a line break in a YAML file.
                    "$'\\n'" | "\\n" => "\n",
                    other => other,
                });
        let list = self
            .all
            .get("KAFKA_CREATE_TOPICS")
            .map_or("", String::as_str);
        let topics = list
            .split(separator)
            .map(str::trim)
            .filter(|topic| !topic.is_empty());

        let options = topics.map(|topic| {
            let mut parts = topic.split(':').map(str::trim);
            let mut options = vec![
                "--topic".to_owned(),
                parts.next().unwrap_or_default().to_owned(),
            ];
            for option in ["--partitions", "--replication-factor"] {
                if let Some(value) = parts.next().filter(|value| !value.is_empty()) {
                    options.extend([option.to_owned(), value.to_owned()]);
                }
            }

            if let Some(policy) = parts.next().filter(|policy| !policy.is_empty()) {
                // The wurstmeister image passes the policy unquoted, so people add options to it.
                let (policy, more) = policy.split_at(policy.find(" --").unwrap_or(policy.len()));
                options.extend(["--config".to_owned(), format!("cleanup.policy={policy}")]);
                options.extend(more.split_whitespace().map(str::to_owned));
            }
            options
        });
        options.collect()
    }

    /// Returns the host and port of each entry of `listeners` that is not a controller's.
    fn client_listeners(&self) -> impl Iterator<Item = (&str, &str)> {
        let controllers = self.effective_value("controller.listener.names");
        let listeners = self.effective_value("listeners").split(',');
        listeners.filter_map(move |entry| {
            let (name, address) = entry.trim().split_once("://")?;
            let is_of_controller = controllers
                .split(',')
                .any(|other| other.trim().eq_ignore_ascii_case(name));
            if is_of_controller {
                None
            } else {
                address.rsplit_once(':')
            }
        })
    }

    /// Tells whether the settings keep Kafka's ports from other machines.
    fn listens_only_on_loopback(&self) -> bool {
        let mut hosts = Vec::from_iter(self.client_listeners().map(|(host, _)| host));
        if hosts.is_empty() {
            hosts.push(self.effective_value("host.name"));
        }
        hosts.into_iter().all(is_loopback)
    }

    /// Returns the address at which tools in the container reach the broker.
    pub(crate) fn own_address(&self) -> String {
        let port = self.settings.get("port").map_or("9092", String::as_str);
        match self.client_listeners().next().unwrap_or(("", port)) {
            ("" | "0.0.0.0" | "[::]", port) => format!("localhost:{port}"),
            (host, port) => format!("{host}:{port}"),
        }
    }

    /// Translates variables into ZooKeeper's keys: Confluent's (`ZOOKEEPER_CLIENT_PORT`), Bitnami's
    /// (`ZOO_PORT_NUMBER`) and those of the official image.
    fn zookeeper_settings(&self) -> BTreeMap<String, String> {
        let mut settings = BTreeMap::new();
        for (name, value) in &self.all {
            let Some(name) = ["ZOOKEEPER_", "ZOO_"]
                .iter()
                .find_map(|prefix| name.strip_prefix(prefix))
            else {
                continue;
            };
            let key = match name {
                "PORT_NUMBER" => "clientPort".to_owned(),
                "4LW_COMMANDS_WHITELIST" => "4lw.commands.whitelist".to_owned(),
                "MAX_CNXNS" | "MAX_CLIENT_CNXNS" => "maxClientCnxns".to_owned(),
                "CLIENT_PORT"
                | "CLIENT_PORT_ADDRESS"
                | "DATA_DIR"
                | "TICK_TIME"
                | "INIT_LIMIT"
                | "SYNC_LIMIT"
                | "MIN_SESSION_TIMEOUT"
                | "MAX_SESSION_TIMEOUT" => to_camel_case(name),
                _ if !self.all.contains_key("ZOOKEEPER_SECURE_CLIENT_PORT") => continue,
                "SECURE_CLIENT_PORT" => to_camel_case(name),
                "SSL_CLIENT_AUTH" => "ssl.clientAuth".to_owned(),
                _ if name.starts_with("SSL_KEYSTORE_") || name.starts_with("SSL_TRUSTSTORE_") => {
                    to_dotted_case(name).replace("store", "Store")
                }
                _ => continue,
            };
            if !value.starts_with("tcp://") {
                settings.insert(key, value.clone());
            }
        }

        let lines = self
            .first_of(&["ZOO_CFG_EXTRA"])
            .unwrap_or_default()
            .split_whitespace();
        settings.extend(
            lines
                .filter_map(|line| line.split_once('='))
                .map(|(key, value)| (key.into(), value.into())),
        );
        settings
    }

    /// Builds the text of a ZooKeeper properties file from the container's environment variables,
    /// with `data` as the default `dataDir`. Returns `None` if no variable configures ZooKeeper.
    pub(crate) fn zookeeper_properties(&self, data: Option<&str>) -> Option<String> {
        if !self.configures_zookeeper_server() {
            return None;
        }

        let mut settings = self.zookeeper_settings();
        settings.extend(self.servers());
        let has_port = settings.iter().chain(&self.in_file).any(|(key, value)| {
            key == "secureClientPort" || key.starts_with("server.") && value.contains(';')
        });
        for (key, value) in [
            ("clientPort", "2181"),
            ("maxClientCnxns", "0"),
            ("dataDir", data.unwrap_or(volumes::OWN)),
        ] {
            let is_told = self.in_file.contains_key(key) || key == "clientPort" && has_port;
            if !is_told {
                settings
                    .entry(key.to_owned())
                    .or_insert_with(|| value.to_owned());
            }
        }

        Some(
            settings
                .iter()
                .map(|(key, value)| property_line(key, value))
                .collect(),
        )
    }

    /// Returns the ZooKeeper server id from the container's environment variables. Returns `None`
    /// unless they also list the ensemble's servers.
    pub(crate) fn zookeeper_id(&self) -> Option<&str> {
        if self.servers().is_empty() {
            None
        } else {
            self.first_of(&ZOOKEEPER_IDS)
        }
    }

    /// Converts the ZooKeeper server list in the container's environment to `server.N` settings. It
    /// accepts both `a:2888:3888;b:2888:3888` and `server.1=a:2888:3888;2181 server.2=…`.
    fn servers(&self) -> Vec<(String, String)> {
        let list = self.first_of(&ZOOKEEPER_SERVERS).unwrap_or_default();
        let is_named = list.contains("server.");
        let separators: &[char] = if is_named {
            &[' ', ',', '\n']
        } else {
            &[';', ',', ' ', '\n']
        };
        let servers = list.split(separators).filter(|server| !server.is_empty());
        servers
            .zip(1..)
            .map(|(server, number)| match server.split_once('=') {
                Some((key, address)) => (key.to_owned(), address.to_owned()),
                // Bitnami's image allows the id after `::`.
                None => match server.split_once("::") {
                    Some((address, number)) => (format!("server.{number}"), address.to_owned()),
                    None => (format!("server.{number}"), server.to_owned()),
                },
            })
            .collect()
    }
}

/// Converts a name such as `CLIENT_PORT` to `clientPort`.
fn to_camel_case(name: &str) -> String {
    let mut words = name.split('_').map(str::to_ascii_lowercase);
    let first = words.next().unwrap_or_default();
    words.fold(first, |mut key, word| {
        let mut letters = word.chars();
        key.extend(letters.next().map(|letter| letter.to_ascii_uppercase()));
        key.push_str(letters.as_str());
        key
    })
}

/// Converts a variable's name to lower case, with dots for underscores.
fn to_dotted_case(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', ".")
}

/// Converts a name such as `NUM_PARTITIONS` to `num.partitions`, or returns `None` if that is not a
/// known key. In Apache Kafka's image `__` means `_` and `___` means `-`, while Confluent's swaps
/// them. Both conventions are tried.
fn config_key(name: &str) -> Option<String> {
    let lower = name.to_ascii_lowercase();
    let with = |two: &str, three: &str| {
        lower
            .replace("___", three)
            .replace("__", two)
            .replace('_', ".")
    };

    // Insert literal underscores last, or they would become dots.
    let candidates = [("\u{1}", "\u{2}"), ("\u{2}", "\u{1}")];
    let candidates =
        candidates.map(|(two, three)| with(two, three).replace('\u{1}', "_").replace('\u{2}', "-"));
    let is_known = |name: &&String| {
        let rest = name
            .strip_prefix("listener.name.")
            .and_then(|rest| rest.split_once('.'));
        key(Scope::Broker, name).is_some()
            || rest.is_some()
            || authorizer::KEYS.contains(&name.as_str())
            || OLD_KEYS.contains(&name.as_str())
            || name.starts_with("config.providers.")
            || name.starts_with("zookeeper.")
    };
    candidates.iter().find(is_known).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(given: &[(&str, &str)]) -> Variables {
        Variables::new(
            given
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
        )
    }

    fn broker(given: &[(&str, &str)]) -> String {
        variables(given)
            .broker_properties(false, None)
            .unwrap_or_default()
    }

    #[test]
    fn the_images_of_others_are_understood() {
        let confluent = broker(&[
            ("KAFKA_BROKER_ID", "3"),
            ("KAFKA_ZOOKEEPER_CONNECT", "zookeeper:2181"),
            (
                "KAFKA_ADVERTISED_LISTENERS",
                "PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092",
            ),
            (
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
                "PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
            ),
            ("KAFKA_JMX_PORT", "9101"),
            ("KAFKA_HEAP_OPTS", "-Xmx1g"),
            ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
            ("PATH", "/bin"),
        ]);

        assert_eq!(
            confluent,
            "advertised.listeners=PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092\nbroker.id=3\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT\n\
             listeners=PLAINTEXT://0.0.0.0:29092,PLAINTEXT_HOST://0.0.0.0:9092\nlog.dirs=/var/lib/ottla\n\
             ottla.http.listeners=0.0.0.0:8080\nzookeeper.connect=zookeeper:2181\n"
        );

        let bitnami = broker(&[
            ("KAFKA_CFG_NODE_ID", "2"),
            ("KAFKA_NODE_ID", "1"),
            ("ALLOW_PLAINTEXT_LISTENER", "yes"),
            ("KAFKA_CFG_LOG_DIRS", "/d"),
        ]);
        assert!(
            bitnami.contains("node.id=2\n") && bitnami.contains("log.dirs=/d\n"),
            "{bitnami}"
        );
        assert!(
            bitnami.contains("offsets.topic.replication.factor=1\n"),
            "{bitnami}"
        );

        let wurstmeister = broker(&[("KAFKA_ADVERTISED_HOST_NAME", "h"), ("KAFKA_PORT", "9093")]);
        assert!(
            wurstmeister.contains("advertised.host.name=h\n")
                && wurstmeister.contains("port=9093\n")
        );
        assert_eq!(
            broker(&[("PATH", "/bin"), ("KAFKA_HOME", "/opt/kafka")]),
            ""
        );
    }

    #[test]
    fn the_page_is_no_more_open_than_kafka() {
        let is_open = |key, value| broker(&[(key, value)]).contains("ottla.http.listeners");
        assert!(is_open("KAFKA_LISTENERS", "A://localhost:1,B://:2"));
        assert!(!is_open("KAFKA_LISTENERS", "A://localhost:1,B://[::1]:2"));
        assert!(!is_open("KAFKA_HOST_NAME", "127.0.0.1"));
    }

    #[test]
    fn underscores_are_what_makes_a_setting_of_them() {
        assert_eq!(
            config_key("NUM_PARTITIONS").as_deref(),
            Some("num.partitions")
        );
        assert_eq!(
            config_key("ADVERTISED_HOST_NAME").as_deref(),
            Some("advertised.host.name")
        );

        let of_listener = "LISTENER_NAME_PLAINTEXT__HOST_MAX_CONNECTIONS";
        assert_eq!(
            config_key(of_listener).as_deref(),
            Some("listener.name.plaintext_host.max.connections")
        );
        assert_eq!(config_key("BOGUS"), None);

        let said = variables(&[("KAFKA_NUM_PARTITION", "3")]);
        assert!(
            said.ignored()[0].contains("KAFKA_NUM_PARTITION"),
            "{said:?}"
        );
    }

    #[test]
    fn options_may_follow_a_topics_policy() {
        let topics = variables(&[(
            "KAFKA_CREATE_TOPICS",
            "t:2:1:delete --config=retention.ms=1",
        )])
        .topics();
        assert_eq!(
            topics[0][7..],
            ["cleanup.policy=delete", "--config=retention.ms=1"]
        );
    }

    #[test]
    fn topics_are_created_as_they_are_listed() {
        let topics =
            variables(&[("KAFKA_CREATE_TOPICS", "orders:3:1, log:1:1:compact,plain")]).topics();
        let lines: Vec<String> = topics.iter().map(|options| options.join(" ")).collect();
        assert_eq!(
            lines,
            [
                "--topic orders --partitions 3 --replication-factor 1",
                "--topic log --partitions 1 --replication-factor 1 --config cleanup.policy=compact",
                "--topic plain",
            ]
        );
    }

    #[test]
    fn a_zookeeper_is_known_by_its_variables() {
        let bitnami = variables(&[("ALLOW_ANONYMOUS_LOGIN", "yes")]);
        assert!(bitnami.are_of_zookeeper() && bitnami.zookeeper_properties(None).is_some());
        let official = variables(&[("ZOO_CFG_EXTRA", "enforceQuota=true tickTime=9")]);
        assert!(
            official
                .zookeeper_properties(None)
                .unwrap()
                .contains("enforceQuota=true\n")
        );

        let one = variables(&[
            ("ZOOKEEPER_CLIENT_PORT", "2182"),
            ("ZOOKEEPER_TICK_TIME", "2000"),
        ]);
        assert!(one.are_of_zookeeper() && one.zookeeper_id().is_none());

        let expected = "clientPort=2182\ndataDir=/d\nmaxClientCnxns=0\ntickTime=2000\n";
        assert_eq!(
            one.zookeeper_properties(Some("/d")).as_deref(),
            Some(expected)
        );

        for given in [
            [
                ("ZOOKEEPER_SERVER_ID", "2"),
                ("ZOOKEEPER_SERVERS", "a:2888:3888;b:2888:3888"),
            ],
            [
                ("ZOO_MY_ID", "2"),
                (
                    "ZOO_SERVERS",
                    "server.1=a:2888:3888;2181 server.2=b:2888:3888;2181",
                ),
            ],
        ] {
            let several = variables(&given);
            assert!(several.are_of_zookeeper());
            assert_eq!(several.zookeeper_id(), Some("2"));
            let properties = several.zookeeper_properties(None).unwrap_or_default();
            assert!(properties.contains("server.2=b:2888:3888"), "{properties}");
        }
    }

    #[test]
    fn tools_find_the_listener_of_clients() {
        let listeners = "CONTROLLER://:9093,PLAINTEXT://0.0.0.0:19092";
        let given = [
            ("KAFKA_LISTENERS", listeners),
            ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ];
        let all = variables(&given);
        assert_eq!(all.own_address(), "localhost:19092");
        assert_eq!(
            (all.first_voters(true, false), all.cluster_id()),
            (Ok(Some("--standalone".into())), None)
        );
    }

    #[test]
    fn commands_give_number_and_rack_beside_advertised_listeners() {
        let properties = broker(&[
            ("KAFKA_ADVERTISED_LISTENERS", "A://_{HOSTNAME_COMMAND}:1"),
            ("HOSTNAME_COMMAND", "echo h"),
            ("BROKER_ID_COMMAND", "echo 7"),
            ("RACK_COMMAND", "echo seoul"),
        ]);
        assert!(
            properties
                .starts_with("advertised.listeners=A://h:1\nbroker.id=7\nbroker.rack=seoul\n")
        );
        assert!(broker(&[("KAFKA_NODE_ID_COMMAND", "echo 8")]).contains("node.id=8\n"));
    }

    #[test]
    fn a_mounted_file_keeps_its_voters_and_listeners() {
        let mut it =
            super::Variables::new([("KAFKA_ADVERTISED_LISTENERS".into(), "A://out:29092".into())]);
        it.lay_over(
            "listeners=C://:9093,A://:9092\ncontroller.listener.names=C\ncontroller.quorum.voters=1@a:9093",
        );
        assert_eq!(
            (it.first_voters(true, false), &*it.own_address()),
            (Ok(None), "localhost:9092")
        );
        assert_eq!(it.broker_properties(true, None).unwrap().lines().count(), 1);
    }

    #[test]
    fn defaults_of_a_zookeeper_give_way_to_its_file_and_its_servers() {
        let mut one = variables(&[("ZOOKEEPER_TICK_TIME", "2000")]);
        one.lay_over("dataDir=/mine\nclientPort=2182\nmaxClientCnxns=9");
        assert_eq!(
            one.zookeeper_properties(None).as_deref(),
            Some("tickTime=2000\n")
        );

        let several = variables(&[
            ("ZOO_MY_ID", "1"),
            ("ZOO_SERVERS", "server.1=a:2888:3888;2182"),
        ]);
        let properties = several.zookeeper_properties(None).unwrap_or_default();
        assert!(
            properties.contains(";2182") && !properties.contains("clientPort"),
            "{properties}"
        );
    }

    #[test]
    fn log_dirs_count_for_more_than_log_dir() {
        assert!(!broker(&[("KAFKA_LOG_DIR", "/logs")]).contains("log.dirs"));
        let both = broker(&[("KAFKA_LOG_DIR", "/logs"), ("KAFKA_LOG_DIRS", "/volume")]);
        assert!(both.contains("log.dirs=/volume\n"), "{both}");
    }
}

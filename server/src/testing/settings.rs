//! The ports and settings of a test cluster's nodes and parts, and its formatted directories.

use std::net::Ipv4Addr;
use std::path::Path;

use ottla_broker::node;
use ottla_link::providers::property_line;
use ottla_node::config::{BrokerConfig, Notice, Resolved};
use ottla_node::quorum::{FormatOptions, METADATA_DIR, QuorumState, quorum_state};
use ottla_node::security::first_user::FirstUser;

use super::options::{Options, User};
use crate::parts::SQL;
use crate::port::ReservedPort;
use crate::serve::{GivenSettings, is_of_a_provider};
use crate::up::{self, PlannedPart};

/// The listener of nodes and parts, which needs no login.
pub(super) const INTERNAL: &str = "INTERNAL";
pub(super) const PLAIN_MODULE: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
const SCRAMS: [&str; 2] = ["SCRAM-SHA-256", "SCRAM-SHA-512"];
/// Keys that would undo those which the cluster sets for each node.
const ALSO_FIXED: [&str; 5] = [
    "broker.id",
    "log.dir",
    "metadata.log.dir",
    "process.roles",
    "zookeeper.connect",
];

/// The ports and configuration of a test cluster's nodes and services.
pub(super) struct Plan {
    /// The ports, configuration and file of each node, from node 1 on.
    pub ports: Vec<NodePorts>,
    pub configs: Vec<BrokerConfig>,
    pub files: Vec<String>,
    pub parts: Vec<PlannedPart>,
    /// The URL of each part, and that of PostgreSQL's protocol.
    pub(crate) urls: Vec<(&'static str, String)>,
    pub(crate) control: ReservedPort,
    ports_of_parts: Vec<ReservedPort>,
}

/// The ports reserved for one test node's listeners and for its proxy.
pub(super) struct NodePorts {
    /// The port that clients are told.
    pub proxy: ReservedPort,
    /// The node's listener behind the proxy.
    pub client: ReservedPort,
    pub internal: ReservedPort,
    pub http: ReservedPort,
    controller: ReservedPort,
}

impl Plan {
    /// Prepares a test cluster in `directory`: reserves its ports, builds the settings of its nodes
    /// and services, and formats the nodes.
    pub(super) fn new(options: &Options, directory: &str) -> Result<Self, String> {
        let port = ReservedPort::on_loopback;
        // The chosen ports are reserved first, so that the system gives none of them away.
        let proxies: Vec<_> = (0..options.nodes)
            .map(|index| proxy_port(options.port, index))
            .collect::<Result<_, _>>()?;
        let ports = |proxy| {
            Ok(NodePorts {
                proxy,
                client: port()?,
                internal: port()?,
                http: port()?,
                controller: port()?,
            })
        };
        let mut plan = Self {
            ports: proxies
                .into_iter()
                .map(ports)
                .collect::<Result<_, String>>()?,
            configs: Vec::new(),
            files: Vec::new(),
            parts: Vec::new(),
            urls: Vec::new(),
            control: port()?,
            ports_of_parts: Vec::new(),
        };

        let mut given = GivenSettings::read(None, &options.overrides.settings)?;
        for wanted in up::take_service_settings(&mut given) {
            if options.wants(wanted.part.name) {
                plan.add_part(wanted)?;
            } else if let Some((key, _)) = wanted.keys.iter().next() {
                return Err(format!(
                    "--override {0}.{key} needs --with {0}",
                    wanted.part.name
                ));
            }
        }

        for index in 0..plan.ports.len() {
            plan.add_node(index, options, &given, directory)?;
        }
        plan.format(&options.users).map(|()| plan)
    }

    /// Returns a comma-separated list with one `host:port` address for each node. `choose` selects
    /// which of a node's ports is used.
    pub(super) fn addresses(&self, choose: fn(&NodePorts) -> &ReservedPort) -> String {
        Vec::from_iter(
            self.ports
                .iter()
                .map(|ports| choose(ports).address.to_string()),
        )
        .join(",")
    }

    /// Adds a service to the plan, reserving its ports and pointing it at the brokers.
    fn add_part(&mut self, mut wanted: PlannedPart) -> Result<(), String> {
        wanted.keys.set_default(
            wanted.part.bootstrap_key,
            &self.addresses(|ports| &ports.internal),
        );
        let mut listeners = vec![(wanted.part.name, "listeners", "http://")];
        if *wanted.part == SQL {
            listeners.push(("postgres", "ottla.sql.postgres.listener", ""));
            wanted
                .keys
                .set_default("ottla.sql.postgres.dialect", "postgres");
        }

        for (name, key, scheme) in listeners {
            let port = ReservedPort::on_loopback()?;
            if wanted
                .keys
                .get(key)
                .is_none_or(|given| given.ends_with(":0"))
            {
                wanted
                    .keys
                    .set(key, &format!("{scheme}{}", port.address), "ottla test");
            }

            self.urls.push((
                name,
                if scheme.is_empty() {
                    wanted.keys.list(key).concat()
                } else {
                    wanted.url()
                },
            ));
            self.ports_of_parts.push(port);
        }
        self.parts.push(wanted);
        Ok(())
    }

    /// Adds one node's configuration to the plan, built from the defaults and the user's overrides.
    /// Fails for an unknown key, or one that `ottla test` sets itself.
    fn add_node(
        &mut self,
        index: usize,
        options: &Options,
        given: &GivenSettings,
        directory: &str,
    ) -> Result<(), String> {
        let path = format!("{directory}/node-{}", index + 1);
        let fixed = self.fixed_settings(index, !options.users.is_empty(), &path);
        let is_fixed =
            |key: &str| ALSO_FIXED.contains(&key) || fixed.iter().any(|(name, _)| *name == key);
        let mut settings = Vec::from_iter(
            self.defaults(&options.users)
                .iter()
                .map(|(key, value)| up::built_in(key, value)),
        );

        for (key, mut setting) in given.settings.iter().cloned() {
            if is_fixed(&key) {
                return Err(format!(
                    "--override {key}: ottla test sets this key itself. Use ottla up to choose it"
                ));
            } else if key == "super.users" {
                setting.value += ";User:ANONYMOUS";
            } else if key == "authorizer.class.name" {
                if index == 0 && options.users.is_empty() {
                    eprintln!(
                        "WARN without --user, clients are super users like the nodes, so no ACL restricts them"
                    );
                }
                settings.insert(0, up::built_in("super.users", "User:ANONYMOUS"));
            }
            settings.push((key, setting));
        }

        settings.extend(fixed.iter().map(|(key, value)| up::built_in(key, value)));
        let text: String = settings
            .iter()
            .map(|(key, setting)| property_line(key, &setting.value))
            .collect();
        let Resolved {
            mut config,
            notices,
        } = GivenSettings {
            file: None,
            settings,
        }
        .resolve(false)?;

        for notice in notices
            .iter()
            .filter(|notice| index == 0 && !is_of_a_provider(notice))
        {
            match notice {
                Notice::UnknownKey { .. } => return Err(notice.to_string()),
                _ => eprintln!("WARN {notice}"),
            }
        }

        node::localize(&mut config);
        let file = format!("{path}.properties");
        std::fs::write(&file, text).map_err(|error| format!("{file}: {error}"))?;
        self.configs.push(config);
        self.files.push(file);
        Ok(())
    }

    /// Returns the settings of a node that the user cannot override.
    fn fixed_settings(
        &self,
        index: usize,
        has_logins: bool,
        log_dir: &str,
    ) -> Vec<(&'static str, String)> {
        let NodePorts {
            proxy,
            client,
            internal,
            http,
            controller,
        } = &self.ports[index];
        let protocol = if has_logins {
            "SASL_PLAINTEXT"
        } else {
            "PLAINTEXT"
        };
        let listeners = |client: &ReservedPort| {
            format!(
                "{INTERNAL}://{},{protocol}://{},CONTROLLER://{}",
                internal.address, client.address, controller.address
            )
        };

        let voters = self
            .ports
            .iter()
            .zip(1..)
            .map(|(ports, id)| format!("{id}@{}", ports.controller.address));
        vec![
            ("node.id", (index + 1).to_string()),
            ("log.dirs", log_dir.to_owned()),
            ("listeners", listeners(client)),
            ("advertised.listeners", listeners(proxy)),
            (
                "listener.security.protocol.map",
                format!("{INTERNAL}:PLAINTEXT,CONTROLLER:PLAINTEXT,{protocol}:{protocol}"),
            ),
            ("inter.broker.listener.name", INTERNAL.to_owned()),
            ("controller.quorum.voters", Vec::from_iter(voters).join(",")),
            ("ottla.http.listeners", http.address.to_string()),
        ]
    }

    /// Returns the default broker settings of a test cluster, which `--override` may replace. They
    /// enable SASL if there are `users`.
    fn defaults(&self, users: &[User]) -> Vec<(String, String)> {
        let mut defaults = Vec::new();
        let mut set = |key: &str, value: &str| defaults.push((key.to_owned(), value.to_owned()));
        let replicas = self.ports.len().min(3).to_string();
        for topic in [
            "offsets.topic",
            "transaction.state.log",
            "share.coordinator.state.topic",
        ] {
            set(&format!("{topic}.num.partitions"), &replicas);
            set(&format!("{topic}.replication.factor"), &replicas);
        }

        for key in [
            "transaction.state.log.min.isr",
            "share.coordinator.state.topic.min.isr",
        ] {
            set(key, if self.ports.len() < 3 { "1" } else { "2" });
        }

        set("default.replication.factor", &replicas);
        for (key, value) in &up::NO_DELAYS {
            set(key, value);
        }
        set("ottla.log.reserve.bytes", "0");
        set("ottla.log.sync", "none");

        // A controller's registration may hold up its fetches so long. A fetch itself waits 500 ms.
        set("controller.quorum.request.timeout.ms", "700");
        for wanted in &self.parts {
            set(
                &format!("ottla.console.{}.url", wanted.part.name),
                &wanted.url(),
            );
        }

        if !users.is_empty() {
            let jaas_key = |mechanism: &str| {
                format!(
                    "listener.name.sasl_plaintext.{}.sasl.jaas.config",
                    mechanism.to_lowercase()
                )
            };
            let logins = Vec::from_iter(
                users
                    .iter()
                    .map(|user| format!("\"user_{}\"={}", user.name, user.quoted_password())),
            );
            set(
                "sasl.enabled.mechanisms",
                &format!("PLAIN,{}", SCRAMS.join(",")),
            );

            set(
                &jaas_key("PLAIN"),
                &format!("{PLAIN_MODULE} {};", logins.join(" ")),
            );
            for scram in &SCRAMS {
                set(&jaas_key(scram), SCRAM_MODULE);
            }
        }
        defaults
    }

    /// Formats all nodes' directories with a new cluster id and the users' SCRAM credentials.
    fn format(&self, users: &[User]) -> Result<(), String> {
        let credentials = users.iter().flat_map(|User { name, password }| {
            SCRAMS.map(|scram| {
                FirstUser::parse(&format!("{scram}=[name={name},password=\"{password}\"]"))
            })
        });
        let options = FormatOptions {
            cluster_id: Some(ottla_process::rng().uuid().to_string()),
            users: credentials.collect::<Result<_, _>>()?,
            ..FormatOptions::default()
        };
        self.configs.iter().try_for_each(|config| {
            node::format::write(config, &options, node::seed()?)
                .map(drop)
                .map_err(|error| error.to_string())
        })?;
        self.nominate_first_node()
    }

    /// Makes node 1 start as a candidate, so that the first election waits for no timeout. A short
    /// timeout instead would keep a starved machine from ever completing an election.
    fn nominate_first_node(&self) -> Result<(), String> {
        let [first, _, ..] = &self.configs[..] else {
            return Ok(());
        };
        let candidacy = QuorumState {
            voted_id: first.node_id,
            ..QuorumState::leader(-1, 1)
        };
        let directory = Path::new(&first.metadata_log_dir).join(METADATA_DIR);
        std::fs::create_dir_all(&directory)
            .and_then(|()| std::fs::write(directory.join(quorum_state::FILE), candidacy.to_text()))
            .map_err(|error| format!("{}: {error}", directory.display()))
    }
}

/// Reserves the port on which clients reach the node at `index`: a free one, or that of `--port`
/// and the next ones.
fn proxy_port(first: Option<u16>, index: u8) -> Result<ReservedPort, String> {
    let Some(first) = first else {
        return ReservedPort::on_loopback();
    };
    let port = first
        .checked_add(index.into())
        .ok_or(format!("--port {first} leaves no ports for all nodes"))?;
    ReservedPort::new((Ipv4Addr::LOCALHOST, port).into()).map_err(|error| {
        format!("--port: {port} cannot be used ({error}). Stop its server, or choose another")
    })
}

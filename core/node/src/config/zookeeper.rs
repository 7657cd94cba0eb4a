//! Translates ZooKeeper-era configuration files into settings for a cluster without ZooKeeper.
//!
//! `zookeeper.properties` makes a node that is a controller, where ZooKeeper used to listen; a
//! `server.properties` with `zookeeper.connect` makes a broker that finds its cluster by that
//! address.

use ottla_base::small_map::SmallMap;
use ottla_protocol::Uuid;
use sha2::{Digest as _, Sha256};

use super::listener::is_loopback;
use super::settings::{Origin, Setting};

/// The listener at ZooKeeper's address, through which clients find controllers and brokers.
pub const ZOOKEEPER_LISTENER: &str = "ZOOKEEPER";
/// The listener of Ottla's tools at ZooKeeper's port, which no file can name. It does what
/// Kafka 2's tools did with znodes, and takes only clients that may write those.
pub const TOOLS_LISTENER: &str = "zookeeper-tools";
/// The `client.id` by which a tool asks for that listener.
pub const TOOLS_CLIENT_ID: &str = "zookeeper-tool";
/// ZooKeeper's port, where none is named.
pub const ZOOKEEPER_PORT: u16 = 2181;
/// The `node.id` of the node that replaces ZooKeeper; an ensemble's servers add their number. No
/// `broker.id` of an existing cluster is this high.
const NODE_ID: i32 = 1_000_000_000;
/// The listener on which an ensemble's servers reach each other, and brokers reach the leader.
const ENSEMBLE_LISTENER: &str = "ENSEMBLE";
/// The prefix of the `server.N` keys.
const SERVER: &str = "server.";

/// The znode that holds the chroot in the brokers' `zookeeper.connect`; `/` means none.
pub const CHROOT_MARK: &str = "/zookeeper/kafka_chroot";
/// The default of `tickTime`, in ms.
const TICK_MS: i64 = 3_000;
/// The prefixes of the `zookeeper.properties` keys that ask for authentication or encryption.
const PROTECTIONS: [&str; 10] = [
    "authProvider",
    "enforce.auth",
    "portUnification",
    "client.portUnification",
    "quorum.auth",
    "requireClientAuthScheme",
    "secureClientPort",
    "serverCnxnFactory",
    "sessionRequireClientSASLAuth",
    "ssl",
];
/// The values with which a key of [`PROTECTIONS`] asks for nothing that Ottla lacks.
const HARMLESS: [&str; 8] = [
    "",
    "false",
    "org.apache.zookeeper.server.NIOServerCnxnFactory",
    "org.apache.zookeeper.server.NettyServerCnxnFactory",
    "org.apache.zookeeper.server.auth.DigestAuthenticationProvider",
    "org.apache.zookeeper.server.auth.IPAuthenticationProvider",
    "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider",
    "org.apache.zookeeper.server.auth.X509AuthenticationProvider",
];

/// ZooKeeper's keys of TLS that Kafka has too, though in lower case.
const TLS_KEYS: [&str; 7] = [
    "ssl.keyStore.location",
    "ssl.keyStore.password",
    "ssl.keyStore.type",
    "ssl.trustStore.location",
    "ssl.trustStore.password",
    "ssl.trustStore.type",
    "ssl.protocol",
];
/// ZooKeeper's TLS keys that have another name in Kafka, with that name.
const RENAMED_TLS_KEYS: [(&str, &str); 2] = [
    ("ssl.ciphersuites", "ssl.cipher.suites"),
    ("ssl.enabledProtocols", "ssl.enabled.protocols"),
];
const PROTOCOL_MAP: &str = "listener.security.protocol.map";

/// Tells whether the listener with this name uses ZooKeeper's client port. A node opens such
/// listeners when it replaces a ZooKeeper server.
pub(crate) fn is_on_zookeeper_port(listener: &str) -> bool {
    listener == ZOOKEEPER_LISTENER || listener == TOOLS_LISTENER
}

/// The parsed `zookeeper.connect` of a ZooKeeper-era broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Connection {
    pub servers: Vec<(String, u16)>,
    /// The chroot of the cluster's znodes; `/` without one.
    pub chroot: String,
    /// Whether the file sets a `node.id` or `broker.id` other than -1.
    pub is_numbered: bool,
}

impl Connection {
    /// Reads the ZooKeeper servers and chroot from `zookeeper.connect`. Pass the original settings,
    /// before [`broker_settings`] converts them to KRaft's. Returns `None` if that key is unset, or
    /// if `process.roles` selects KRaft.
    pub fn of(settings: &[(String, Setting)]) -> Option<Self> {
        let text = |key: &str| {
            let found = settings.iter().rev().find(|(other, _)| other == key);
            found.map(|(_, setting)| setting.value.trim())
        };
        let connect = text("zookeeper.connect")?;
        if text("process.roles").is_some() {
            return None;
        }

        let numbers = ["node.id", "broker.id"].map(text);
        Some(Self {
            servers: servers(connect)
                .into_iter()
                .map(|(host, port)| (host.to_owned(), port))
                .collect(),
            chroot: chroot(connect).unwrap_or("/").to_owned(),
            is_numbered: numbers.into_iter().flatten().any(|number| number != "-1"),
        })
    }
}

/// Refuses a `zookeeper.connect` without any valid host. The error is a message for the user.
pub fn check_connect(settings: &[(String, Setting)]) -> Result<(), String> {
    let last = settings
        .iter()
        .rev()
        .find(|(key, _)| key == "zookeeper.connect");
    let Some((key, Setting { value, origin })) = last else {
        return Ok(());
    };

    let is_host = |host: &str| {
        let is_name = host
            .chars()
            .all(|character| character.is_alphanumeric() || "-._".contains(character));
        let is_ipv6 = host.matches(':').count() >= 2 && !host.contains([';', ' ', '"']);
        is_name && !host.is_empty() || is_ipv6
    };

    // One good address is enough, as it is for ZooKeeper's own client.
    if servers(value).iter().any(|(host, _)| is_host(host)) {
        return Ok(());
    }
    Err(format!(
        "{origin}: {key}={value}: it is host:port, several with commas between them, and at most one /chroot \
         at the end, as in {key}=localhost:2181"
    ))
}

/// Settings in order, the later over the earlier, as
/// [`BrokerConfig::resolve`](super::BrokerConfig::resolve) takes them.
type OrderedSettings = SmallMap<String, Setting>;

/// Translates the ZooKeeper-era keys of a `server.properties` into those that replaced them.
pub fn broker_settings(settings: impl IntoIterator<Item = (String, Setting)>) -> OrderedSettings {
    let mut given: OrderedSettings = settings.into_iter().collect();
    let [host, port] = ["host.name", "port"].map(|key| given.remove(key));
    let advertised = ["advertised.host.name", "advertised.port"].map(|key| given.remove(key));
    let text = |setting: &Option<Setting>, default: &str| {
        setting.as_ref().map_or_else(
            || default.to_owned(),
            |setting| setting.value.trim().to_owned(),
        )
    };
    let own_host = text(&host, "");
    let own_port = text(&port, "9092");
    let told = format!(
        "PLAINTEXT://{}:{}",
        text(&advertised[0], &own_host),
        text(&advertised[1], &own_port)
    );

    for (key, value, named) in [
        (
            "listeners",
            format!("PLAINTEXT://{own_host}:{own_port}"),
            [port, host],
        ),
        ("advertised.listeners", told, advertised),
    ] {
        if let Some(Setting { origin, .. }) = named.into_iter().flatten().next() {
            given.or_insert_with(key.to_owned(), || Setting { value, origin });
        }
    }

    if !given.contains_key("process.roles")
        && let Some(Setting { value, origin }) = given.remove("zookeeper.connect")
    {
        let servers = servers(&value)
            .into_iter()
            .map(|(host, port)| format!("{host}:{port}"));
        let mut set = |key: &str, value: String| {
            given.or_insert_with(key.to_owned(), || Setting {
                value,
                origin: origin.clone(),
            });
        };
        set("process.roles", "broker".to_owned());
        set("controller.listener.names", ZOOKEEPER_LISTENER.to_owned());
        set(
            "controller.quorum.bootstrap.servers",
            servers.collect::<Vec<_>>().join(","),
        );

        // These timeouts have nothing left to apply to.
        for key in [
            "zookeeper.connection.timeout.ms",
            "zookeeper.session.timeout.ms",
            "zookeeper.sync.time.ms",
        ] {
            given.remove(key);
        }
        translate_zookeeper_tls(&mut given);
    }
    given
}

/// Rewrites a broker's legacy `zookeeper.ssl.*` settings to secure its connection to the
/// controller, which takes ZooKeeper's place. Does nothing unless `zookeeper.ssl.client.enable` is
/// true.
fn translate_zookeeper_tls(given: &mut OrderedSettings) {
    let enables = |key: &String, setting: &Setting| {
        key == "zookeeper.ssl.client.enable" && setting.value.trim().eq_ignore_ascii_case("true")
    };
    let Some((_, Setting { origin, .. })) = given.take_if(enables).pop() else {
        return;
    };
    for (key, setting) in given.take_if(|key, _| key.starts_with("zookeeper.ssl.")) {
        given.insert(format!("listener.name.{key}"), setting);
    }

    let value =
        "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL".to_owned();
    let map = given.or_insert_with(PROTOCOL_MAP.to_owned(), || Setting { value, origin });
    map.value = format!("{ZOOKEEPER_LISTENER}:SSL,{}", map.value);
}

/// Removes `secureClientPort` and its TLS keys from a `zookeeper.properties`, and returns the
/// equivalent node settings. If there is no `clientPort`, brokers connect to the secure port too.
/// The ensemble's servers then also use TLS among themselves.
fn convert_secure_port(given: &mut OrderedSettings) -> Result<OrderedSettings, String> {
    let mut node = OrderedSettings::default();
    let Some(port) = given.remove("secureClientPort") else {
        return Ok(node);
    };
    let client_auth = match given
        .remove("ssl.clientAuth")
        .map(|setting| setting.value.trim().to_ascii_lowercase())
        .as_deref()
    {
        Some("none") => "none",
        Some("want") => "requested",
        _ => "required",
    };

    if !given.contains_key("ssl.keyStore.location") {
        return Err(format!(
            "{}: secureClientPort needs ssl.keyStore.location: ottla certs DIR makes the stores",
            port.origin
        ));
    }

    let same = TLS_KEYS.map(|key| (key, key)).into_iter();
    for (old, new) in same.chain(RENAMED_TLS_KEYS) {
        node.extend(
            given
                .remove(old)
                .map(|setting| (new.to_ascii_lowercase(), setting)),
        );
    }

    let mut set = |key: &str, value: String| {
        node.insert(
            key.to_owned(),
            Setting {
                value,
                origin: port.origin.clone(),
            },
        )
    };
    set("ssl.client.auth", client_auth.to_owned());

    let host = given.remove("secureClientPortAddress");
    if given.iter().any(|(key, setting)| {
        key == "clientPort" || key.starts_with(SERVER) && setting.value.contains(';')
    }) {
        let host = host.as_ref().map_or("", |host| host.value.trim());
        set(
            "ottla.zookeeper.secure.listeners",
            format!("{host}:{}", port.value.trim()),
        );
    } else {
        set(
            PROTOCOL_MAP,
            format!("{ZOOKEEPER_LISTENER}:SSL,{ENSEMBLE_LISTENER}:SSL"),
        );
        given.extend(host.map(|host| ("clientPortAddress".to_owned(), host)));
        given.insert("clientPort".to_owned(), port);
    }
    Ok(node)
}

/// Translates a `zookeeper.properties` into a controller's settings. The error is a message for the
/// user. `my_id` reads the `myid` file at a path.
pub fn controller_settings(
    settings: impl IntoIterator<Item = (String, Setting)>,
    my_id: impl FnOnce(&str) -> Option<String>,
) -> Result<OrderedSettings, String> {
    let mut given: OrderedSettings = settings.into_iter().collect();
    let file = given.values().find_map(|setting| match &setting.origin {
        Origin::File { name, .. } => Some(format!("{name}: ")),
        Origin::SingleNode | Origin::Override | Origin::Variable(_) => None,
    });
    let file = file.unwrap_or_default();
    let mut node = convert_secure_port(&mut given)?;
    let protects = |(key, setting): &(&String, &Setting)| {
        PROTECTIONS.iter().any(|prefix| key.starts_with(prefix))
            && !HARMLESS
                .iter()
                .any(|value| value.eq_ignore_ascii_case(setting.value.trim()))
    };

    if let Some((key, Setting { value, origin })) = given.iter().find(protects) {
        let value = if key.to_ascii_lowercase().contains("password") {
            "[hidden]"
        } else {
            value.trim()
        };
        return Err(format!(
            "{origin}: {key}={value} asks for a protection that Ottla does not have in this form: use secureClientPort \
             with ssl.keyStore.location and ssl.trustStore.location, or let clientPortAddress keep others away"
        ));
    }

    if let Some(Setting { value, origin }) = given.remove("enforceQuota")
        && value.trim().eq_ignore_ascii_case("true")
    {
        return Err(format!(
            "{origin}: enforceQuota=true asks for a protection that Ottla does not have: quotas are counted, and \
             refuse no write. Take it out to start without"
        ));
    }

    let is_server = |key: &String| key.starts_with(SERVER);
    let servers: Vec<String> = given.keys().filter(|key| is_server(key)).cloned().collect();
    let servers = servers
        .into_iter()
        .filter_map(|key| Some((given.remove(&key)?, key)));
    let servers: Vec<Server> = servers
        .map(|(setting, key)| parse_server(&key, &setting))
        .collect::<Result<_, _>>()?;
    let mut set = |key: &str, value: String, origin: Origin| {
        node.insert(key.to_owned(), Setting { value, origin });
    };
    let directory = given
        .remove("dataDir")
        .ok_or_else(|| format!("{file}dataDir is not set: it is the directory for the data"))?;
    let host = given
        .remove("clientPortAddress")
        .map_or_else(String::new, |host| host.value.trim().to_owned());
    let mut port = given.remove("clientPort").map(|port| (host.clone(), port));
    let mut id = NODE_ID;
    let mut names = ZOOKEEPER_LISTENER.to_owned();
    let mut ensemble = None;

    if !servers.is_empty() {
        let path = format!("{}/myid", directory.value.trim().trim_end_matches('/'));
        let said = my_id(&path);
        let own = servers
            .iter()
            .find(|one| said.as_deref().map(str::trim) == Some(&one.number.to_string()));
        let own = own.ok_or_else(|| {
            format!("{path} is to hold the number of this server among those of server.N: echo 1 > {path}")
        })?;
        id = NODE_ID + own.number;
        names = format!("{ENSEMBLE_LISTENER},{ZOOKEEPER_LISTENER}");
        let is_local = is_loopback(&host) && servers.iter().all(|one| is_loopback(&one.host));
        let own_host = if is_local { &*own.host } else { "" };
        ensemble = Some(format!("{own_host}:{}", own.port));
        port = port.or_else(|| {
            let (named, port) = own.client_port.clone()?;
            Some((if named.is_empty() { host } else { named }, port))
        });

        let voters = servers
            .iter()
            .map(|one| format!("{}@{}:{}", NODE_ID + one.number, one.host, one.port));
        set(
            "controller.quorum.voters",
            voters.collect::<Vec<_>>().join(","),
            Origin::SingleNode,
        );
    }

    let (host, port) = port.ok_or_else(|| {
        format!(
            "{file}clientPort is not set: it is where brokers and clients come to, usually clientPort=2181"
        )
    })?;
    let mut listeners = format!("{ZOOKEEPER_LISTENER}://{host}:{}", port.value.trim());
    if let Some(ensemble) = ensemble {
        listeners = format!("{ENSEMBLE_LISTENER}://{ensemble},{listeners}");
    }

    set("log.dirs", directory.value, directory.origin);
    set("listeners", listeners, port.origin);
    for (key, value) in [
        ("process.roles", "controller".to_owned()),
        ("node.id", id.to_string()),
        ("controller.listener.names", names),
        ("ottla.http.listeners", String::new()),
    ] {
        set(key, value, Origin::SingleNode);
    }

    // 0 is for no bound.
    if let Some(connections) = given
        .remove("maxClientCnxns")
        .filter(|setting| setting.value.trim() != "0")
    {
        set(
            "max.connections.per.ip",
            connections.value,
            connections.origin,
        );
    }

    if let Some(words) = given.remove("4lw.commands.whitelist") {
        // ZooKeeper's own scripts ask with srvr, so it always answers that.
        let is_there = words
            .value
            .split(',')
            .any(|word| matches!(word.trim(), "srvr" | "*"));
        let value = if is_there {
            words.value
        } else {
            format!("srvr,{}", words.value)
        };
        set(
            "ottla.zookeeper.4lw.commands.whitelist",
            value.trim_end_matches([',', ' ']).to_owned(),
            words.origin,
        );
    }

    let tick = given.remove("tickTime");
    let tick_ms = match &tick {
        None => TICK_MS,
        Some(Setting { value, origin }) => {
            let ms = value
                .trim()
                .parse()
                .ok()
                .filter(|ms| (1..=i64::from(i32::MAX) / 20).contains(ms));
            ms.ok_or_else(|| format!("{origin}: tickTime={value}: it is a number of milliseconds"))?
        }
    };

    for (old, key, ticks) in [
        (
            "minSessionTimeout",
            "ottla.zookeeper.min.session.timeout.ms",
            2,
        ),
        (
            "maxSessionTimeout",
            "ottla.zookeeper.max.session.timeout.ms",
            20,
        ),
    ] {
        let origin = tick
            .as_ref()
            .map_or(Origin::SingleNode, |tick| tick.origin.clone());
        let derived = Setting {
            value: (tick_ms * ticks).to_string(),
            origin,
        };
        let bound = given
            .remove(old)
            .filter(|setting| setting.value.trim() != "-1")
            .unwrap_or(derived);
        set(key, bound.value, bound.origin);
    }

    // ZooKeeper's pacing and admin server keys have no effect here. Kafka's keys pass unchanged.
    for key in [
        "initLimit",
        "syncLimit",
        "admin.enableServer",
        "admin.serverPort",
    ] {
        given.remove(key);
    }

    given.retain(|key, _| !PROTECTIONS.iter().any(|prefix| key.starts_with(prefix)));
    node.extend(given);
    Ok(node)
}

/// A member of a ZooKeeper ensemble, parsed from a `server.N` line of `zookeeper.properties`.
struct Server {
    number: i32,
    host: String,
    port: u16,
    /// Address and port of clients, where the line names them.
    client_port: Option<(String, Setting)>,
}

/// Parses `server.1=host:2888:3888`. The second port is not used.
fn parse_server(key: &str, Setting { value, origin }: &Setting) -> Result<Server, String> {
    let number = key
        .strip_prefix(SERVER)
        .and_then(|number| number.parse().ok());
    let number = number.filter(|number| (1..=255).contains(number));
    let (address, client_port) = value.split_once(';').unwrap_or((value, ""));
    let address = address.trim();
    let client_port = client_port.trim();
    let client_port = (!client_port.is_empty()).then(|| {
        let (host, port) = client_port.rsplit_once(':').unwrap_or(("", client_port));
        (
            host.to_owned(),
            Setting {
                value: port.to_owned(),
                origin: origin.clone(),
            },
        )
    });

    let mut parts = address
        .strip_suffix(":participant")
        .unwrap_or(address)
        .rsplitn(3, ':');
    let mut port = || parts.next().and_then(|port| port.parse::<u16>().ok());
    let port = port().and_then(|_election| port());
    let host = parts.next();

    match (
        number,
        host.filter(|host| !["", "0.0.0.0", "[::]"].contains(host)),
        port,
    ) {
        (Some(number), Some(host), Some(port)) => Ok(Server {
            number,
            host: host.to_owned(),
            port,
            client_port,
        }),
        _ => Err(format!(
            "{origin}: {key}={value}: the same line is to be in the files of all servers, as server.N=HOST:2888:3888 with a HOST by which the others find it"
        )),
    }
}

/// Derives a new ensemble's cluster id from its voters, so that all its servers agree on it.
pub fn cluster_id(voters: &str) -> String {
    let digest: [u8; 32] = Sha256::digest(voters).into();
    digest
        .first_chunk()
        .map_or(Uuid::ZERO, |bytes| Uuid(*bytes))
        .to_string()
}

/// Parses the addresses of `host:port,host:port/chroot`.
pub fn servers(connect: &str) -> Vec<(&str, u16)> {
    let addresses = connect
        .split('/')
        .next()
        .unwrap_or_default()
        .split(',')
        .map(str::trim);
    addresses
        .filter(|address| !address.is_empty())
        .map(parse_address)
        .collect()
}

/// Returns the chroot of a `zookeeper.connect`, without a trailing slash. `/` alone gives `None`.
pub fn chroot(connect: &str) -> Option<&str> {
    let path = connect.get(connect.find('/')?..)?;
    Some(path.trim_end_matches('/')).filter(|path| !path.is_empty())
}

/// Splits `host:port`. Without a valid port, returns the whole text and ZooKeeper's default port.
fn parse_address(text: &str) -> (&str, u16) {
    let parsed = text
        .rsplit_once(':')
        .and_then(|(host, port)| Some((host, port.parse().ok()?)));
    parsed.unwrap_or((text, ZOOKEEPER_PORT))
}

#[cfg(test)]
mod tests {
    use super::super::{BrokerConfig, Roles, file_settings};
    use super::*;

    fn given(properties: &str) -> Vec<(String, Setting)> {
        file_settings("f", properties).unwrap()
    }

    fn broker(properties: &str) -> BrokerConfig {
        BrokerConfig::resolve(broker_settings(given(properties)), false)
            .unwrap()
            .config
    }

    #[test]
    fn a_broker_of_old_finds_its_cluster_where_zookeeper_was() {
        let config = broker(
            "broker.id=0\nzookeeper.connect=a:2181,b/kafka\nzookeeper.connection.timeout.ms=6000",
        );
        assert_eq!(
            (config.node_id, config.process_roles),
            (
                0,
                Roles {
                    broker: true,
                    controller: false
                }
            )
        );

        assert_eq!(
            config.settings.text("controller.quorum.bootstrap.servers"),
            Some("a:2181,b:2181")
        );
        assert_eq!(config.controller_listener_names, [ZOOKEEPER_LISTENER]);
    }

    #[test]
    fn roles_win_over_zookeeper() {
        let config = broker("process.roles=broker,controller\nzookeeper.connect=a:2181");
        assert!(
            config.process_roles.controller && config.controller_listener_names == ["CONTROLLER"]
        );
    }

    #[test]
    fn ports_and_hosts_of_old_are_listeners() {
        let addresses = |properties| {
            let config = broker(properties);
            let [listener, told] = [&config.listeners[0], &config.advertised_listeners[0]];
            format!(
                "{}:{} {}:{}",
                listener.host, listener.port, told.host, told.port
            )
        };
        assert_eq!(addresses("port=9093"), ":9093 :9093");
        assert_eq!(
            addresses("host.name=h\nadvertised.host.name=out"),
            "h:9092 out:9092"
        );
        assert_eq!(addresses("host.name=h\nadvertised.port=1"), "h:9092 h:1");
        assert_eq!(addresses("port=1\nlisteners=PLAINTEXT://x:2"), "x:2 x:2");
    }

    #[test]
    fn what_zookeeper_was_is_a_controller_at_its_port() {
        let text = "dataDir=/z\nclientPort=2181\nmaxClientCnxns=0\nadmin.enableServer=false\ntickTime=2000";
        let settings = |text| controller_settings(given(text), |_| None);
        let resolved = BrokerConfig::resolve(settings(text).unwrap(), false).unwrap();
        let config = resolved.config;
        assert_eq!(resolved.notices, []);
        assert_eq!(
            config.process_roles,
            Roles {
                broker: false,
                controller: true
            }
        );

        assert_eq!(
            (config.listeners[0].name.as_str(), config.listeners[0].port),
            (ZOOKEEPER_LISTENER, 2181)
        );
        assert_eq!(
            (config.log_dirs, config.ottla_http_listeners),
            (vec!["/z".to_owned()], Vec::new())
        );
        assert!(
            settings("clientPort=1")
                .unwrap_err()
                .starts_with("f: dataDir is not set")
        );

        assert!(
            settings("dataDir=/z")
                .unwrap_err()
                .starts_with("f: clientPort is not set")
        );
    }

    #[test]
    fn ticks_and_words_are_those_of_the_file() {
        let node = |text: &str| {
            let text = format!("dataDir=/z\nclientPort=1\n{text}");
            let settings = controller_settings(given(&text), |_| None).unwrap();
            let resolved = BrokerConfig::resolve(settings, false).unwrap();
            assert_eq!(resolved.notices, []);
            resolved.config
        };
        let bounds = |text: &str| {
            let config = node(text);
            (
                config.ottla_zookeeper_min_session_timeout_ms,
                config.ottla_zookeeper_max_session_timeout_ms,
            )
        };
        assert_eq!(bounds(""), (6_000, 60_000));
        assert_eq!(bounds("tickTime=2000"), (4_000, 40_000));
        assert_eq!(
            bounds("tickTime=2000\nmaxSessionTimeout=90000\nminSessionTimeout=-1"),
            (4_000, 90_000)
        );

        let words = |text: &str| node(text).ottla_zookeeper_4lw_commands_whitelist.join(" ");
        assert_eq!(
            words("4lw.commands.whitelist=mntr,conf,ruok"),
            "srvr mntr conf ruok"
        );
        assert_eq!(words("4lw.commands.whitelist=*"), "*");
    }

    #[test]
    fn a_file_that_asks_for_protection_starts_nothing_without_it() {
        for line in [
            "sessionRequireClientSASLAuth=true",
            "enforceQuota=true",
            "requireClientAuthScheme=sasl",
            "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
            "ssl.keyStore.location=/k",
            "sslQuorum=true",
            "enforce.auth.enabled=true",
            "quorum.auth.enableSasl=true",
        ] {
            let text = format!("dataDir=/z\nclientPort=1\n{line}");
            let refused = controller_settings(given(&text), |_| None).unwrap_err();
            assert!(
                refused.starts_with(&format!("f:3: {line} asks for")),
                "{refused}"
            );
        }
        let harmless = "dataDir=/z\nclientPort=1\nsslQuorum=False\nenforceQuota=false\nsessionRequireClientSASLAuth=false";
        assert!(controller_settings(given(harmless), |_| None).is_ok());
    }

    #[test]
    fn a_connect_string_without_an_address_is_refused_at_its_line() {
        let check = |value: &str| check_connect(&given(&format!("zookeeper.connect={value}")));
        for good in [
            "zk",
            "zk_1.local:2181 ",
            "a:1, b:2/kafka/",
            "[::1]:2181",
            "a:x,b:2",
        ] {
            assert_eq!(check(good), Ok(()));
        }

        for bad in [
            "",
            "/kafka",
            "zk:21x81",
            "http://zk:2181",
            "\"zk:2181\"",
            "zk:2181 # main",
            "a:1;b:2",
        ] {
            assert!(
                check(bad)
                    .unwrap_err()
                    .starts_with(&format!("f:1: zookeeper.connect={bad}: "))
            );
        }
    }

    #[test]
    fn a_secure_port_without_its_key_store_is_refused_at_its_line() {
        let refusal = |lines: &str| {
            controller_settings(
                given(&format!("dataDir=/z\nsecureClientPort=1\n{lines}")),
                |_| None,
            )
            .err()
        };
        assert!(
            refusal("")
                .unwrap()
                .starts_with("f:2: secureClientPort needs ssl.keyStore.location")
        );

        assert_eq!(refusal("ssl.keyStore.location=/k"), None);
        assert_eq!(
            refusal("ssl.keyStore.location=/k\nssl.clientAuth=none"),
            None
        );
    }

    #[test]
    fn a_chroot_and_a_missing_number_are_told() {
        let of = |text: &str| Connection::of(&given(text));
        let connection = of("zookeeper.connect=a:2181,b/kafka/one/\nbroker.id=-1").unwrap();
        assert_eq!(
            connection.servers,
            [("a".to_owned(), 2181), ("b".to_owned(), 2181)]
        );
        assert_eq!(
            (connection.chroot.as_str(), connection.is_numbered),
            ("/kafka/one", false)
        );

        let plain = of("zookeeper.connect=a\nbroker.id=0").unwrap();
        assert_eq!((plain.chroot.as_str(), plain.is_numbered), ("/", true));
        assert_eq!(of("zookeeper.connect=a\nprocess.roles=broker"), None);
    }

    #[test]
    fn servers_of_an_ensemble_vote() {
        let servers =
            "dataDir=/z/\nclientPort=2181\nserver.1=a:2888:3888\nserver.2=b:2889:3889:participant";
        let settings = |text: &str, my_id: &str| {
            controller_settings(given(text), |path| {
                (path == "/z/myid").then(|| my_id.to_owned())
            })
        };
        let config = BrokerConfig::resolve(settings(servers, "1\n").unwrap(), false)
            .unwrap()
            .config;
        assert_eq!(
            (
                config.node_id,
                config.listeners[0].port,
                config.listeners[1].port
            ),
            (1_000_000_001, 2888, 2181)
        );

        let voters = config.settings.text("controller.quorum.voters").unwrap();
        assert_eq!(voters, "1000000001@a:2888,1000000002@b:2889");
        assert!(config.serves_zookeeper() && cluster_id(voters).len() == 22);
        let official =
            "dataDir=/z/\nserver.1=a:2888:3888;2181\nserver.2=b:2888:3888;127.0.0.1:2182";
        let port = |my_id| {
            let settings = settings(official, my_id).unwrap();
            let config = BrokerConfig::resolve(settings, false).unwrap().config;
            format!("{}:{}", config.listeners[1].host, config.listeners[1].port)
        };
        assert_eq!(
            (port("1"), port("2")),
            (":2181".to_owned(), "127.0.0.1:2182".to_owned())
        );

        let missing = settings(servers, "3").unwrap_err();
        assert!(missing.starts_with("/z/myid is to hold"), "{missing}");
        for wrong in [
            "server.1=0.0.0.0:2888:3888",
            "server.x=a:1:2",
            "server.1=a",
            "server.1=a:1:2:observer",
        ] {
            let refused = settings(&format!("dataDir=/z\nclientPort=1\n{wrong}"), "1").unwrap_err();
            assert!(
                refused.starts_with(&format!("f:3: {wrong}: the same line")),
                "{refused}"
            );
        }
    }
}

//! Consistency rules between a broker's settings.

use super::SecurityProtocol;
use super::broker::{BrokerConfig, RACK_AWARE_REPLICA_SELECTOR};
use super::error::ConfigError;
use super::listener::Listener;
use super::settings::Settings;
use super::value::Value;

/// Checks that the broker's settings are consistent with each other. The error describes the first
/// violated rule, and names the key to change.
pub(super) fn check(
    config: &BrokerConfig,
    settings: &Settings,
) -> Result<(), (&'static str, ConfigError)> {
    check_roles(config, settings)?;
    check_listeners(config)?;
    check_advertised(config)?;
    config.check_groups()?;
    config.check_remote_storage()?;
    let key = "cordoned.log.dirs";
    config
        .check_cordoned(settings.fixed.get(key).map_or("", |setting| &setting.value))
        .map_err(|error| (key, error))?;
    check_numbers(config, settings)
}

type RuleViolation = (&'static str, ConfigError);

/// Returns a rule violation that blames `key`.
fn violation(key: &'static str, sentence: impl Into<String>) -> Result<(), RuleViolation> {
    Err((key, ConfigError::Rule(sentence.into())))
}

/// Checks that `broker.id` agrees with `node.id`, and that a controller is among the static voters,
/// if there are any.
fn check_roles(config: &BrokerConfig, settings: &Settings) -> Result<(), RuleViolation> {
    const VOTERS: &str = "controller.quorum.voters";
    if let Value::Number(old) = settings.effective("broker.id")
        && old != -1
        && old != i64::from(config.node_id)
    {
        let both = format!(
            "broker.id={old} and node.id={} are two names of one thing",
            config.node_id
        );
        return violation("broker.id", both);
    }

    let Value::List(voters) = settings.effective(VOTERS) else {
        return Ok(());
    };
    let is_this_node = |voter: &String| {
        voter
            .split_once('@')
            .and_then(|(id, _)| id.trim().parse().ok())
            == Some(config.node_id)
    };

    if config.process_roles.controller && !voters.is_empty() && !voters.iter().any(is_this_node) {
        return violation(
            VOTERS,
            format!(
                "{VOTERS} does not name this node, whose node.id is {}",
                config.node_id
            ),
        );
    }
    Ok(())
}

/// Checks that a broker has a listener for clients, and that a controller-only node has only
/// controller listeners. The WebAssembly build for browsers lacks TLS and SASL, so there all
/// listeners must be `PLAINTEXT`.
fn check_listeners(config: &BrokerConfig) -> Result<(), RuleViolation> {
    let plaintext = |l: &Listener| l.security_protocol == SecurityProtocol::Plaintext;
    // Only the native server provides TLS and SASL's users.
    if cfg!(target_arch = "wasm32")
        && let Some(secure) = config.listeners.iter().find(|l| !plaintext(l))
    {
        let name = &secure.name;
        let protocol = secure.security_protocol.name();
        return violation(
            "listeners",
            format!("listener {name} asks for {protocol}: in a browser, use PLAINTEXT"),
        );
    }

    let of_controller = |l: &Listener| config.controller_listener_names.contains(&l.name);
    if !config.process_roles.broker {
        return if config.listeners.iter().all(of_controller) {
            Ok(())
        } else {
            violation(
                "listeners",
                "listeners of a controller must all be in controller.listener.names",
            )
        };
    }

    if config.listeners.iter().all(of_controller) {
        return violation(
            "listeners",
            "listeners leaves none for clients: all are controller.listener.names",
        );
    }
    Ok(())
}

/// Checks the settings that direct clients and brokers to a broker: `advertised.listeners`,
/// `inter.broker.listener.name` and `replica.selector.class`.
fn check_advertised(config: &BrokerConfig) -> Result<(), RuleViolation> {
    const KEY: &str = "advertised.listeners";
    for advertised in config
        .advertised_listeners
        .iter()
        .chain(&config.advertised_controller_listeners)
    {
        let name = &advertised.name;
        if !config.listeners.iter().any(|l| l.name == *name) {
            return violation(KEY, format!("{KEY} has {name}, which is not in listeners"));
        }

        // Only explicit values are checked: the default copies a wildcard host from `listeners`.
        let written = !config.listeners.contains(advertised);
        if written && matches!(advertised.host.as_str(), "0.0.0.0" | "::") {
            return violation(
                KEY,
                format!("{KEY} has {}, which no client can reach", advertised.host),
            );
        }
    }

    let selector = config
        .replica_selector_class
        .as_deref()
        .filter(|class| !class.is_empty());
    if selector.is_some() && !config.selects_replicas() {
        let key = "replica.selector.class";
        return violation(
            key,
            format!("{key} can be {RACK_AWARE_REPLICA_SELECTOR} only"),
        );
    }

    let inter_broker = &config.inter_broker_listener_name;
    if config.process_roles.broker
        && !config
            .advertised_listeners
            .iter()
            .any(|l| l.name == *inter_broker)
    {
        return violation(
            "inter.broker.listener.name",
            format!("inter.broker.listener.name is {inter_broker}, which is not in {KEY}"),
        );
    }
    Ok(())
}

/// Checks numeric broker settings for errors that a range check cannot catch, such as a minimum
/// session timeout above the maximum.
fn check_numbers(config: &BrokerConfig, settings: &Settings) -> Result<(), RuleViolation> {
    for key in [
        "log.retention.ms",
        "log.retention.minutes",
        "log.retention.hours",
    ] {
        if settings.effective(key) == Value::Number(0) {
            return violation(key, format!("{key} must be -1, for ever, or at least 1"));
        }
    }

    if config.group_min_session_timeout_ms > config.group_max_session_timeout_ms {
        let key = "group.min.session.timeout.ms";
        return violation(
            key,
            format!("{key} is greater than group.max.session.timeout.ms"),
        );
    }

    if config.queued_max_request_bytes > 0
        && config.queued_max_request_bytes < i64::from(config.socket_request_max_bytes)
    {
        let key = "queued.max.request.bytes";
        return violation(
            key,
            format!("{key} must be at least socket.request.max.bytes, or -1 for no bound"),
        );
    }

    if config.max_connections_per_ip == 0 && config.max_connections_per_ip_overrides.is_empty() {
        let key = "max.connections.per.ip";
        return violation(
            key,
            format!("{key}=0 needs max.connections.per.ip.overrides, or nobody can connect"),
        );
    }

    if i64::from(config.broker_heartbeat_interval_ms) * 2
        > i64::from(config.broker_session_timeout_ms)
    {
        let key = "broker.heartbeat.interval.ms";
        return violation(
            key,
            format!("{key} must be at most half of broker.session.timeout.ms"),
        );
    }

    if i64::from(config.replica_fetch_wait_max_ms) > config.replica_lag_time_max_ms {
        let key = "replica.fetch.wait.max.ms";
        return violation(
            key,
            format!("{key} must not be greater than replica.lag.time.max.ms"),
        );
    }

    let low = "log.cleaner.min.compaction.lag.ms";
    let high = "log.cleaner.max.compaction.lag.ms";
    if let (Value::Number(min), Value::Number(max)) =
        (settings.effective(low), settings.effective(high))
        && min > max
    {
        return violation(low, format!("{low} ({min}) is greater than {high} ({max})"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::{complaints, file_settings};
    use super::*;

    fn start(properties: &str) -> String {
        let settings = file_settings("server.properties", properties).unwrap();
        match BrokerConfig::resolve(settings, false) {
            Ok(_) => "started".into(),
            Err(errors) => complaints(&errors),
        }
    }

    /// The settings of the file that Apache Kafka comes with.
    #[test]
    fn kafkas_own_properties_start() {
        let properties = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.bootstrap.servers=localhost:9093\n\
            listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ninter.broker.listener.name=PLAINTEXT\n\
            advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
            controller.listener.names=CONTROLLER\nlistener.security.protocol.map=CONTROLLER:PLAINTEXT,\
            PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL\nnum.network.threads=3\n\
            num.io.threads=8\nsocket.send.buffer.bytes=102400\nsocket.receive.buffer.bytes=102400\n\
            socket.request.max.bytes=104857600\nlog.dirs=/tmp/kraft-combined-logs\nnum.partitions=1\n\
            num.recovery.threads.per.data.dir=2\noffsets.topic.replication.factor=1\n\
            share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n\
            transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\nlog.retention.hours=168\n\
            log.segment.bytes=1073741824\nlog.retention.check.interval.ms=300000\n";
        assert_eq!(start(properties), "started");
    }

    #[test]
    fn a_quoted_number_is_refused_with_the_way_out() {
        for line in ["num.partitions=\"3\"", "num.partitions = '3' "] {
            let said = start(line);
            assert!(
                said.starts_with("server.properties:1: ") && said.ends_with("without quotes)"),
                "{said}"
            );
        }
    }

    #[test]
    fn what_no_listener_uses_is_spoken_of_and_starts() {
        for (properties, said) in [
            (
                "ssl.endpoint.identification.algorithm=",
                "no listener uses it",
            ),
            ("ssl.protocol=TLS", "ssl.enabled.protocols"),
            (
                "ssl.keystore.location=/k\nssl.keystore.password=p",
                "no listener uses it",
            ),
            ("sasl.enabled.mechanisms=PLAIN", "no listener uses it"),
            ("quota.producer.default=1", "a key of before Kafka 4.0"),
            ("zookeeper.set.acl=false", "a key of before Kafka 4.0"),
            (
                "log.message.timestamp.difference.max.ms=5",
                "log.message.timestamp.before.max.ms",
            ),
            ("brokr.rack=a", "is broker.rack meant?"),
            (
                "log.dirs=/data   # big disk",
                "a comment needs a line of its own",
            ),
            (
                "log.dirs=\"/data\"",
                "the quotes are part of the value of log.dirs",
            ),
            (
                "process.roles=broker,controller",
                "f:1: this controller has no port",
            ),
        ] {
            let settings = file_settings("f", properties).unwrap();
            let resolved = BrokerConfig::resolve(settings, false).unwrap();
            let notices: Vec<String> = resolved.notices.iter().map(ToString::to_string).collect();
            assert!(
                notices.len() == properties.lines().count() && notices[0].contains(said),
                "{notices:?}"
            );
            assert!(!notices.concat().contains("=p"), "{notices:?}");
        }
    }

    #[test]
    fn scram_between_several_controllers_is_warned_of() {
        let warnings = |voters: &str, mechanism: &str| {
            let properties = format!(
                "sasl.mechanism.controller.protocol={mechanism}\ncontroller.quorum.voters={voters}\n\
                 listeners=PLAINTEXT://:1,CONTROLLER://:2\n\
                 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"
            );
            let resolved =
                BrokerConfig::resolve(file_settings("f", &properties).unwrap(), false).unwrap();
            resolved
                .notices
                .iter()
                .map(ToString::to_string)
                .collect::<String>()
        };
        assert!(
            warnings("1@a:2,2@b:2", "SCRAM-SHA-512")
                .starts_with("f:1: several controllers cannot elect")
        );
        assert_eq!(
            warnings("1@a:2", "SCRAM-SHA-512") + &warnings("1@a:2,2@b:2", "PLAIN"),
            ""
        );
    }

    #[test]
    fn settings_in_conflict_leave_the_logins_of_run_time() {
        let layer = |pairs: &[(&str, &str)]| {
            pairs
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect()
        };
        let client_auth = "listener.name.a.ssl.client.auth";
        let lag_max = "log.cleaner.max.compaction.lag.ms";
        let cluster = layer(&[("log.cleaner.min.compaction.lag.ms", "9")]);
        let config = BrokerConfig::default()
            .with_dynamic(cluster, layer(&[(lag_max, "1"), (client_auth, "required")]));
        assert_eq!(
            [lag_max, client_auth].map(|key| config.settings.text(key)),
            [None, Some("required")]
        );
    }

    #[test]
    fn a_value_that_is_not_text_is_named_and_a_comment_is_not() {
        let korean = |prefix: &[u8]| {
            let file = [b"# \xc7\xd1\xb1\xdb\n", prefix, b"=\xc7\xd1"].concat();
            start(&ottla_text::encoding::decode(&file))
        };
        assert!(
            korean(b"broker.rack")
                .starts_with("server.properties:2: the value of broker.rack is not UTF-8")
        );
        assert_eq!(korean(b"what.is.this"), "started");
    }

    #[test]
    fn each_rule_names_file_and_line() {
        for (properties, expected) in [
            (
                "node.id=x",
                "server.properties:1: Invalid value x for configuration node.id",
            ),
            (
                "node.id=2\nbroker.id=3",
                "server.properties:2: broker.id=3 and node.id=2",
            ),
            (
                "controller.quorum.voters=2@a:1",
                "server.properties:1: controller.quorum.voters does not name",
            ),
            (
                "\n\nlisteners=CONTROLLER://:1",
                "server.properties:3: listeners leaves none",
            ),
            (
                "advertised.listeners=X://h:1",
                "server.properties:1: Invalid value X://h:1",
            ),
            (
                "advertised.listeners=SSL://h:1",
                "server.properties:1: advertised.listeners has SSL",
            ),
            (
                "advertised.listeners=PLAINTEXT://0.0.0.0:1",
                "server.properties:1: advertised.listeners has 0.0.0.0",
            ),
            (
                "inter.broker.listener.name=X",
                "server.properties:1: inter.broker.listener.name is X",
            ),
            (
                "log.retention.minutes=0",
                "server.properties:1: log.retention.minutes must be -1",
            ),
            (
                "group.min.session.timeout.ms=9999999",
                "server.properties:1: group.min.session.timeout.ms is greater",
            ),
            (
                "queued.max.request.bytes=5",
                "server.properties:1: queued.max.request.bytes must be at least",
            ),
            (
                "max.connections.per.ip=0",
                "server.properties:1: max.connections.per.ip=0 needs",
            ),
            (
                "group.consumer.assignors=com.acme.Mine",
                "server.properties:1: group.consumer.assignors names",
            ),
            (
                "group.share.assignors=range",
                "server.properties:1: group.share.assignors names range",
            ),
            (
                "group.streams.heartbeat.interval.ms=50000",
                "server.properties:1: group.streams.heartbeat.interval.ms must be less",
            ),
            (
                "\ngroup.consumer.session.timeout.ms=5000",
                "server.properties:2: group.consumer.heartbeat.interval.ms must be less",
            ),
            (
                "authorizer.class.name=a.B",
                "server.properties:1: authorizer.class.name=a.B asks for",
            ),
            (
                "zookeeper.set.acl=true",
                "server.properties:1: zookeeper.set.acl=true asks for",
            ),
        ] {
            let said = start(properties);
            assert!(said.starts_with(expected), "{properties:?}: {said}");
        }
    }
}

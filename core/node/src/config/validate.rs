//! Validates the settings of a topic, a group, a metrics subscription or a running broker.

use ottla_base::tree::{BTreeMap, IntoTree as _};

use super::broker::BrokerConfig;
use super::client_metrics::Matching;
use super::describe::group_default;
use super::error::ConfigError;
use super::fields::FromValue as _;
use super::key::{Scope, Status, UpdateMode};
use super::table;
use super::topic::TopicConfig;
use super::value::Value;

/// Settings of one resource: name and value.
type Configs = BTreeMap<String, String>;

/// Checks that `name` is a known topic setting and `value` is valid for it. Conflicts with other
/// settings are not checked.
pub fn validate_topic_config(name: &str, value: &str) -> Result<(), ConfigError> {
    let key = table::key(Scope::Topic, name).ok_or_else(|| ConfigError::UnknownKey {
        scope: Scope::Topic,
        name: name.to_owned(),
    })?;
    key.parse(value).map(drop)
}

/// Validates all settings that a topic would have in place of `existing`: names first, then values,
/// then their consistency with each other and with the broker's.
pub(crate) fn validate_topic_configs(
    broker: &BrokerConfig,
    existing: &Configs,
    configs: &Configs,
) -> Result<(), ConfigError> {
    check_all(Scope::Topic, configs)?;
    let topic = TopicConfig::new(broker, pairs(configs));
    let rule = |sentence: &str| Err(ConfigError::Rule(sentence.to_owned()));
    if topic.min_compaction_lag_ms > topic.max_compaction_lag_ms {
        return Err(ConfigError::Rule(format!(
            "conflict topic config setting min.compaction.lag.ms ({}) > max.compaction.lag.ms ({})",
            topic.min_compaction_lag_ms, topic.max_compaction_lag_ms
        )));
    }

    if topic.remote_storage_enable {
        return topic.check_remote_storage(broker);
    }

    let was_remote = existing
        .get("remote.storage.enable")
        .is_some_and(|text| text.trim().eq_ignore_ascii_case("true"));
    if was_remote && !topic.remote_log_delete_on_disable {
        return rule(
            "It is invalid to disable remote storage without deleting remote data. To keep the data, set \
             `remote.storage.enable=true,remote.log.copy.disable=true`. To delete it, set \
             `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
        );
    }
    Ok(())
}

/// Validates a group's complete set of dynamic settings, including the minimum and maximum values
/// that `broker` allows.
pub(crate) fn validate_group_configs(
    broker: &BrokerConfig,
    configs: &Configs,
) -> Result<(), ConfigError> {
    check_all(Scope::Group, configs)?;
    let rule = |sentence: String| Err(ConfigError::Rule(sentence));
    let text = |name| configs.get(name).map(|text: &String| text.trim());
    let tags = Vec::from_iter(
        text(RACK_TAGS)
            .unwrap_or_default()
            .split(',')
            .map(str::trim),
    );
    if tags.iter().copied().into_set().len() < tags.len() {
        return rule(format!("{RACK_TAGS} must not contain duplicate tag keys."));
    }

    for name in BOUNDED_GROUP_KEYS
        .iter()
        .filter(|name| configs.contains_key(**name))
    {
        let value = numeric_group_setting(broker, configs, name);
        let (family, rest) = name.split_once('.').unwrap_or((name, ""));
        let rest = rest.trim_start_matches("num.");
        let bound = |which| {
            i64::from_value(
                broker
                    .settings
                    .effective(&format!("group.{family}.{which}.{rest}")),
            )
        };
        return rule(match (bound("min"), bound("max")) {
            (Some(min), Some(max)) if value < min || value > max => {
                format!("{name} must be in the range {min} to {max} inclusive.")
            }
            (Some(min), _) if value < min => {
                format!("{name} must be greater than or equal to {min}")
            }
            (_, Some(max)) if value > max => format!("{name} must be less than or equal to {max}"),
            _ => continue,
        });
    }

    if let Some(name) = text("streams.assignor.name").filter(|name| *name != "sticky") {
        return rule(format!(
            "streams.assignor.name '{name}' is not a registered task assignor. Registered assignors are: [sticky]."
        ));
    }

    if text("errors.deadletterqueue.topic.name").is_some_and(|name| name.starts_with("__")) {
        return rule(
            "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'".into(),
        );
    }

    for family in ["consumer", "share", "streams"] {
        let session = format!("{family}.session.timeout.ms");
        let heartbeat = format!("{family}.heartbeat.interval.ms");
        if numeric_group_setting(broker, configs, &session)
            <= numeric_group_setting(broker, configs, &heartbeat)
        {
            return Err(ConfigError::Rule(format!(
                "{session} must be greater than {heartbeat}"
            )));
        }
    }
    Ok(())
}

const RACK_TAGS: &str = "streams.rack.aware.assignment.tags";

/// The group keys that the broker's minimum and maximum bound, in the order of Kafka's checks.
const BOUNDED_GROUP_KEYS: &[&str] = &[
    "consumer.heartbeat.interval.ms",
    "consumer.session.timeout.ms",
    "consumer.assignment.interval.ms",
    "share.heartbeat.interval.ms",
    "share.session.timeout.ms",
    "share.record.lock.duration.ms",
    "share.delivery.count.limit",
    "share.partition.max.record.locks",
    "share.assignment.interval.ms",
    "streams.heartbeat.interval.ms",
    "streams.session.timeout.ms",
    "streams.num.standby.replicas",
    "streams.assignment.interval.ms",
    "streams.task.offset.interval.ms",
    "streams.num.warmup.replicas",
];

/// Returns the value of the group setting `name` in `configs`, or else the broker's default.
/// Returns 0 if `name` is not a numeric group setting.
fn numeric_group_setting(broker: &BrokerConfig, configs: &Configs, name: &str) -> i64 {
    let Some(key) = table::key(Scope::Group, name) else {
        return 0;
    };
    let set = configs.get(name).and_then(|text| key.parse(text).ok());
    match set.unwrap_or_else(|| group_default(broker, name)) {
        Value::Number(number) => number,
        _ => 0,
    }
}

/// Validates all settings that a client metrics subscription would have (KIP-714).
pub(crate) fn validate_client_metrics_configs(
    name: &str,
    configs: &Configs,
) -> Result<(), ConfigError> {
    if name.is_empty() {
        return Err(ConfigError::Rule("Subscription name can't be empty".into()));
    }

    check_all(Scope::ClientMetrics, configs)?;
    if let Some(text) = configs.get("interval.ms")
        && !text
            .trim()
            .parse::<i64>()
            .is_ok_and(|ms| (100..=3_600_000).contains(&ms))
    {
        let value = text.clone();
        return Err(ConfigError::PushIntervalOutOfRange { value });
    }

    let matching = configs.get("match").map_or("", String::as_str);
    Matching::parse(matching)
        .map(drop)
        .map_err(|part| ConfigError::Rule(format!("Illegal client matching pattern: {part}")))
}

/// Validates a complete set of dynamic broker settings: one broker's if `per_broker`, or else the
/// cluster-wide defaults. Unknown keys are accepted, as in Kafka, where they may belong to plugins.
pub(crate) fn validate_broker_configs(
    broker: &BrokerConfig,
    configs: &Configs,
    per_broker: bool,
) -> Result<(), ConfigError> {
    let known = || {
        configs
            .iter()
            .filter_map(|(name, text)| Some((table::key(Scope::Broker, name)?, text)))
    };
    let refuse = |sentence: &str, mode: UpdateMode| {
        let names: Vec<&str> = known()
            .filter(|(key, _)| key.update_mode == mode)
            .map(|(key, _)| key.name)
            .collect();
        if names.is_empty() {
            return Ok(());
        }
        Err(ConfigError::Rule(format!(
            "{sentence}: [{}]",
            names.join(", ")
        )))
    };

    refuse(
        "Cannot update these configs dynamically",
        UpdateMode::ReadOnly,
    )?;
    if let Some(name) = configs.keys().find(|name| broker.is_of_remote_plugin(name)) {
        return Err(ConfigError::Rule(format!(
            "Cannot update these configs dynamically: [{name}]"
        )));
    }

    let is_of_store = |name: &&str| {
        ["ssl.keystore.", "ssl.key.", "ssl.truststore."]
            .iter()
            .any(|prefix| name.starts_with(prefix))
    };
    let stores: Vec<&str> = known()
        .map(|(key, _)| key.name)
        .filter(is_of_store)
        .collect();
    if !stores.is_empty() {
        let sentence = "These security configs can be dynamically updated only per-listener using the listener prefix";
        return Err(ConfigError::Rule(format!(
            "{sentence}: [{}]",
            stores.join(", ")
        )));
    }

    for (key, text) in known() {
        let value = key.parse(text)?;
        if key.status == Status::NotBuilt && value != key.default_value() {
            let value = if key.is_sensitive() { "[hidden]" } else { text };
            return Err(ConfigError::NotBuilt {
                name: key.name.into(),
                value: value.into(),
            });
        }
    }

    if !per_broker {
        let sentence =
            "Cannot update these configs at default cluster level, broker id must be specified";
        refuse(sentence, UpdateMode::PerBroker)?;
    }
    broker.try_with_dynamic(configs, per_broker).map(drop)
}

/// Checks that every key in `configs` is known for the kind of resource `scope`, such as a topic,
/// and then that every value parses.
fn check_all(scope: Scope, configs: &Configs) -> Result<(), ConfigError> {
    if let Some(name) = configs
        .keys()
        .find(|name| table::key(scope, name).is_none())
    {
        return Err(ConfigError::UnknownKey {
            scope,
            name: name.clone(),
        });
    }

    for key in table::keys(scope) {
        if let Some(text) = configs.get(key.name) {
            key.parse(text)?;
        }
    }
    Ok(())
}

/// Iterates over the settings as `(name, value)` string slices.
fn pairs(configs: &Configs) -> impl Iterator<Item = (&str, &str)> {
    configs
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(pairs: &[(&str, &str)]) -> Configs {
        pairs
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect()
    }

    fn topic(pairs: &[(&str, &str)]) -> String {
        let result =
            validate_topic_configs(&BrokerConfig::default(), &Configs::new(), &configs(pairs));
        result.map_or_else(|e| e.to_string(), |()| "fine".into())
    }

    fn group(pairs: &[(&str, &str)]) -> String {
        let result = validate_group_configs(&BrokerConfig::default(), &configs(pairs));
        result.map_or_else(|e| e.to_string(), |()| "fine".into())
    }

    fn broker(pairs: &[(&str, &str)], per_broker: bool) -> String {
        let result = validate_broker_configs(&BrokerConfig::default(), &configs(pairs), per_broker);
        result.map_or_else(|e| e.to_string(), |()| "fine".into())
    }

    #[test]
    fn topics() {
        assert_eq!(
            topic(&[("retention.ms", "-1"), ("cleanup.policy", "compact")]),
            "fine"
        );
        assert_eq!(
            topic(&[("no.such", "1"), ("retention.ms", "x")]),
            "Unknown topic config name: no.such"
        );
        assert_eq!(
            topic(&[("retention.ms", "x")]),
            "Invalid value x for configuration retention.ms: Not a number of type LONG"
        );

        assert_eq!(
            topic(&[("cleanup.policy", "delete,foo")]),
            "Invalid value foo for configuration cleanup.policy: String must be one of: compact, delete"
        );
        assert_eq!(
            topic(&[
                ("min.compaction.lag.ms", "5"),
                ("max.compaction.lag.ms", "4")
            ]),
            "conflict topic config setting min.compaction.lag.ms (5) > max.compaction.lag.ms (4)"
        );
        assert!(
            topic(&[("remote.storage.enable", "true")])
                .starts_with("Tiered Storage functionality is disabled")
        );
    }

    #[test]
    fn groups() {
        assert_eq!(group(&[("consumer.session.timeout.ms", "50000")]), "fine");
        assert_eq!(
            group(&[("no.such", "1")]),
            "Unknown group config name: no.such"
        );
        assert_eq!(
            group(&[("consumer.session.timeout.ms", "1000")]),
            "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive."
        );
        assert_eq!(
            group(&[("streams.num.standby.replicas", "3")]),
            "streams.num.standby.replicas must be less than or equal to 2"
        );

        assert_eq!(
            group(&[("share.auto.offset.reset", "none")]),
            "Invalid value none for configuration share.auto.offset.reset: Invalid value `none` for configuration \
             share.auto.offset.reset. The value must be either 'earliest', 'latest' or of the format \
             'by_duration:<PnDTnHnMn.nS>'."
        );
    }

    #[test]
    fn running_brokers() {
        assert_eq!(
            broker(&[("log.retention.ms", "5"), ("plugin.key", "x")], false),
            "fine"
        );
        assert_eq!(
            broker(&[("num.partitions", "5"), ("log.dirs", "/x")], true),
            "Cannot update these configs dynamically: [log.dirs, num.partitions]"
        );
        assert!(
            broker(&[("listeners", "PLAINTEXT://:1")], false)
                .starts_with("Cannot update these configs at default")
        );
        assert!(broker(&[("ssl.keystore.location", "/k")], true).contains("only per-listener"));
        assert!(broker(&[("message.max.bytes", "-1")], true).contains("at least 0"));
    }

    #[test]
    fn client_metrics() {
        assert!(validate_client_metrics_configs("m", &configs(&[("interval.ms", "100")])).is_ok());
        assert!(validate_client_metrics_configs("m", &configs(&[("interval.ms", "99")])).is_err());
        assert!(validate_client_metrics_configs("", &configs(&[])).is_err());
        let unknown = validate_client_metrics_configs("m", &configs(&[("x", "1")])).unwrap_err();
        assert_eq!(
            unknown.to_string(),
            "Unknown client metrics configuration: x"
        );
    }
}

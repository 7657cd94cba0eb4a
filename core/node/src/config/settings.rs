//! Settings as they were given: by a file, by the command line, and later by the cluster, each over
//! the one before.

use std::fmt;

use ottla_base::small_map::SmallMap;
use ottla_base::tree::BTreeMap;

use super::authorizer;
use super::error::ConfigError;
use super::key::{ConfigKey, Scope, Status, UpdateMode};
use super::synonym::broker_synonyms;
use super::value::Value;
use ottla_text::encoding;

use super::{retired, table};

/// The place where a broker setting was given: a file's line, `--override`, an environment variable
/// or the single-node defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The defaults of a single node that was started without a file.
    SingleNode,
    File {
        name: String,
        /// The line number, from 1.
        line: u32,
    },
    /// `--override key=value`.
    Override,
    /// An environment variable, by its name.
    Variable(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::SingleNode => f.write_str("built-in"),
            Origin::File { name, line } => write!(f, "{name}:{line}"),
            Origin::Override => f.write_str("--override"),
            Origin::Variable(name) => f.write_str(name),
        }
    }
}

/// The unparsed value of one configuration key, and where it was set.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    pub value: String,
    pub origin: Origin,
}

/// The value may be a secret.
impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setting")
            .field("origin", &self.origin)
            .finish_non_exhaustive()
    }
}

/// All settings of a broker. An absent key has its default.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Settings {
    /// From the file and the command line.
    pub fixed: SmallMap<String, Setting>,
    /// Set for all brokers at run time (DYNAMIC_DEFAULT_BROKER_CONFIG).
    pub cluster: BTreeMap<String, String>,
    /// Set for this broker at run time (DYNAMIC_BROKER_CONFIG).
    pub broker: BTreeMap<String, String>,
}

impl Settings {
    /// Returns the unparsed value of `name`: its per-broker dynamic setting, or else the
    /// cluster-wide one, or else the static one.
    pub fn text(&self, name: &str) -> Option<&str> {
        let dynamic = self
            .broker
            .get(name)
            .or_else(|| self.cluster.get(name))
            .map(String::as_str);
        dynamic.or_else(|| self.fixed.get(name).map(|s| s.value.as_str()))
    }

    /// Tells whether the user left the key `name` unset in both the configuration file and the
    /// command line. A key filled in by Ottla's single-node defaults still counts as unset.
    pub fn is_default(&self, name: &str) -> bool {
        self.fixed
            .get(name)
            .is_none_or(|setting| setting.origin == Origin::SingleNode)
    }

    /// Returns a broker setting's effective value: the first valid one of per-broker, cluster-wide,
    /// static and default. A dynamic setting also hides its synonyms at later levels. For example,
    /// `log.retention.ms` set at run time hides the file's `log.retention.hours`.
    pub fn effective(&self, name: &str) -> Value {
        let Some(key) = table::key(Scope::Broker, name) else {
            return Value::Null;
        };
        for layer in [&self.broker, &self.cluster] {
            if let Some(value) = layer.get(name).and_then(|text| key.parse(text).ok()) {
                return value;
            }
            if layer
                .keys()
                .any(|other| broker_synonyms(other).contains(&name))
            {
                return key.default_value();
            }
        }
        self.static_value(key)
    }

    /// Returns the value that the broker currently uses for the setting `name`. A read-only setting
    /// keeps its startup value, even if a synonym (another key for the same setting) is changed
    /// dynamically.
    pub(super) fn in_force(&self, name: &str) -> Value {
        match table::key(Scope::Broker, name) {
            Some(key) if key.update_mode == UpdateMode::ReadOnly => self.static_value(key),
            _ => self.effective(name),
        }
    }

    /// Returns the key's static value or its default, ignoring dynamic settings.
    fn static_value(&self, key: &ConfigKey) -> Value {
        let fixed = self
            .fixed
            .get(key.name)
            .and_then(|setting| key.parse(&setting.value).ok());
        fixed.unwrap_or_else(|| key.default_value())
    }

    /// Iterates over the dynamic broker configuration: first the cluster-wide defaults, then this
    /// broker's overrides. Keys that cannot be changed at run time are skipped.
    pub(crate) fn dynamic_settings(&self) -> impl Iterator<Item = (&String, &String)> {
        let all = self.cluster.iter().chain(&self.broker);
        all.filter(|(name, _)| {
            find(name).is_some_and(|(key, _)| key.update_mode != UpdateMode::ReadOnly)
        })
    }

    /// Validates every static setting against its key's declaration. Returns the errors that
    /// prevent the start, and the warnings.
    pub(super) fn check(&self) -> (Vec<StartError>, Vec<Notice>) {
        let mut errors = Vec::new();
        let mut notices = Vec::new();
        for (name, setting) in self
            .fixed
            .iter()
            .filter(|(name, _)| !authorizer::KEYS.contains(&name.as_str()))
        {
            let found = find(name);
            if let (None, Some(retired)) = (found, retired::find(name)) {
                let name = name.clone();
                let origin = setting.origin.clone();
                if retired.protects && setting.value.trim().eq_ignore_ascii_case("true") {
                    let error = ConfigError::NotBuilt {
                        name,
                        value: "true".into(),
                    };
                    let allowed = "only false, for now".to_owned();
                    errors.push(StartError {
                        origin: Some(origin),
                        error,
                        allowed,
                    });
                } else {
                    notices.push(Notice::Retired {
                        name,
                        origin,
                        advice: retired.advice,
                    });
                }
                continue;
            }

            let Some((key, of_listener)) = found else {
                let meant = table::nearest(Scope::Broker, name);
                notices.push(Notice::UnknownKey {
                    name: name.clone(),
                    origin: setting.origin.clone(),
                    meant,
                });
                continue;
            };

            if encoding::is_garbled(&setting.value) {
                let sentence = format!("the value of {name} is not UTF-8: save the file as UTF-8");
                let error = ConfigError::Rule(sentence);
                errors.push(StartError {
                    origin: Some(setting.origin.clone()),
                    error,
                    allowed: String::new(),
                });
                continue;
            }

            let is_quoted = is_quoted(&setting.value) && !key.is_sensitive();
            if let Err(error) = check_one(key, name, &setting.value) {
                let allowed = key.allowed() + if is_quoted { ", without quotes" } else { "" };
                errors.push(StartError {
                    origin: Some(setting.origin.clone()),
                    error,
                    allowed,
                });
                continue;
            }

            if is_quoted {
                notices.push(Notice::Quoted {
                    name: name.clone(),
                    origin: setting.origin.clone(),
                });
            }

            if setting.value.contains(" #") && !key.is_sensitive() {
                let name = name.clone();
                let origin = setting.origin.clone();
                notices.push(Notice::NoComment { name, origin });
            }

            let Some(reason) = why_ignored(key, of_listener) else {
                continue;
            };
            if setting.origin != Origin::SingleNode
                && (of_listener || !is_default(key, &setting.value))
            {
                notices.push(Notice::WithoutEffect {
                    name: name.clone(),
                    origin: setting.origin.clone(),
                    reason,
                });
            }
        }
        (errors, notices)
    }

    /// Returns a warning if `process.roles` is set to include `controller` but the node has no
    /// controller listener. Kafka would refuse to start.
    pub(super) fn controller_listener_warning(
        &self,
        config: &super::BrokerConfig,
    ) -> Option<Notice> {
        let origin = self.fixed.get("process.roles")?.origin.clone();
        let has_port = config
            .listeners
            .iter()
            .any(|listener| config.is_controller_listener(&listener.name));
        let is_alone = config.process_roles.controller && !has_port && origin != Origin::SingleNode;
        is_alone.then_some(Notice::Alone { origin })
    }

    /// Returns a warning if several controllers authenticate to each other with SCRAM. They could
    /// not elect a leader, since SCRAM's users are in the log that they have yet to agree on.
    pub(super) fn controller_scram_warning(&self, config: &super::BrokerConfig) -> Option<Notice> {
        let listener = config.controller_listener_names.first()?;
        let of_listener = |key: &str| {
            let own = format!("listener.name.{}.{key}", listener.to_ascii_lowercase());
            self.fixed.get(&own).or_else(|| self.fixed.get(key))
        };
        let mechanism = of_listener("sasl.mechanism.controller.protocol")
            .or_else(|| of_listener("sasl.enabled.mechanisms"))?;
        let names_several =
            |key: &str| matches!(self.effective(key), Value::List(nodes) if nodes.len() > 1);
        let is_stuck = config.process_roles.controller
            && config.security_protocol(listener).has_sasl()
            && mechanism
                .value
                .trim_start()
                .to_ascii_uppercase()
                .starts_with("SCRAM")
            && (names_several("controller.quorum.voters")
                || names_several("controller.quorum.bootstrap.servers"));
        is_stuck.then(|| Notice::ScramBetweenControllers {
            origin: mechanism.origin.clone(),
        })
    }

    /// Warns of security settings that give no protection, since nothing uses them.
    pub(super) fn unused_security_warnings(&self, config: &super::BrokerConfig) -> Vec<Notice> {
        let listeners = config.listeners.iter().map(|listener| &listener.name);
        let mut listeners = listeners.chain(&config.controller_listener_names);
        let is_plain = listeners
            .all(|name| config.security_protocol(name) == super::SecurityProtocol::Plaintext)
            && config.ottla_https_listeners.is_empty()
            && config.ottla_zookeeper_secure_listeners.is_empty();
        let notice = |(name, setting): (&String, &Setting)| {
            let reason = match find(name) {
                None if authorizer::KEYS.contains(&name.as_str())
                    && config.authorizer.is_none() =>
                {
                    "authorizer.class.name is not set"
                }
                Some((key, _))
                    if matches!(key.status, Status::Ignored(_))
                        || is_default(key, &setting.value) =>
                {
                    return None;
                }
                Some((key, _)) if is_plain && is_tls_or_sasl_key(key) => "no listener uses it",
                _ => return None,
            };
            Some(Notice::WithoutEffect {
                name: name.clone(),
                origin: setting.origin.clone(),
                reason,
            })
        };
        self.fixed.iter().filter_map(notice).collect()
    }
}

/// Returns the reason why setting `key` has no effect, or `None` if no warning is due.
/// `of_listener` means that it was set with a listener's prefix.
fn why_ignored(key: &ConfigKey, of_listener: bool) -> Option<&'static str> {
    let is_per_listener = is_tls_or_sasl_key(key)
        || matches!(key.name, "max.connections" | "max.connection.creation.rate");
    match key.status {
        // The store is read in its own format, which is all that the key asks for.
        Status::Ignored(table::STORE_FORMAT) => None,
        Status::Ignored(reason) => Some(reason),
        _ => (of_listener && !is_per_listener)
            .then_some("it is honoured for all listeners, not for one"),
    }
}

/// Returns the reason why a broker key has no effect when it is set at run time: for one broker
/// (`per_broker`), or for all.
pub(crate) fn why_dynamic_key_is_ignored(name: &str, per_broker: bool) -> Option<&'static str> {
    let Some((key, of_listener)) = find(name) else {
        return Some("there is no such key");
    };
    why_ignored(key, of_listener).or(match key.name {
        _ if key.update_mode == UpdateMode::ReadOnly || key.name == "config.providers" => {
            Some("it is read only from the node's file, at startup")
        }
        "confluent.balancer.enable" | "confluent.balancer.heal.broker.failure.threshold.ms"
            if per_broker =>
        {
            Some("the balancer reads the value for all brokers, so use --broker-defaults")
        }
        _ => None,
    })
}

/// Looks up a broker key, also in the form `listener.name.{listener}.{key}`. The flag tells whether
/// the name had that prefix.
pub(super) fn find(name: &str) -> Option<(&'static ConfigKey, bool)> {
    if let Some(key) = table::key(Scope::Broker, name) {
        return Some((key, false));
    }
    let (_, mut rest) = name.strip_prefix("listener.name.")?.split_once('.')?;
    // SASL keys carry the mechanism too: `listener.name.x.scram-sha-256.sasl.jaas.config`.
    loop {
        if let Some(key) = table::key(Scope::Broker, rest) {
            return Some((key, true));
        }
        rest = rest.split_once('.')?.1;
    }
}

/// Checks that a setting's value parses and does not ask for an unimplemented feature.
fn check_one(key: &ConfigKey, name: &str, text: &str) -> Result<(), ConfigError> {
    key.parse(text).map_err(|e| {
        if key.is_sensitive() {
            ConfigError::invalid(name, "[hidden]", "it is malformed")
        } else {
            e
        }
    })?;

    if key.status == Status::NotBuilt && !is_default(key, text) && !is_tls_or_sasl_key(key) {
        let value = if key.is_sensitive() { "[hidden]" } else { text };
        return Err(ConfigError::NotBuilt {
            name: name.into(),
            value: value.into(),
        });
    }
    Ok(())
}

/// Tells whether `name` is a TLS or SASL configuration key, with or without a `listener.name.NAME.`
/// prefix.
pub(crate) fn is_security_key(name: &str) -> bool {
    // A listener may be called SSL.
    let key = find(name).map_or(name, |(key, _)| key.name);
    ["ssl.", "sasl.", "reauth."]
        .iter()
        .any(|part| key.contains(part))
}

/// Tells whether a setting configures TLS or SASL, and so has no effect on plaintext listeners.
pub(super) fn is_tls_or_sasl_key(key: &ConfigKey) -> bool {
    key.name.starts_with("ssl.")
        || key.name.starts_with("sasl.")
        || key.name == "connections.max.reauth.ms"
}

/// Tells whether `text` parses to the key's default value. An empty string counts as equal to a
/// null default.
fn is_default(key: &ConfigKey, text: &str) -> bool {
    let value = key.parse(text).ok();
    let blank = matches!(&value, Some(Value::Text(text)) if text.is_empty());
    let default = key.default_value();
    value.as_ref() == Some(&default) || (blank && default == Value::Null)
}

/// Why a broker does not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartError {
    /// The origin of the setting at fault, unless several keys are at fault together.
    pub origin: Option<Origin>,
    pub error: ConfigError,
    /// The values that the key accepts.
    pub allowed: String,
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(origin) = &self.origin {
            write!(f, "{origin}: ")?;
        }
        write!(f, "{}", self.error)?;
        if !self.allowed.is_empty() {
            write!(f, " (allowed: {})", self.allowed)?;
        }
        Ok(())
    }
}

impl std::error::Error for StartError {}

/// Tells whether a setting's trimmed value is enclosed in matching single or double quotes.
fn is_quoted(value: &str) -> bool {
    matches!(
        value.trim().as_bytes(),
        [b'"', .., b'"'] | [b'\'', .., b'\'']
    )
}

/// Formats startup errors, one on each line.
pub fn complaints(errors: &[StartError]) -> String {
    errors
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("\n")
}

/// A warning about the configuration that does not prevent the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    UnknownKey {
        name: String,
        origin: Origin,
        /// The key that was probably meant.
        meant: Option<&'static str>,
    },
    WithoutEffect {
        name: String,
        origin: Origin,
        reason: &'static str,
    },
    /// A value contains what looks like a trailing comment.
    NoComment { name: String, origin: Origin },
    /// The quotes around a value are part of it.
    Quoted { name: String, origin: Origin },
    /// A key that Kafka removed in 4.0 or earlier.
    Retired {
        name: String,
        origin: Origin,
        advice: &'static str,
    },
    /// A controller, by the `process.roles` at this place, that has no listener for other nodes.
    Alone { origin: Origin },
    /// One of several controllers, which log in with each other by the SCRAM named at this place.
    ScramBetweenControllers { origin: Origin },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::UnknownKey {
                name,
                origin,
                meant: None,
            } => {
                write!(f, "{origin}: unknown key {name}")
            }
            Notice::UnknownKey {
                name,
                origin,
                meant: Some(key),
            } => {
                write!(f, "{origin}: unknown key {name}; is {key} meant?")
            }
            Notice::NoComment { name, origin } => {
                write!(
                    f,
                    "{origin}: {name} has a # in its value: a comment needs a line of its own"
                )
            }
            Notice::Quoted { name, origin } => {
                write!(
                    f,
                    "{origin}: the quotes are part of the value of {name}: a value needs none"
                )
            }
            Notice::Retired {
                name,
                origin,
                advice,
            } => {
                write!(f, "{origin}: {name} is a key of before Kafka 4.0: {advice}")
            }
            Notice::WithoutEffect {
                name,
                origin,
                reason,
            } => {
                write!(f, "{origin}: {name} is accepted without effect: {reason}")
            }
            Notice::ScramBetweenControllers { origin } => write!(
                f,
                "{origin}: several controllers cannot elect a leader over SCRAM, whose users are in the log that \
                 they have yet to agree on: set sasl.mechanism.controller.protocol=PLAIN, or use certificates"
            ),
            Notice::Alone { origin } => write!(
                f,
                "{origin}: this controller has no port, so no other node can join: add CONTROLLER://:9093 to \
                 listeners, and set controller.listener.names=CONTROLLER"
            ),
        }
    }
}

/// A validated startup configuration, with the warnings about its settings.
#[derive(Clone, Debug, PartialEq)]
pub struct Resolved {
    pub config: super::BrokerConfig,
    pub notices: Vec<Notice>,
}

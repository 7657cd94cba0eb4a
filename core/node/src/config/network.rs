//! The rules for changing listeners and connection limits while a node runs (KIP-226, KIP-402).

use ottla_base::tree::BTreeMap;

use super::broker::parse_ip_overrides;
use super::listener::{is_wildcard, parse_protocol_map};
use super::settings::{Settings, find};
use super::zookeeper::ZOOKEEPER_LISTENER;
use super::{BrokerConfig, ConfigError, Listener};

const PROTOCOL_MAP: &str = "listener.security.protocol.map";
const IP_OVERRIDES: &str = "max.connections.per.ip.overrides";

/// The listeners and connection limits that were set at run time.
///
/// They are valid only together with a node's own file, so that node checks them, and not the
/// controller. Listeners and limits are applied separately: a conflict in one leaves the other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkSettings {
    pub(crate) cluster: BTreeMap<String, String>,
    pub(crate) broker: BTreeMap<String, String>,
}

impl NetworkSettings {
    /// Returns a copy of the startup configuration `at_start`, overridden by the dynamically set
    /// connection limits.
    pub fn limits(&self, at_start: &BrokerConfig) -> Result<BrokerConfig, ConfigError> {
        self.apply_to(at_start, is_connection_limit)
    }

    /// Returns the listeners that result from applying these dynamic settings to the startup
    /// configuration `at_start`. Fails if a controller listener would change, or if the node would
    /// no longer be reachable at its registered addresses.
    pub fn listeners(&self, at_start: &BrokerConfig) -> Result<Vec<Listener>, ConfigError> {
        if !self.broker.keys().any(|name| is_listener_key(name)) {
            return Ok(at_start.listeners.clone());
        }

        let wanted = self.apply_to(at_start, is_listener_key)?.listeners;
        let removed = at_start
            .listeners
            .iter()
            .filter(|listener| !wanted.contains(listener));
        let added = wanted
            .iter()
            .filter(|listener| !at_start.listeners.contains(listener));
        for Listener { name, .. } in removed.chain(added) {
            if at_start.is_controller_listener(name) || name == ZOOKEEPER_LISTENER {
                return Err(ConfigError::Rule(format!(
                    "The controller listener {name} cannot be changed dynamically: keep it in listeners as the node's file has it"
                )));
            }
        }

        for advertised in &at_start.advertised_listeners {
            check_still_reachable(advertised, &at_start.listeners, &wanted)?;
        }
        Ok(wanted)
    }

    /// Returns the listeners to open when the dynamic listener settings no longer fit the node's
    /// edited configuration file, `at_start`. The file's listeners are used, except any that was
    /// removed dynamically and that the file does not advertise.
    pub fn fallback_listeners(&self, at_start: &BrokerConfig) -> Vec<Listener> {
        let mut listeners = at_start.listeners.clone();
        let Some(stored) = self.broker.get("listeners") else {
            return listeners;
        };
        let kept = stored
            .split(',')
            .filter_map(|listener| Some(listener.split_once("://")?.0.trim()));
        listeners.retain(|Listener { name, .. }| {
            kept.clone().any(|kept| kept.eq_ignore_ascii_case(name))
                || at_start.is_controller_listener(name)
                || name == ZOOKEEPER_LISTENER
                || find_listener(&at_start.advertised_listeners, name).is_some()
        });
        listeners
    }

    /// Validates a dynamic change of the listeners or connection limits from these settings to
    /// `next`. An open listener must keep its security protocol. `at_start` is the node's
    /// configuration at startup.
    pub(crate) fn check_change(
        &self,
        next: &Self,
        at_start: &BrokerConfig,
    ) -> Result<(), ConfigError> {
        // A conflict that an edited file has caused does not block changes of the other keys.
        if self.filter_keys(is_connection_limit) != next.filter_keys(is_connection_limit) {
            next.limits(at_start)?;
        }
        if self.filter_keys(is_listener_key) == next.filter_keys(is_listener_key) {
            return Ok(());
        }

        let open = self
            .listeners(at_start)
            .unwrap_or_else(|_| self.fallback_listeners(at_start));
        for wanted in next.listeners(at_start)? {
            find_listener(&open, &wanted.name)
                .map_or(Ok(()), |open| check_same_protocol(open, &wanted))?;
        }
        Ok(())
    }

    /// Returns a copy with only the keys that `is_kept` accepts.
    fn filter_keys(&self, is_kept: fn(&str) -> bool) -> Self {
        let mut kept = self.clone();
        kept.cluster.retain(|name, _| is_kept(name));
        kept.broker.retain(|name, _| is_kept(name));
        kept
    }

    /// Returns the startup configuration `at_start` with some of these dynamic settings applied.
    /// `is_kept` selects them by key.
    fn apply_to(
        &self,
        at_start: &BrokerConfig,
        is_kept: fn(&str) -> bool,
    ) -> Result<BrokerConfig, ConfigError> {
        let Self { cluster, broker } = self.filter_keys(is_kept);
        if cluster.is_empty() && broker.is_empty() {
            return Ok(at_start.clone());
        }
        let settings = Settings {
            fixed: at_start.settings.fixed.clone(),
            cluster,
            broker,
        };
        BrokerConfig::build(&settings).map_err(|(_, error)| error)
    }
}

/// Tells whether a key configures listeners or connection limits, and so belongs to
/// [`NetworkSettings`].
pub(crate) fn is_of_network(name: &str) -> bool {
    is_listener_key(name) || is_connection_limit(name)
}

/// Returns whether the key is `listeners` or the security protocol map.
pub(crate) fn is_listener_key(name: &str) -> bool {
    name == "listeners" || name == PROTOCOL_MAP
}

/// Tells whether the configuration key `name` limits the number of connections per broker, listener
/// or IP address.
fn is_connection_limit(name: &str) -> bool {
    matches!(
        name,
        "max.connections" | "max.connections.per.ip" | IP_OVERRIDES
    ) || name.starts_with("listener.name.") && name.ends_with(".max.connections")
}

/// Checks that the value of a listener or connection limit setting parses, without regard to any
/// node's other settings.
pub(crate) fn check_network_value(name: &str, text: &str) -> Result<(), ConfigError> {
    match name {
        PROTOCOL_MAP => parse_protocol_map(text).map(drop),
        IP_OVERRIDES => parse_ip_overrides(Some(text.to_owned())).map(drop),
        _ => find(name).map_or(Ok(()), |(key, _)| key.parse(text).map(drop)),
    }
}

fn find_listener<'a>(listeners: &'a [Listener], name: &str) -> Option<&'a Listener> {
    listeners.iter().find(|listener| listener.name == name)
}

/// Rejects a dynamic change of `listeners`, from `at_start` to `wanted`, that would make the
/// `advertised` address unreachable. A bound host or port that already differed from the advertised
/// address may change. Such a difference implies a proxy, which can be reconfigured too.
fn check_still_reachable(
    advertised: &Listener,
    at_start: &[Listener],
    wanted: &[Listener],
) -> Result<(), ConfigError> {
    let Listener {
        name, host, port, ..
    } = advertised;
    let Some(old) = find_listener(at_start, name) else {
        return Ok(());
    };
    let stays = |new: &&Listener| {
        let leaves_port = new.port != old.port && [*port, 0].contains(&old.port);
        let leaves_host = new.host != old.host && *host == old.host && !is_wildcard(&new.host);
        !leaves_port && !leaves_host
    };
    match find_listener(wanted, name).filter(stays) {
        Some(new) => check_same_protocol(old, new),
        None => Err(ConfigError::Rule(format!(
            "The listener {name} is advertised at {host}:{port}, so it cannot be removed or moved dynamically: \
             change advertised.listeners in the node's file, and restart the node"
        ))),
    }
}

/// Fails if a configuration update would change an existing listener's security protocol.
fn check_same_protocol(old: &Listener, new: &Listener) -> Result<(), ConfigError> {
    if old.security_protocol == new.security_protocol {
        return Ok(());
    }
    let name = &old.name;
    Err(ConfigError::Rule(format!(
        "Security protocol cannot be updated for existing listener ListenerName({name})"
    )))
}

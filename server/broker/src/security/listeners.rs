//! The security of each listener and of links to other nodes, derived from a node's settings.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use ottla_node::config::BrokerConfig;
use ottla_node::security::jaas::{self, Module};
use ottla_node::security::oauth::JWKS_URL;
use ottla_node::security::realm::Realm;
use ottla_node::security::{Keys, Mechanism};

use super::credentials::{Source, jaas_file};
use super::identity_provider::KeySet;
use ottla_link::link::Dialer;
use ottla_link::tls::{Acceptor, CLIENT_AUTH, Connector};

/// The name of `ottla.https.listeners` among the listeners. Kafka's names are in upper case.
pub(crate) const HTTPS: &str = "https";
/// The name of ZooKeeper's port among the listeners.
pub(crate) const ZOOKEEPER: &str = "ZOOKEEPER";
/// The longest frame before a login, unless `sasl.server.max.receive.size` is set. Kafka's default
/// of 512 KiB is for Kerberos.
const LOGIN_BYTES_MAX: i64 = 32 << 10;

/// Additional users of SASL/PLAIN. They are not a setting, so that no request can read or change
/// them.
static PLAIN_USERS: OnceLock<Vec<(String, String)>> = OnceLock::new();

/// The TLS and SASL settings of one listener.
#[derive(Debug, Default)]
pub struct ListenerSecurity {
    pub tls: Option<Acceptor>,
    pub(crate) realm: Option<Arc<Realm>>,
}

impl ListenerSecurity {
    /// Tells whether every client has to show a certificate.
    pub fn needs_certificate(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.needs_certificate)
    }

    /// Tells whether every client has to authenticate, by SASL or by a certificate.
    pub(crate) fn asks_for_login(&self) -> bool {
        self.realm.is_some() || self.needs_certificate()
    }
}

/// A snapshot of the TLS and SASL settings of all listeners and outgoing links.
#[derive(Debug, Default)]
pub struct SecuritySettings {
    listeners: BTreeMap<String, ListenerSecurity>,
    /// The listener whose logins also apply to HTTP and ZooKeeper clients: the first that requires
    /// a login, and if possible not the inter-broker listener.
    pub front: String,
    is_locked: bool,
    /// The TLS settings for tunnels to the `front` listener of other brokers.
    pub(crate) tunnel: Option<Connector>,
    pub to_brokers: Dialer,
    pub(crate) to_controllers: Dialer,
    pub(crate) login_bytes_max: usize,
    /// The key sets for OAUTHBEARER, by their JWKS URL.
    pub(super) key_sets: BTreeMap<String, Arc<KeySet>>,
}

impl SecuritySettings {
    /// Builds the listeners' TLS and SASL settings, reading the key and trust stores. OAuth key
    /// sets are reused from the previous settings, `before`. The error is a message for the user.
    pub(super) fn new(config: &BrokerConfig, keys: &Keys, before: &Self) -> Result<Self, String> {
        let mut settings = Self::default();
        for listener in &config.listeners {
            let name = &listener.name;
            let protocol = listener.security_protocol;
            let keys = listener_keys(config, keys, name);
            let named = |sentence| format!("{sentence} (listener {name})");
            let tls = protocol
                .has_tls()
                .then(|| Acceptor::new(&keys))
                .transpose()
                .map_err(named)?;
            let realm = protocol
                .has_sasl()
                .then(|| settings.build_sasl_realm(&keys, name, before))
                .transpose()
                .map_err(named)?;
            settings
                .listeners
                .insert(name.clone(), ListenerSecurity { tls, realm });
        }

        settings.front = settings.choose_login_listener(config);
        settings.is_locked = settings.of(&settings.front).asks_for_login();
        let front = listener_keys(config, keys, &settings.front);
        for (name, addresses) in [
            (HTTPS, &config.ottla_https_listeners),
            (ZOOKEEPER, &config.ottla_zookeeper_secure_listeners),
        ] {
            if !addresses.is_empty() {
                let tls = Acceptor::new(&front.of_listener(name))
                    .map_err(|error| format!("{error} (listener {name})"))?;
                settings.listeners.entry(name.to_owned()).or_default().tls = Some(tls);
            }
        }

        if config.process_roles.broker {
            let has_tls = config.security_protocol(&settings.front).has_tls();
            settings.tunnel = has_tls.then(|| Connector::nameless(&front)).transpose()?;
            settings.to_brokers = to_brokers(config, keys)?;
        }

        settings.to_controllers = to_controllers(config, keys)?;
        let bytes_max = keys.number("sasl.server.max.receive.size", LOGIN_BYTES_MAX)?;
        settings.login_bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        Ok(settings)
    }

    /// Returns a listener's security. An unknown listener has neither TLS nor SASL.
    pub fn of(&self, listener: &str) -> &ListenerSecurity {
        static OPEN: ListenerSecurity = ListenerSecurity {
            tls: None,
            realm: None,
        };
        self.listeners.get(listener).unwrap_or(&OPEN)
    }

    /// Returns the security settings with which HTTP and ZooKeeper clients must log in, or `None`
    /// if no login is required. The settings are borrowed from one of the Kafka listeners.
    pub(crate) fn locked_front(&self) -> Option<&ListenerSecurity> {
        self.is_locked.then(|| self.of(&self.front))
    }

    /// Tells whether all listeners and the connections to the controllers are plaintext, without
    /// TLS or SASL.
    pub(super) fn are_plain(&self) -> bool {
        self.to_controllers.is_plain()
            && self
                .listeners
                .values()
                .all(|listener| listener.tls.is_none() && listener.realm.is_none())
    }

    /// Chooses the listener whose authentication applies to HTTP and ZooKeeper clients. Prefers one
    /// that requires a login, then one with SASL, then one that is not the inter-broker listener.
    fn choose_login_listener(&self, config: &BrokerConfig) -> String {
        let listeners = if config.process_roles.broker {
            &config.advertised_listeners
        } else {
            &config.listeners
        };
        let names = listeners.iter().map(|listener| &listener.name);
        let locked = names.clone().filter(|name| self.of(name).asks_for_login());
        let best = locked.min_by_key(|name| {
            (
                self.of(name).realm.is_none(),
                **name == config.inter_broker_listener_name,
            )
        });
        best.or(names.clone().next()).cloned().unwrap_or_default()
    }

    /// Builds a listener's `Realm`, which verifies SASL logins, from the configuration in `keys`.
    /// OAuth signing keys (JWKS) are reused if `self` or the previous settings, `before`, have
    /// loaded them.
    fn build_sasl_realm(
        &mut self,
        keys: &Keys,
        listener: &str,
        before: &Self,
    ) -> Result<Arc<Realm>, String> {
        let file = jaas_file()?;
        let section = file.of_listener(listener);
        let realm = Realm::new(keys, section, |keys| {
            let url = keys.get(JWKS_URL).unwrap_or_default();
            let module = Module::find(keys, section, Mechanism::OAuthBearer)?.unwrap_or_default();
            let set = match self.key_sets.get(url).or(before.key_sets.get(url)) {
                Some(set) => Arc::clone(set),
                None => Arc::new(KeySet::open(keys, &module)?),
            };
            self.key_sets.insert(url.to_owned(), Arc::clone(&set));
            Ok(set)
        });
        Ok(Arc::new(
            realm?.with_users(PLAIN_USERS.get().map_or(&[], Vec::as_slice)),
        ))
    }
}

/// Returns the settings that apply to a listener. A SASL listener ignores the node-wide
/// `ssl.client.auth`, and honours it only with its own `listener.name.` prefix (KIP-684).
fn listener_keys(config: &BrokerConfig, keys: &Keys, listener: &str) -> Keys {
    let mut keys = keys.clone();
    if config.security_protocol(listener).has_sasl() {
        keys.set(CLIENT_AUTH, "none", "built-in");
    }
    keys.of_listener(listener)
}

/// Adds the names and passwords of the services that `ottla up` starts to the SASL/PLAIN users.
/// Call it once, before the node starts.
pub fn add_plain_users(users: Vec<(String, String)>) {
    _ = PLAIN_USERS.set(users);
}

/// Builds the dialer for connections to other brokers, with the inter-broker listener's TLS and
/// SASL settings.
pub fn to_brokers(config: &BrokerConfig, keys: &Keys) -> Result<Dialer, String> {
    dialer(
        config,
        keys,
        &config.inter_broker_listener_name,
        "sasl.mechanism.inter.broker.protocol",
    )
}

/// Builds the TLS and SASL client settings with which this node connects to controllers, on the
/// first listener in `controller.listener.names`.
pub(crate) fn to_controllers(config: &BrokerConfig, keys: &Keys) -> Result<Dialer, String> {
    let listener = config
        .controller_listener_names
        .first()
        .map_or("", String::as_str);
    dialer(config, keys, listener, "sasl.mechanism.controller.protocol")
}

/// Builds the TLS and SASL settings for connecting to another node's listener. `choice` is the key
/// that names the SASL mechanism.
fn dialer(
    config: &BrokerConfig,
    keys: &Keys,
    listener: &str,
    choice: &str,
) -> Result<Dialer, String> {
    let protocol = config.security_protocol(listener);
    let mut keys = keys.of_listener(listener);
    let tls = protocol
        .has_tls()
        .then(|| Connector::new(&keys))
        .transpose()?;
    if !protocol.has_sasl() {
        return Ok(Dialer { tls, login: None });
    }

    // Kafka's default, GSSAPI, could only fail here.
    if let (None, Some(first)) = (
        keys.get(choice),
        keys.clone().list("sasl.enabled.mechanisms").first(),
    ) {
        keys.set(choice, first, "built-in");
    }

    let file = jaas_file()?;
    let section = file.of_listener(listener);
    let login = Source::new(&jaas::of_server(&keys, section), choice, section)
        .unwrap_or_else(Source::Missing);
    Ok(Dialer {
        tls,
        login: Some(login),
    })
}

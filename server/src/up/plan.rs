//! The settings that connect the parts of `ottla up` to their node and to each other.

use ottla_link::tls::CLIENT_AUTH;
use ottla_node::config::{BrokerConfig, Listener, SecurityProtocol, is_wildcard};
use ottla_node::security::Keys;
use ottla_process::private::create_default_folder;

use super::PlannedPart;
use super::logins::{self, Login};
use crate::parts::{CONNECT, LAKE, SQL};

/// The default address of SQL's PostgreSQL listener. Port 5432 is left to PostgreSQL itself.
const POSTGRES: &str = "127.0.0.1:5433";
/// The prefix of the key store's settings.
const KEY_STORE: &str = "ssl.key";
const TRUST_STORE: &str = "ssl.truststore.";
/// With one of these the user has given a registry's client its login.
const REGISTRY_LOGINS: [&str; 3] = [
    "basic.auth.user.info",
    "bearer.auth.token",
    "bearer.auth.issuer.endpoint.url",
];

/// Chooses the broker listener to which `ottla up` connects its services, such as the console. If
/// the user gave a configuration file (`has_file`), a SASL listener is preferred, so that the
/// services require logins too.
pub(super) fn listener_for_services(node: &BrokerConfig, has_file: bool) -> Option<&Listener> {
    let listeners = node
        .advertised_listeners
        .iter()
        .filter(|listener| !node.is_controller_listener(&listener.name));
    listeners.min_by_key(|listener| {
        let has_sasl = listener.security_protocol.has_sasl();
        let is_plain = listener.security_protocol == SecurityProtocol::Plaintext;
        // The users of the console are those of a listener for clients, if there is one.
        (
            !(has_file && has_sasl),
            !is_plain,
            has_file && listener.name == node.inter_broker_listener_name,
        )
    })
}

/// Pairs each advertised address of the node with the local address of the same listener. Behind a
/// cloud's NAT or a container's port mapping, a machine often cannot reach its own public address.
pub(super) fn routes(node: &BrokerConfig) -> Vec<[(String, u16); 2]> {
    let route = |told: &Listener| {
        let bound = node
            .listeners
            .iter()
            .find(|bound| bound.name == told.name)?;
        let host = if is_wildcard(&bound.host) {
            "127.0.0.1"
        } else {
            &bound.host
        };
        Some([
            (told.host.clone(), told.port),
            (
                host.to_owned(),
                if bound.port == 0 {
                    told.port
                } else {
                    bound.port
                },
            ),
        ])
    };
    node.advertised_listeners.iter().filter_map(route).collect()
}

/// Returns the `host:port` of an advertised listener.
pub(super) fn address(node: &BrokerConfig, listener: &str) -> Option<String> {
    let Listener { host, port, .. } = node
        .advertised_listeners
        .iter()
        .find(|advertised| advertised.name == listener)?;
    Some(if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    })
}

/// Tells whether a listener requires TLS client certificates. A SASL listener ignores the global
/// `ssl.client.auth`, and heeds only `listener.name.{listener}.ssl.client.auth` (KIP-684).
fn needs_certificate(node: &BrokerConfig, listener: &str) -> bool {
    let keys = Keys::of_node(&node.settings);
    let protocol = node.security_protocol(listener);
    let keys = if protocol.has_sasl() {
        keys.without(CLIENT_AUTH)
    } else {
        keys
    };
    protocol.has_tls()
        && keys
            .of_listener(listener)
            .get(CLIENT_AUTH)
            .is_some_and(|value| value.eq_ignore_ascii_case("required"))
}

impl PlannedPart {
    /// Tells whether a service that `ottla up` plans to start can connect to the node's `listener`.
    /// If the service lacks the credentials that the listener requires, prints a notice that it is
    /// skipped.
    pub(super) fn can_connect(&self, node: &BrokerConfig, listener: &str) -> bool {
        let needs_login =
            node.security_protocol(listener).has_sasl() || needs_certificate(node, listener);
        if needs_login && self.login.is_none() && !self.sets_security_protocol() {
            eprintln!(
                "The service {} is skipped: the listener {listener} takes no password, and the service has no security.protocol.",
                self.part.name
            );
            return false;
        }
        address(node, listener).is_some()
    }

    /// Fills in the defaults of a service that `ottla up` starts, chiefly how to reach the broker,
    /// the schema registry and Connect. `registry` and `connect` are URLs. The user's own settings
    /// take precedence.
    pub(super) fn complete(
        &mut self,
        node: &BrokerConfig,
        listener: &str,
        [registry, connect]: &[Option<String>; 2],
    ) {
        let broker = address(node, listener).unwrap_or_default();
        let of_listener = Keys::of_node(&node.settings).of_listener(listener);
        let data = node
            .log_dirs
            .first()
            .map_or("data", |data| data.trim_end_matches('/'));
        self.set_broker_defaults(&broker, node, listener, &of_listener);

        if self.url().starts_with("https")
            && self.keys.iter().all(|(key, _)| !key.starts_with(KEY_STORE))
        {
            self.inherit_listener_settings(
                "listeners.https.",
                &of_listener,
                &[KEY_STORE, TRUST_STORE],
            );
        }

        match *self.part {
            CONNECT => {
                for converter in ["key.converter", "value.converter"] {
                    let registry = if self.keys.get(converter).is_some() {
                        registry.as_deref()
                    } else {
                        None
                    };
                    self.configure_registry(&format!("{converter}."), registry, &of_listener);
                }
                self.configure_registry("ottla.connect.", registry.as_deref(), &of_listener);
            }
            SQL => {
                self.set_default_folder("ksql.streams.state.dir", &format!("{data}-sql"));
                self.enable_postgres_listener();
                self.configure_registry("ksql.", registry.as_deref(), &of_listener);
                if let Some(url) = connect.as_ref()
                    && self.keys.written("ksql.connect.url").is_none()
                {
                    self.keys.set_default("ksql.connect.url", url);
                    self.inherit_listener_settings("ksql.connect.", &of_listener, &[TRUST_STORE]);
                }
            }
            LAKE => {
                self.set_default_folder("warehouse", &format!("{data}-lake"));
                self.configure_registry("", registry.as_deref(), &of_listener);
            }
            _ => {}
        }
    }

    /// Creates the folder `path` and names it in `key`, unless the user has named another.
    fn set_default_folder(&mut self, key: &str, path: &str) {
        if self.keys.written(key).is_none() {
            // The part reports a folder that cannot be created.
            _ = create_default_folder(path.as_ref());
        }
        self.keys.set_default(key, path);
    }

    /// Tells whether the service's own settings specify a `security.protocol` for its Kafka
    /// clients.
    pub(super) fn sets_security_protocol(&self) -> bool {
        self.keys.iter().any(|(key, _)| {
            key == self.client_key("security.protocol") || key == "ksql.streams.security.protocol"
        })
    }

    /// Returns the name of the Kafka client property `key` in this service's configuration. Some
    /// services need a prefix, such as `kafkastore.` for the schema registry.
    pub(super) fn client_key(&self, key: &str) -> String {
        self.part.bootstrap_key.replace("bootstrap.servers", key)
    }

    /// Returns the URL of the service's first listener, with a wildcard host replaced by
    /// `127.0.0.1`.
    pub(crate) fn url(&self) -> String {
        let default = format!("http://127.0.0.1:{}", self.part.port);
        let url = self
            .keys
            .list("listeners")
            .first()
            .copied()
            .unwrap_or(&default);
        url.replace("://:", "://127.0.0.1:")
            .replace("://0.0.0.0:", "://127.0.0.1:")
    }

    /// Enables the SQL server's PostgreSQL listener, with the `postgres` dialect. Changes nothing,
    /// not even the dialect, if the user has already configured that listener.
    fn enable_postgres_listener(&mut self) {
        if self.keys.written("ottla.sql.postgres.listener").is_none() {
            for (key, value) in [
                ("listener", POSTGRES),
                ("dialect", "postgres"),
                ("optional", "true"),
            ] {
                self.keys
                    .set_default(&format!("ottla.sql.postgres.{key}"), value);
            }
        }
    }

    /// Makes `broker` the default bootstrap server of this service, such as Connect. Unless the
    /// service has its own login, it also gets the security settings that `listener` requires. TLS
    /// settings are copied from `of_listener`, that listener's configuration.
    fn set_broker_defaults(
        &mut self,
        broker: &str,
        node: &BrokerConfig,
        listener: &str,
        of_listener: &Keys,
    ) {
        let protocol = node.security_protocol(listener);
        let prefix = self.client_key("");
        self.keys.set_default(self.part.bootstrap_key, broker);
        if self.sets_security_protocol() || protocol == SecurityProtocol::Plaintext {
            return;
        }

        let of_login = self.login.iter().flat_map(Login::client_keys);
        for (key, value) in of_login.chain([("security.protocol", protocol.name().to_owned())]) {
            self.keys.set_default(&format!("{prefix}{key}"), &value);
        }
        self.inherit_listener_settings(&prefix, of_listener, &[TRUST_STORE, "ssl.endpoint."]);
        if needs_certificate(node, listener) {
            self.inherit_listener_settings(&prefix, of_listener, &[KEY_STORE]);
        }
    }

    /// Points the service at the schema registry `url`, with the login that it uses for the
    /// brokers. `owner`, such as `value.converter.`, prefixes the `schema.registry.*` keys, and
    /// `of_listener` supplies the trust store. Does nothing if the user has configured another
    /// registry, which must not receive that login.
    fn configure_registry(&mut self, owner: &str, url: Option<&str>, of_listener: &Keys) {
        let prefix = format!("{owner}schema.registry.");
        let Some(url) = url else {
            return;
        };
        if self.keys.written(&format!("{prefix}url")).is_some() {
            return;
        }

        self.keys.set_default(&format!("{prefix}url"), url);
        let client = self.keys.within("ksql.streams");
        self.inherit_listener_settings(&prefix, of_listener, &[TRUST_STORE]);
        self.inherit_listener_settings(&prefix, &client, &[TRUST_STORE]);
        let given = self.keys.below(owner).within("schema.registry");
        if REGISTRY_LOGINS.iter().any(|key| given.get(key).is_some()) {
            return;
        }

        let login = self
            .login
            .as_ref()
            .map(Login::registry_keys)
            .or_else(|| logins::registry_login_settings(&client));
        for (key, value) in login.unwrap_or_default() {
            self.keys.set_default(&format!("{prefix}{key}"), &value);
        }
    }

    /// Gives a service the broker listener's settings, such as its trust store, as defaults. Keys
    /// that start with an entry of `groups`, such as `ssl.`, are copied with `prefix` prepended. A
    /// whole group is skipped if the service sets any key in it.
    fn inherit_listener_settings(&mut self, prefix: &str, of_listener: &Keys, groups: &[&str]) {
        for group in groups {
            if self
                .keys
                .below(&format!("{prefix}{group}"))
                .iter()
                .next()
                .is_none()
            {
                let keys = of_listener.iter().filter(|(key, _)| key.starts_with(group));
                for (key, value) in keys {
                    self.keys.set(&format!("{prefix}{key}"), value, "the node");
                }
            }
        }
    }
}

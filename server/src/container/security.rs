//! Translates the variables by which Kafka's common images name key stores and users into settings.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_base::tree::IntoTree as _;
use serde_json::json;

type Map = BTreeMap<String, String>;

/// Where the images of apache and confluentinc look for the files that variables name.
const SECRETS: &str = "/etc/kafka/secrets";
const BITNAMI_STORES: [&str; 2] = [
    "/opt/bitnami/kafka/config/certs",
    "/bitnami/kafka/config/certs",
];
const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// The variables that this module reads, without the prefix `KAFKA_`.
pub(crate) const NAMES: [&str; 15] = [
    "SSL_KEYSTORE_FILENAME",
    "SSL_TRUSTSTORE_FILENAME",
    "SSL_KEY_CREDENTIALS",
    "SSL_KEYSTORE_CREDENTIALS",
    "SSL_TRUSTSTORE_CREDENTIALS",
    "CERTIFICATE_PASSWORD",
    "TLS_TYPE",
    "TLS_CLIENT_AUTH",
    "CLIENT_LISTENER_NAME",
    "CLIENT_USERS",
    "CLIENT_PASSWORDS",
    "INTER_BROKER_USER",
    "INTER_BROKER_PASSWORD",
    "CONTROLLER_USER",
    "CONTROLLER_PASSWORD",
];

/// Translates a container's TLS and SASL environment variables, such as Bitnami's, into broker
/// `settings`. `all` is the whole environment. Existing settings take precedence. Returns warnings
/// for the user.
pub(crate) fn derive(all: &Map, settings: &mut Map) -> Vec<String> {
    let text = |key: &str| {
        settings
            .get(key)
            .map_or("", String::as_str)
            .to_ascii_lowercase()
    };
    let listeners = text("listeners");
    let controllers = text("controller.listener.names");
    let named = listeners
        .split(',')
        .chain(controllers.split(','))
        .filter_map(|entry| entry.trim().split(':').next());
    let named: Vec<&str> = named.filter(|name| !name.is_empty()).collect();
    *settings = std::mem::take(settings)
        .into_iter()
        .map(|(key, value)| (restore_listener_key(&key, &named).unwrap_or(key), value))
        .into_map();

    let mut derived = Map::new();
    let mut warnings = Vec::new();
    add_tls_store_settings(all, &mut derived, &mut warnings);
    if let Some(folder) = BITNAMI_STORES
        .into_iter()
        .map(Path::new)
        .find(|folder| folder.is_dir())
    {
        bitnami_stores(all, folder, &mut derived);
    }

    if !users(all, "CLIENT").is_empty() || !users(all, "INTER_BROKER").is_empty() {
        derived.insert("sasl.enabled.mechanisms".to_owned(), MECHANISMS.join(","));
        derived.insert(
            "sasl.jaas.config".to_owned(),
            plain_jaas_config(all, &["INTER_BROKER", "CLIENT"]),
        );
    }

    if !users(all, "CONTROLLER").is_empty() {
        for name in controllers.split(',').map(str::trim) {
            let mechanism = settings
                .get("sasl.mechanism.controller.protocol")
                .map_or("PLAIN", String::as_str);
            derived.insert(
                format!("listener.name.{name}.sasl.enabled.mechanisms"),
                mechanism.to_owned(),
            );
            derived.insert(
                format!("listener.name.{name}.sasl.jaas.config"),
                plain_jaas_config(all, &["CONTROLLER"]),
            );
        }
    }

    derived.append(settings);
    *settings = derived;
    warnings
}

/// Repairs a per-listener key whose `_` and `-` became dots when it was derived from an environment
/// variable. For example, `listener.name.sasl.ssl.…` becomes `listener.name.sasl_ssl.…`. Returns
/// `None` if the key is not a setting of any of `listeners`.
fn restore_listener_key(key: &str, listeners: &[&str]) -> Option<String> {
    let dotted = |text: &str| text.replace(['_', '-'], ".");
    let given = dotted(key.strip_prefix("listener.name.")?);
    let is_key =
        |rest: &str| ottla_node::config::key(ottla_node::config::Scope::Broker, rest).is_some();
    listeners.iter().find_map(|name| {
        let rest = given
            .strip_prefix(&dotted(name))?
            .strip_prefix('.')?
            .replace("scram.sha.", "scram-sha-");
        let of_mechanism = rest
            .split_once('.')
            .filter(|(mechanism, _)| ottla_node::security::Mechanism::parse(mechanism).is_ok());
        is_key(of_mechanism.map_or(&rest, |(_, key)| key))
            .then(|| format!("listener.name.{name}.{rest}"))
    })
}

/// Adds the TLS keystore and truststore locations and passwords to `settings`. They come from
/// `KAFKA_SSL_*_FILENAME` and `KAFKA_SSL_*_CREDENTIALS` in `all`, the container's environment
/// variables.
fn add_tls_store_settings(all: &Map, settings: &mut Map, warnings: &mut Vec<String>) {
    for part in ["key", "keystore", "truststore"] {
        let variable = |end: &str| format!("KAFKA_SSL_{}_{end}", part.to_ascii_uppercase());
        let path = |end| {
            all.get(&variable(end))
                .map(|file| Path::new(SECRETS).join(file).display().to_string())
        };
        settings.extend(path("FILENAME").map(|path| (format!("ssl.{part}.location"), path)));

        let Some(path) = path("CREDENTIALS") else {
            continue;
        };
        match ottla_process::text::read(&path) {
            Ok(password) => {
                _ = settings.insert(format!("ssl.{part}.password"), password.trim().to_owned());
            }
            Err(error) => {
                warnings.push(format!("WARN {}: {path}: {error}", variable("CREDENTIALS")));
            }
        }
    }
}

/// Derives the `ssl.*` settings from the certificate files and variables of Bitnami's image.
fn bitnami_stores(all: &Map, folder: &Path, settings: &mut Map) {
    let mut set = |key: &str, value: Option<String>| {
        settings.extend(value.map(|value| (format!("ssl.{key}"), value)));
    };
    let path = |file: &str| {
        Some(folder.join(file))
            .filter(|path| path.exists())
            .map(|path| path.display().to_string())
    };
    set("keystore.location", path("kafka.keystore.jks"));
    set(
        "keystore.key",
        ottla_process::text::read(folder.join("kafka.keystore.key")).ok(),
    );

    set(
        "keystore.certificate.chain",
        ottla_process::text::read(folder.join("kafka.keystore.pem")).ok(),
    );
    set(
        "truststore.location",
        path("kafka.truststore.jks").or_else(|| path("kafka.truststore.pem")),
    );
    for key in ["key.password", "keystore.password", "truststore.password"] {
        set(key, all.get("KAFKA_CERTIFICATE_PASSWORD").cloned());
    }

    set(
        "client.auth",
        Some(
            all.get("KAFKA_TLS_CLIENT_AUTH")
                .map_or("required", String::as_str)
                .to_owned(),
        ),
    );
}

/// Reads user names and passwords from the environment variables of Bitnami's Kafka image, such as
/// `KAFKA_{role}_USERS` and `KAFKA_{role}_PASSWORDS`. Bitnami's well-known default users are not
/// created.
fn users<'a>(all: &'a Map, role: &str) -> Vec<(&'a str, &'a str)> {
    let list = |what: &str| {
        let several = all
            .get(&format!("KAFKA_{role}_{what}S"))
            .into_iter()
            .flat_map(|list| list.split([',', ';']));
        several.chain(all.get(&format!("KAFKA_{role}_{what}")).map(String::as_str))
    };
    list("USER").zip(list("PASSWORD")).collect()
}

/// Builds a SASL/PLAIN JAAS configuration from `all`, the environment variables of a Bitnami Kafka
/// container. It accepts the users that they define for `roles`. The node itself logs in as the
/// first user.
fn plain_jaas_config(all: &Map, roles: &[&str]) -> String {
    let users: Vec<_> = roles.iter().flat_map(|role| users(all, role)).collect();
    let own = users
        .first()
        .map(|(name, password)| format!(" username={} password={}", json!(name), json!(password)));
    let others = users
        .iter()
        .map(|(name, password)| format!(" {}={}", json!(format!("user_{name}")), json!(password)));
    let options: String = own.into_iter().chain(others).collect();
    format!("org.apache.kafka.common.security.plain.PlainLoginModule required{options};")
}

/// Builds the `--add-scram` arguments with which `kafka-storage format` creates the initial users.
/// `all` holds the environment variables, which define the users as in Bitnami's Kafka image.
pub(crate) fn first_users(all: &Map) -> Vec<String> {
    let users = ["CLIENT", "INTER_BROKER"]
        .into_iter()
        .flat_map(|role| users(all, role));
    let argument = |mechanism, (name, password)| {
        format!("--add-scram={mechanism}=[name={name},password={password}]")
    };
    users
        .flat_map(|user| {
            MECHANISMS[1..]
                .iter()
                .map(move |mechanism| argument(mechanism, user))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::restore_listener_key;

    #[test]
    fn keys_of_a_listener_get_its_own_spelling() {
        for (given, meant) in [
            (
                "sasl.ssl.scram.sha.256.sasl.jaas.config",
                "sasl_ssl.scram-sha-256.sasl.jaas.config",
            ),
            (
                "sasl-ssl.scram_sha_512.sasl.jaas.config",
                "sasl_ssl.scram-sha-512.sasl.jaas.config",
            ),
            ("sasl.ssl.ssl.client.auth", "sasl_ssl.ssl.client.auth"),
            ("sasl.ssl.client.auth", "sasl.ssl.client.auth"),
        ] {
            let key =
                restore_listener_key(&format!("listener.name.{given}"), &["sasl", "sasl_ssl"]);
            assert_eq!(key, Some(format!("listener.name.{meant}")));
        }
    }
}

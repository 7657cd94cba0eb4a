//! The host of a port whose settings name none.
//!
//! Kafka and ZooKeeper then listen on every interface. A node does so only if its settings name
//! another machine, and so show that it is to be reached from there.

use super::listener::is_loopback;
use super::settings::{Origin, Setting};

const LOOPBACK: &str = "127.0.0.1";
/// The keys with addresses, beside ZooKeeper's `server.N`.
const ADDRESS_KEYS: [&str; 7] = [
    "listeners",
    "advertised.listeners",
    "advertised.host.name",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "zookeeper.connect",
    "secureClientPortAddress",
];

/// Makes loopback the default host in the settings of a `server.properties` or, with
/// `is_zookeeper`, of a `zookeeper.properties`, unless they name another host.
pub fn default_to_loopback(settings: &mut Vec<(String, Setting)>, is_zookeeper: bool) {
    let has = |wanted: &str| settings.iter().any(|(key, _)| key == wanted);
    let is_open = if is_zookeeper {
        // A port with TLS is set up for other machines.
        has("secureClientPort") && !has("clientPort")
    } else {
        has("listeners")
    };
    if is_open || names_another_host(settings) {
        return;
    }

    let key = if is_zookeeper {
        "clientPortAddress"
    } else {
        "host.name"
    };
    settings.retain(|(other, setting)| other != key || !setting.value.trim().is_empty());
    let host = Setting {
        value: advertised_address(settings).unwrap_or(LOOPBACK).to_owned(),
        origin: Origin::SingleNode,
    };
    settings.insert(0, (key.to_owned(), host));
}

/// Tells whether an address in the settings is not on loopback.
fn names_another_host(settings: &[(String, Setting)]) -> bool {
    let is_server = |key: &str| {
        key.strip_prefix("server.")
            .is_some_and(|id| id.parse::<u8>().is_ok())
    };
    let has_addresses = |key: &str| ADDRESS_KEYS.contains(&key) || is_server(key);
    let is_last = |index: usize, key: &str| settings[index + 1..].iter().all(|(k, _)| k != key);
    settings.iter().enumerate().any(|(index, (key, setting))| {
        has_addresses(key)
            && is_last(index, key)
            && hosts(&setting.value).any(|host| !is_loopback(host))
    })
}

/// Returns the first advertised host if it is an address, such as `[::1]`.
fn advertised_address(settings: &[(String, Setting)]) -> Option<&str> {
    let mut latest_first = settings.iter().rev();
    let (_, advertised) = latest_first.find(|(key, _)| key == "advertised.listeners")?;
    hosts(&advertised.value)
        .next()
        .filter(|host| !host.eq_ignore_ascii_case("localhost"))
}

/// Returns the hosts in a list of `NAME://host:port`, `id@host:port`, `host:port/chroot` or
/// `host:port:port`. An empty host stands for the machine's name.
fn hosts(list: &str) -> impl Iterator<Item = &str> {
    let entries = list.split(',').map(str::trim);
    entries.filter(|entry| !entry.is_empty()).map(|entry| {
        let address = entry.split_once("://").map_or(entry, |(_, rest)| rest);
        let address = address.split_once('@').map_or(address, |(_, rest)| rest);
        let end = match address.find(']') {
            Some(bracket) => bracket + 1,
            None => address.find([':', '/']).unwrap_or(address.len()),
        };
        &address[..end]
    })
}

#[cfg(test)]
mod tests {
    use super::super::zookeeper::{broker_settings, controller_settings};
    use super::super::{BrokerConfig, file_settings};
    use super::*;

    /// Returns the addresses of the listeners of a node with this file.
    fn bound(file: &str, is_zookeeper: bool) -> String {
        let mut settings = file_settings("f", &file.replace(' ', "\n")).unwrap();
        default_to_loopback(&mut settings, is_zookeeper);
        let settings = if is_zookeeper {
            controller_settings(settings, |_| Some("1".into())).unwrap()
        } else {
            broker_settings(settings)
        };
        let config = BrokerConfig::resolve(settings, false).unwrap().config;
        let listeners = config.listeners.iter();
        let kafka = listeners.map(|listener| format!("{}:{}", listener.host, listener.port));
        Vec::from_iter(kafka.chain(config.ottla_zookeeper_listeners.clone())).join(" ")
    }

    #[test]
    fn a_broker_is_open_only_if_its_file_names_another_host() {
        let [closed, open] = ["127.0.0.1:9092 127.0.0.1:2181", ":9092 127.0.0.1:2181"];
        for (file, expected) in [
            ("num.partitions=3", closed),
            ("advertised.listeners=PLAINTEXT://localhost:19092", closed),
            ("zookeeper.connect=localhost:2181/kafka", closed),
            ("advertised.port=19092", closed),
            ("server.max.startup.time.ms=60000 host.name=", closed),
            ("port=9093", "127.0.0.1:9093"),
            (
                "advertised.listeners=PLAINTEXT://[::1]:9092",
                "::1:9092 127.0.0.1:2181",
            ),
            ("advertised.listeners=PLAINTEXT://203.0.113.7:9092", open),
            ("advertised.listeners=PLAINTEXT://:9092", open),
            ("advertised.host.name=kafka", open),
            ("zookeeper.connect=localhost:2181,zookeeper", open),
            (
                "process.roles=broker controller.quorum.voters=2@localhost:1,3@other:1",
                open,
            ),
            (
                "process.roles=broker controller.quorum.bootstrap.servers=other:1",
                open,
            ),
            (
                "zookeeper.connect=other zookeeper.connect=localhost",
                closed,
            ),
            ("listeners=PLAINTEXT://:9092", ":9092"),
            ("host.name=kafka", "kafka:9092"),
        ] {
            assert_eq!(bound(file, false), expected, "{file}");
        }
    }

    #[test]
    fn so_is_a_zookeeper() {
        for (file, expected) in [
            ("clientPort=2181", "127.0.0.1:2181"),
            ("clientPort=2181 clientPortAddress=0.0.0.0", "0.0.0.0:2181"),
            (
                "clientPort=2181 advertised.listeners=ZOOKEEPER://zookeeper:2181",
                ":2181",
            ),
            (
                "server.1=localhost:2888:3888;2181 server.2=localhost:2889:3889;2182",
                "localhost:2888 127.0.0.1:2181",
            ),
            (
                "clientPort=2181 server.1=a:2888:3888 server.2=b:2888:3888",
                ":2888 :2181",
            ),
            ("secureClientPort=2281 ssl.keyStore.location=/k", ":2281"),
        ] {
            assert_eq!(bound(&format!("dataDir=/z {file}"), true), expected);
        }
    }
}

//! The links of a tool to ZooKeeper's port, which has a TLS of its own and none of Kafka's logins.

use ottla_broker::node::znodes::Session;
use ottla_link::link::Dialer;
use ottla_link::tls::Connector;
use ottla_node::config::zookeeper::servers;
use ottla_node::security::Keys;
use ottla_process::text;
use ottla_text::properties::parse_properties;

use crate::java_options;

/// The option that names ZooKeeper's TLS file, without its dashes: `zookeeper-shell` has one, the
/// other tools have two (KIP-515).
pub(super) const TLS_OPTION: &str = "zk-tls-config-file";
/// Kafka's key that turns TLS on, and that of ZooKeeper's own client.
const SWITCHES: [&str; 2] = ["ssl.client.enable", "client.secure"];

/// Removes [`TLS_OPTION`] from the arguments. Returns the other arguments, and the option's file.
pub(super) fn take_tls_file(arguments: &[String]) -> Result<(Vec<String>, Option<String>), String> {
    let mut others = Vec::new();
    let mut file = None;
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let name = argument
            .strip_prefix("--")
            .or_else(|| argument.strip_prefix('-'));
        match name.and_then(|name| name.strip_prefix(TLS_OPTION)) {
            Some("") => {
                let missing = || format!("Option {TLS_OPTION} requires an argument");
                file = Some(rest.next().ok_or_else(missing)?.clone());
            }
            Some(attached) if attached.starts_with('=') => {
                file = attached.get(1..).map(str::to_owned);
            }
            _ => others.push(argument.clone()),
        }
    }
    Ok((others, file))
}

/// Creates the dialer for connections to ZooKeeper's port. Its TLS settings come from Java's
/// `-Dzookeeper.ssl.*` options and from `tls_file`, which overrides them.
pub(super) fn dialer(tls_file: Option<&str>) -> Result<Dialer, String> {
    let mut keys = Keys::default();
    for (variable, key, value) in java_options::of_zookeeper() {
        keys.set(
            &format!("zookeeper.{}", key.to_ascii_lowercase()),
            &value,
            variable,
        );
    }

    if let Some(path) = tls_file {
        let text = text::read(path).map_err(|error| format!("{path}: {error}"))?;
        parse_properties(&text).map_err(|error| format!("{path}: {error}"))?;
        keys.read(path, &text);
    }

    let keys = keys.within("zookeeper");
    let has_tls = SWITCHES
        .iter()
        .filter_map(|key| keys.get(key))
        .any(|on| on.eq_ignore_ascii_case("true"));
    Ok(Dialer {
        tls: has_tls.then(|| Connector::new(&keys)).transpose()?,
        login: None,
    })
}

/// Chooses the TLS and login settings for a tool run with `--zookeeper`. The ZooKeeper client's
/// settings (`of_zookeeper`) are preferred, as in Kafka 2. The `--command-config` settings
/// (`of_brokers`) are the fallback if a trial connection fails.
pub(super) fn choose_dialer(connect: &str, of_zookeeper: Dialer, of_brokers: Dialer) -> Dialer {
    let is_let_in = || {
        let servers: Vec<_> = servers(connect)
            .into_iter()
            .map(|(host, port)| (host.to_owned(), port))
            .collect();
        Session::secured(&servers, &of_zookeeper)
            .and_then(|mut znodes| znodes.data("/cluster/id"))
            .is_ok()
    };
    if of_brokers.is_plain() || is_let_in() {
        of_zookeeper
    } else {
        of_brokers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tls_file_is_taken_in_all_its_spellings() {
        let take = |line: &str| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            take_tls_file(&words).map(|(others, file)| (others.join(" "), file))
        };
        for option in [
            "-zk-tls-config-file f",
            "--zk-tls-config-file f",
            "--zk-tls-config-file=f",
        ] {
            assert_eq!(
                take(&format!("z:1 {option} ls /")),
                Ok(("z:1 ls /".to_owned(), Some("f".to_owned())))
            );
        }

        assert_eq!(
            take("--topic zk-tls-config-file"),
            Ok(("--topic zk-tls-config-file".to_owned(), None))
        );
        assert!(take("--list --zk-tls-config-file").is_err());
    }
}

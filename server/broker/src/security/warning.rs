//! The start-up warning about ports that other machines can reach without authentication.

use std::fmt;
use std::net::SocketAddr;

use ottla_node::config::BrokerConfig;

use super::listeners::{ListenerSecurity, SecuritySettings};

/// A port that the node listens on, with its name and whether it uses TLS. It is used to warn about
/// unprotected ports.
pub(crate) struct Port {
    /// A listener's name, or the key that has opened the port.
    pub name: String,
    pub address: SocketAddr,
    pub has_tls: bool,
}

/// The callers that can use a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    Everyone,
    Users,
    ThisMachine,
}

impl Reach {
    pub(crate) fn new(address: SocketAddr, asks_for_login: bool) -> Self {
        match (address.ip().to_canonical().is_loopback(), asks_for_login) {
            (true, _) => Self::ThisMachine,
            (false, true) => Self::Users,
            (false, false) => Self::Everyone,
        }
    }
}

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Everyone => "other machines, without a login",
            Self::Users => "other machines, with a login",
            Self::ThisMachine => "only this machine",
        })
    }
}

impl Port {
    /// Returns the port's TLS and SASL settings, or `None` if it has none.
    fn security<'a>(
        &self,
        config: &BrokerConfig,
        settings: &'a SecuritySettings,
    ) -> Option<&'a ListenerSecurity> {
        let mut listeners = config.listeners.iter();
        match listeners.find(|listener| listener.name == self.name) {
            Some(listener) if self.has_tls || listener.security_protocol.has_sasl() => {
                Some(settings.of(&self.name))
            }
            Some(_) => None,
            None => settings.locked_front(),
        }
    }
}

/// Returns who can reach each port, with its number.
pub(crate) fn reaches(
    config: &BrokerConfig,
    settings: &SecuritySettings,
    ports: &[Port],
) -> Vec<(Reach, u16)> {
    let reach = |port: &Port| {
        let security = port.security(config, settings);
        let asks_for_login = security.is_some_and(ListenerSecurity::asks_for_login);
        (
            Reach::new(port.address, asks_for_login),
            port.address.port(),
        )
    };
    ports.iter().map(reach).collect()
}

/// Builds a warning about the ports that other machines can reach without encryption or
/// authentication, with the settings that would secure them. Returns `None` if no port is exposed.
pub(crate) fn of(
    config: &BrokerConfig,
    settings: &SecuritySettings,
    ports: &[Port],
) -> Option<String> {
    let mut faults = Vec::new();
    let mut lines = Vec::new();
    for port in ports.iter().filter(|port| !port.address.ip().is_loopback()) {
        let Port {
            name,
            address,
            has_tls,
        } = port;
        let listener = config
            .listeners
            .iter()
            .find(|listener| listener.name == *name);
        let secured = port.security(config, settings);
        let takes_any_name = secured
            .and_then(|secured| secured.realm.as_ref())
            .is_some_and(|realm| realm.takes_unsigned_tokens());
        let lack = match (
            has_tls,
            secured.is_some_and(|secured| secured.asks_for_login()),
        ) {
            _ if takes_any_name => "with tokens that nobody has signed",
            (false, false) => "without encryption or a login",
            (false, true) => "without encryption",
            (true, false) => "without a login",
            (true, true) => continue,
        };

        faults.push(format!("{name} at {address} {lack}"));
        let line = match listener {
            Some(_) if config.zookeepers_place().is_some() => {
                "clientPortAddress=127.0.0.1".to_owned()
            }
            Some(_) => {
                let all = config
                    .listeners
                    .iter()
                    .map(|listener| format!("{}://127.0.0.1:{}", listener.name, listener.port));
                format!("listeners={}", all.collect::<Vec<_>>().join(","))
            }
            None => format!("{name}=127.0.0.1:{}", address.port()),
        };
        if !lines.contains(&line) {
            lines.push(line);
        }
    }

    (!faults.is_empty()).then(|| {
        format!(
            "other machines can reach {}. To keep them out: {}. To let them in by TLS and a password: \
             ottla certs DIR --host NAME prints the lines",
            faults.join(", "),
            lines.join(" and ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ports_that_other_machines_reach_are_named() {
        let warning = |host: &str| {
            let port = |name: &str, port| Port {
                name: name.into(),
                address: format!("{host}:{port}").parse().unwrap(),
                has_tls: false,
            };
            of(
                &BrokerConfig::default(),
                &SecuritySettings::default(),
                &[port("PLAINTEXT", 9092), port("ottla.http.listeners", 80)],
            )
        };
        assert_eq!(warning("127.0.0.1"), None);

        let said = warning("0.0.0.0").unwrap();
        assert!(
            said.contains("PLAINTEXT at 0.0.0.0:9092 without encryption or a login"),
            "{said}"
        );
        assert!(
            said.contains(
                "listeners=PLAINTEXT://127.0.0.1:9092 and ottla.http.listeners=127.0.0.1:80"
            ),
            "{said}"
        );
    }
}

//! How long a tool that is given ZooKeeper's address keeps trying, and what it tells its user.
//!
//! Scripts run such a tool right after `-daemon`, so it waits for servers that are starting.

use ottla_base::time::Instant;
use ottla_client::Failure;
use ottla_client::network::Reach;

/// The user is warned after this many ms of failures. If the server refuses the connection, the
/// tool exits then.
const QUIET_MS: i64 = 1_000;
const RETRIES_MS: i64 = 8_000;

/// The reason why an attempt to reach the cluster failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    Unreachable(String),
    /// A server accepted the connection and closed it without a response.
    Refused,
    NoLeader,
    NoBroker,
}

/// A tracker of how long a tool has been failing to reach the cluster. It decides when to warn the
/// user and when to give up.
#[derive(Clone, Debug)]
pub(crate) struct Patience {
    connect: String,
    failing_since: Option<Instant>,
    has_warned: bool,
    warning: Option<String>,
    /// The reason to give up, once there is one.
    pub exhausted: Option<String>,
}

impl Trouble {
    /// Classifies a tool's failed request: the server was either unreachable or refused it. `reach`
    /// says how far the connection got, since a disconnect counts as a refusal only after the
    /// server accepted the connection.
    pub(crate) fn of(failure: &Failure, reach: Reach) -> Self {
        match failure {
            Failure::TimedOut => Self::Unreachable("no answer".to_owned()),
            Failure::Disconnected(reason) if reach != Reach::Accepted => {
                Self::Unreachable(reason.clone())
            }
            _ => Self::Refused,
        }
    }

    /// Returns the more informative of two failures to reach the cluster. A missing leader outranks
    /// all other failures, and a refused connection outranks an unreachable server. Otherwise
    /// returns `self`.
    pub(crate) fn or(self, other: &Self) -> Self {
        match (&self, other) {
            (_, Self::NoLeader) | (Self::Unreachable(_), Self::Refused) => other.clone(),
            _ => self,
        }
    }

    /// Returns a message that tells the user why the cluster at the address `connect` cannot be
    /// used, and what to do about it.
    fn error_message(&self, connect: &str) -> String {
        match self {
            Self::Unreachable(reason) => format!(
                "The cluster at {connect} cannot be reached ({reason}). Start it with zookeeper-server-start, or \
                 name a broker with --bootstrap-server."
            ),
            Self::Refused => format!(
                "The cluster at {connect} closes the connection: it asks for a login or for TLS. Use \
                 --bootstrap-server with --command-config, or for a secureClientPort --zk-tls-config-file."
            ),
            Self::NoLeader => {
                format!(
                    "The cluster at {connect} has no leader. More than half of its ensemble has to run."
                )
            }
            Self::NoBroker => {
                format!(
                    "The cluster at {connect} has no running broker. Start one with kafka-server-start."
                )
            }
        }
    }
}

impl Patience {
    /// Creates a tracker of failed attempts to reach the cluster. `connect` is the address that its
    /// messages name.
    pub(crate) fn new(connect: &str) -> Self {
        Self {
            connect: connect.to_owned(),
            failing_since: None,
            has_warned: false,
            warning: None,
            exhausted: None,
        }
    }

    /// Records a failed attempt, begun at `since`, to reach the cluster. The tool warns once after
    /// `QUIET_MS` of failures, and gives up after `RETRIES_MS`. If the server closed the connection
    /// without responding, the tool gives up after only `QUIET_MS`.
    pub(crate) fn failed(&mut self, since: Instant, now: Instant, trouble: &Trouble) {
        let failing_ms = now.ms_since(*self.failing_since.get_or_insert(since));
        if failing_ms < QUIET_MS {
            return;
        }
        let sentence = trouble.error_message(&self.connect);
        if failing_ms >= RETRIES_MS || *trouble == Trouble::Refused {
            self.exhausted = Some(sentence);
        } else if !std::mem::replace(&mut self.has_warned, true) {
            self.warning = Some(format!("WARN {sentence} Trying again for a few seconds.\n"));
        }
    }

    /// Records a successful request, which resets the time for which requests have been failing.
    pub(crate) fn succeeded(&mut self) {
        self.failing_since = None;
    }

    /// Takes the pending warning, for standard error, that the tool is still waiting for a server.
    /// It is given only once.
    pub(crate) fn take_warning(&mut self) -> Option<String> {
        self.warning.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_starting_cluster_is_waited_for_and_a_refusal_is_not() {
        let at = |ms| Instant(0).plus_ms(ms);
        let mut patience = Patience::new("z:1");
        patience.failed(at(0), at(100), &Trouble::NoBroker);
        assert_eq!(
            (patience.take_warning(), &patience.exhausted),
            (None, &None)
        );

        let mut refused = patience.clone();
        refused.failed(at(900), at(1_000), &Trouble::Refused);
        assert!(refused.exhausted.unwrap().contains("--command-config"));

        patience.failed(at(900), at(1_000), &Trouble::NoBroker);
        assert!(
            patience
                .take_warning()
                .unwrap()
                .contains("z:1 has no running broker")
        );

        patience.failed(at(1_900), at(2_000), &Trouble::NoBroker);
        assert_eq!(
            (patience.take_warning(), &patience.exhausted),
            (None, &None)
        );
        patience.failed(at(7_900), at(8_000), &Trouble::NoBroker);
        assert!(patience.exhausted.unwrap().contains("kafka-server-start"));
    }
}

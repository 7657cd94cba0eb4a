//! Tells the user of a command which broker it is waiting for, and the likely cure.

use std::collections::HashMap;
use std::sync::{Mutex, Once, PoisonError};
use std::time::Duration;

use ottla_client::Target;
use ottla_link::reachability::{self, Cause, Outage};
use ottla_part::terminal::escape;

const POLL: Duration = Duration::from_millis(100);
const POLLS_MIN: u32 = 4;
const QUIET: Duration = Duration::from_secs(1);
/// A distant or busy broker may need a second for TLS and a login, and is no outage.
const QUIET_WITHOUT_FAILURE: Duration = Duration::from_secs(2);
/// The short commands and their requests to the registry and Connect give up after this time.
pub(crate) const PATIENCE: Duration = Duration::from_secs(4);

/// A watcher of the brokers that clients are waiting for.
#[derive(Default)]
struct Watcher {
    polls: HashMap<Target, u32>,
}

/// Starts a thread that warns on standard error of a broker that has been unreachable for a second.
pub(crate) fn warn_in_background() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        reachability::observe();
        std::thread::spawn(|| {
            let mut watcher = Watcher::default();
            loop {
                std::thread::sleep(POLL);
                for outage in watcher.poll() {
                    let quiet = if outage.cause == Cause::Silent {
                        QUIET_WITHOUT_FAILURE
                    } else {
                        QUIET
                    };
                    if outage.duration >= quiet {
                        warn_once(&outage);
                    }
                }
            }
        });
    });
}

/// Completes with an error message once a broker has been unreachable for [`PATIENCE`].
pub(crate) async fn exhausted() -> String {
    let mut watcher = Watcher::default();
    loop {
        tokio::time::sleep(POLL).await;
        if let Some(outage) = watcher
            .poll()
            .iter()
            .find(|outage| outage.duration >= PATIENCE)
        {
            warn_once(outage);
            return format!("gave up waiting for {}", address(outage));
        }
    }
}

impl Watcher {
    /// Returns the outages that several polls have seen, since the time of one alone may be that
    /// for which this process was suspended.
    fn poll(&mut self) -> Vec<Outage> {
        let mut outages = reachability::outages();
        outages.retain(|outage| {
            let polls = self.polls.entry(outage.target.clone()).or_default();
            *polls = polls.saturating_add(1);
            *polls >= POLLS_MIN
        });
        outages
    }
}

fn warn_once(outage: &Outage) {
    static NAMED: Mutex<Vec<Target>> = Mutex::new(Vec::new());
    let mut named = NAMED.lock().unwrap_or_else(PoisonError::into_inner);
    if !named.contains(&outage.target) {
        named.push(outage.target.clone());
        eprintln!("WARN {}", escape(&explain(outage)));
    }
}

fn explain(outage: &Outage) -> String {
    let address = address(outage);
    let (fault, cure) = match &outage.cause {
        Cause::Closed(reason) => {
            return format!(
                "{address} ends the connection ({reason}). If it asks for a login or TLS, set \
                 security.protocol in a file, and name that by --command-config or OTTLA_CONFIG."
            );
        }
        Cause::Unreachable(reason) => (
            format!("cannot be reached ({reason})"),
            "Start a broker with `ottla up`, or check the address.",
        ),
        _ => (
            "does not respond".to_owned(),
            "Check the firewall and security.protocol. A node that waits for its quorum says so in its log.",
        ),
    };

    if outage.has_reached_another {
        format!("The broker {address} {fault}. If it runs, check its advertised.listeners.")
    } else {
        format!("{address} {fault}. {cure}")
    }
}

fn address(Outage { target, .. }: &Outage) -> String {
    if target.host.contains(':') {
        format!("[{}]:{}", target.host, target.port)
    } else {
        format!("{}:{}", target.host, target.port)
    }
}

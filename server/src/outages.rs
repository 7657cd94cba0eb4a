//! Tells the user of a command which broker it is waiting for, and the likely cure.

use std::collections::HashMap;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::{Mutex, Once, PoisonError};
use std::time::Duration;

use ottla_client::Target;
use ottla_client::balancer::Report;
use ottla_client::health::{WAITING_PROBE, Waiting};
use ottla_link::reachability::{self, Cause, Outage};
use ottla_service::terminal::escape;
use ottla_tools::status_of_waiting;

use crate::output::print_success;

const POLL: Duration = Duration::from_millis(100);
const POLLS_MIN: u32 = 4;
const QUIET: Duration = Duration::from_secs(1);
/// A distant or busy broker may need a second for TLS and a login, and is no outage.
const QUIET_WITHOUT_FAILURE: Duration = Duration::from_secs(2);
const PROBE_WAIT: Duration = Duration::from_secs(1);
const PROBE_BYTES_MAX: u64 = 1 << 20;
/// The short commands and their requests to the registry and Connect give up after this time.
pub(crate) const PATIENCE: Duration = Duration::from_secs(4);

/// A watcher of the brokers that clients are waiting for.
#[derive(Default)]
struct Watcher {
    polls: HashMap<Target, u32>,
}

/// Starts a thread that warns on standard error of a broker that has been unreachable for a second.
pub(crate) fn warn_in_background() {
    watch_in_background(None);
}

/// Does the same for `ottla status` with `arguments`, which instead ends with the report of a node
/// that waits for its quorum.
pub(crate) fn watch_for_status(arguments: &[String]) {
    watch_in_background(Some(arguments.to_vec()));
}

fn watch_in_background(of_status: Option<Vec<String>>) {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        reachability::observe();
        std::thread::spawn(move || {
            let mut watcher = Watcher::default();
            loop {
                std::thread::sleep(POLL);
                for outage in watcher.poll() {
                    let is_silent = outage.cause == Cause::Silent;
                    if is_silent
                        && !outage.has_reached_another
                        && let Some(arguments) = &of_status
                        && let Some(waiting) = ask_why_silent(&outage)
                    {
                        if let Some(exit) = status_of_waiting(arguments, &waiting) {
                            _ = print_success(&exit.stdout);
                            std::process::exit(exit.code);
                        } else if outage.duration < PATIENCE {
                            continue;
                        }
                    }

                    if outage.duration
                        >= if is_silent {
                            QUIET_WITHOUT_FAILURE
                        } else {
                            QUIET
                        }
                    {
                        warn_once(&outage);
                    }
                }
            }
        });
    });
}

/// Asks a broker that does not respond whether it waits for its quorum.
fn ask_why_silent(Outage { target, .. }: &Outage) -> Option<Waiting> {
    let mut addresses = (&*target.host, target.port).to_socket_addrs().ok()?;
    let mut stream = addresses.find_map(|at| TcpStream::connect_timeout(&at, PROBE_WAIT).ok())?;
    stream.set_read_timeout(Some(PROBE_WAIT)).ok()?;
    stream.write_all(WAITING_PROBE).ok()?;
    Waiting::parse(&io::read_to_string(stream.take(PROBE_BYTES_MAX)).ok()?)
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
        Cause::Silent => {
            let report = ask_why_silent(outage).and_then(|waiting| Report::parse(&waiting.report));
            if let Some((_, sentence)) = report.iter().flat_map(|report| &report.reasons).next() {
                return format!("{address} does not serve yet. {sentence}");
            }
            (
                "does not respond".to_owned(),
                "Check the firewall and security.protocol, and whether the node is still starting.",
            )
        }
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

//! The processes of the parts, which are restarted when they exit and stopped with the node.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use ottla_base::backoff::Backoff;
use ottla_node::config::BrokerConfig;

use super::{Wanted, logins, plan};
use crate::parts::{HAS_SETTINGS, IS_CHILD, Inherited, STOP_MAX};

const POLL: Duration = Duration::from_millis(200);
const RESTART_BACKOFF: Backoff = Backoff::from_ms(1_000, 60_000);

/// The supervisor threads of the parts. Dropping it stops the parts, and waits for them.
#[derive(Debug)]
pub(super) struct Children(Vec<(Sender<()>, JoinHandle<()>)>);

impl Children {
    pub(super) fn start(binary: &Path, node: &BrokerConfig, parts: Vec<Wanted>) -> Self {
        ottla_link::link::set_routes(plan::routes(node));
        let start = |wanted| {
            let (running, stopped) = mpsc::channel();
            let supervisor = Supervisor { binary: binary.to_owned(), node: node.clone(), wanted, stopped };
            (running, thread::spawn(move || _ = supervisor.run()))
        };
        Self(parts.into_iter().map(start).collect())
    }
}

impl Drop for Children {
    fn drop(&mut self) {
        let threads: Vec<_> = self.0.drain(..).map(|(_, thread)| thread).collect();
        threads.into_iter().for_each(|thread| _ = thread.join());
    }
}

struct Supervisor {
    binary: PathBuf,
    node: BrokerConfig,
    wanted: Wanted,
    /// A channel whose sender is dropped when the node stops.
    stopped: Receiver<()>,
}

impl Supervisor {
    /// Runs the part, and restarts it whenever it exits. Returns only when the node stops.
    fn run(&self) -> Option<()> {
        while !self.binary.exists() {
            self.pause(POLL)?;
        }
        let mut failures = 0;
        loop {
            let started = Instant::now();
            let reason = match self.spawn() {
                Ok(child) => self.watch(child)?,
                Err(reason) => reason,
            };
            if RESTART_BACKOFF.has_recovered(started.elapsed()) {
                failures = 0;
            }
            let backoff = RESTART_BACKOFF.count_failure(&mut failures);
            eprintln!(
                "The part {} has ended ({reason}), and starts again in {backoff:?}.",
                self.wanted.part.name
            );
            self.pause(backoff)?;
        }
    }

    /// Starts the part's process. The settings go through its standard input, since any user can
    /// list arguments.
    fn spawn(&self) -> Result<Child, String> {
        logins::register(&self.node, &self.wanted)?;
        let Wanted { part, keys, .. } = &self.wanted;
        let settings = keys
            .iter()
            .map(|(key, value)| [key, value, keys.origin(key).unwrap_or_default()].map(str::to_owned));
        let inherited: Inherited = (settings.collect(), plan::routes(&self.node));
        let mut command = Command::new(&self.binary);
        // A Ctrl-C reaches only the node, which stops the parts while it still serves them.
        command.arg(part.command).env(IS_CHILD, HAS_SETTINGS).stdin(Stdio::piped()).process_group(0);
        let mut child = command.spawn().map_err(|error| error.to_string())?;
        // A child that cannot read them has exited, and its status says why.
        _ = child.stdin.as_mut().map(|input| writeln!(input, "{}", serde_json::json!(inherited)));
        Ok(child)
    }

    /// Waits for the child to exit, and returns its status. If the node stops first, stops the
    /// child and returns `None`.
    fn watch(&self, mut child: Child) -> Option<String> {
        while self.pause(POLL).is_some() {
            if let Ok(Some(status)) = child.try_wait() {
                return Some(status.to_string());
            }
        }
        drop(child.stdin.take());
        let asked = Instant::now();
        while matches!(child.try_wait(), Ok(None)) && asked.elapsed() < STOP_MAX {
            thread::sleep(Duration::from_millis(10));
        }
        _ = (child.kill(), child.wait());
        None
    }

    /// Sleeps for `duration`. Returns `None` if the node stops meanwhile.
    fn pause(&self, duration: Duration) -> Option<()> {
        (self.stopped.recv_timeout(duration) == Err(RecvTimeoutError::Timeout)).then_some(())
    }
}

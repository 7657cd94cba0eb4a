//! The processes of a test cluster's nodes, and the faults that stop them.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::options::Topic;
use super::rules::Rules;
use super::settings::Plan;
use super::{proxy, requests};
use crate::child::{Child, Launcher, STOP_MAX};
use crate::up::children::START_MAX;

const POLL: Duration = Duration::from_millis(5);

/// The node processes of a test cluster, with their proxies and fault rules. The methods take a
/// node's index, which is one below its id.
pub(super) struct Cluster {
    pub(crate) plan: Plan,
    pub(crate) rules: Arc<Rules>,
    launcher: Launcher,
    nodes: Vec<Mutex<Node>>,
}

/// A test node's process and the proxy in front of it.
#[derive(Default)]
struct Node {
    child: Option<Child>,
    proxy: Option<JoinHandle<()>>,
    is_paused: bool,
}

impl Node {
    /// Returns the process id, or `None` if the node has exited.
    fn pid(&mut self) -> Option<Pid> {
        self.child
            .take_if(|child| !matches!(child.process.try_wait(), Ok(None)));
        self.child
            .as_ref()
            .map(|child| Pid::from_child(&child.process))
    }

    /// Tells whether the test node's process is alive and not paused.
    fn is_running(&mut self) -> bool {
        self.pid().is_some() && !self.is_paused
    }
}

impl Cluster {
    /// Creates the test cluster that `plan` describes, with these fault injection rules. No node is
    /// started yet.
    pub(super) fn new(launcher: Launcher, plan: Plan, rules: Rules) -> Self {
        let nodes = plan.ports.iter().map(|_| Mutex::default()).collect();
        Self {
            plan,
            rules: Arc::new(rules),
            launcher,
            nodes,
        }
    }

    /// Starts all nodes of the test cluster and creates `topics`. Returns once every node is ready
    /// to serve those topics, consumer groups and transactions.
    pub(super) async fn start_all(&self, topics: &[Topic]) -> Result<(), String> {
        let count = self.nodes.len();
        (0..count).try_for_each(|index| self.spawn(index))?;
        let prepared = async {
            for index in 0..count {
                self.wait_until(index, |node| requests::check_broker_count(node, count))
                    .await?;
            }
            requests::create_topics(self.address(0), topics).await?;
            for index in 0..count {
                self.wait_until(index, |node| requests::check_serving(node, topics))
                    .await?;
            }
            Ok(())
        };

        let exited = async {
            loop {
                sleep(POLL).await;
                (0..count).try_for_each(|index| self.check_alive(index))?;
            }
        };
        tokio::select! {
            outcome = prepared => outcome,
            outcome = exited => outcome,
        }
    }

    /// Starts or unpauses a node, and waits until its replicas are in sync. It does not wait unless
    /// a majority of the voters is running, since the replicas could not get in sync.
    pub(super) async fn start(&self, index: usize) -> Result<(), String> {
        self.spawn(index)?;
        self.set_paused(index, false)?;
        if self.running().len() * 2 <= self.nodes.len() {
            return Ok(());
        }
        self.wait_until(index, |node| {
            requests::check_in_sync(node, index as i32 + 1)
        })
        .await
    }

    /// Kills the process of the node at `index`, and stops its proxy if it has one.
    pub(super) async fn kill(&self, index: usize) {
        let Node { child, proxy, .. } = std::mem::take(&mut *self.node(index));
        drop(child);
        if let Some(proxy) = proxy {
            proxy.abort();
            _ = proxy.await;
        }
    }

    /// Stops a node cleanly, or kills it if that takes too long, as `docker stop` does.
    pub(super) async fn stop(&self, index: usize) {
        if let Some(pid) = self.node(index).pid() {
            _ = (
                kill_process(pid, Signal::TERM),
                kill_process(pid, Signal::CONT),
            );
        }

        let exited = async {
            while self.node(index).pid().is_some() {
                sleep(POLL).await;
            }
        };
        _ = timeout(STOP_MAX, exited).await;
        self.kill(index).await;
    }

    /// Suspends the process of the node at `index` with `SIGSTOP`, or resumes it with `SIGCONT`.
    /// Fails if the node is not running.
    pub(super) fn set_paused(&self, index: usize, is_paused: bool) -> Result<(), String> {
        let mut node = self.node(index);
        let pid = node
            .pid()
            .ok_or_else(|| format!("node {} is stopped: start it first", index + 1))?;
        kill_process(
            pid,
            if is_paused {
                Signal::STOP
            } else {
                Signal::CONT
            },
        )
        .map_err(|error| error.to_string())?;

        if is_paused {
            _ = waitid(
                WaitId::Pid(pid),
                WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT,
            );
        }
        node.is_paused = is_paused;
        Ok(())
    }

    /// Kills all nodes, and waits until they have exited.
    pub(super) fn reap(&self) {
        (0..self.nodes.len()).for_each(|index| self.node(index).child = None);
    }

    /// Lists the internal listeners of the nodes that are neither stopped nor paused.
    pub(super) fn running(&self) -> Vec<SocketAddr> {
        (0..self.nodes.len())
            .filter(|index| self.node(*index).is_running())
            .map(|index| self.address(index))
            .collect()
    }

    /// Returns a node's id, state and client address as JSON.
    pub(super) fn describe(&self, index: usize) -> Value {
        let mut node = self.node(index);
        let state = node.pid().map_or(
            "stopped",
            |_| if node.is_paused { "paused" } else { "running" },
        );
        json!({ "id": index + 1, "state": state, "address": self.plan.ports[index].proxy.address })
    }

    /// Starts the process and the proxy of node `index`, unless they are already running.
    fn spawn(&self, index: usize) -> Result<(), String> {
        let mut node = self.node(index);
        let ports = &self.plan.ports[index];
        let failed = |error| format!("{}: {error}", name(index));
        if node.proxy.is_none() {
            node.proxy = Some(
                proxy::start(
                    ports.proxy.address,
                    ports.client.address,
                    Arc::clone(&self.rules),
                )
                .map_err(failed)?,
            );
        }

        if node.pid().is_none() {
            node.child = Some(
                self.launcher
                    .spawn(
                        &name(index),
                        &["test", super::NODE, &self.plan.files[index]],
                    )
                    .map_err(failed)?,
            );
        }
        Ok(())
    }

    /// Repeats `check` on the address of the test cluster's node `index` until it passes. Fails if
    /// the node exits, or after `START_MAX`.
    async fn wait_until<F: Future<Output = Result<(), String>>>(
        &self,
        index: usize,
        check: impl Fn(SocketAddr) -> F,
    ) -> Result<(), String> {
        let mut reason = "it does not respond".to_owned();
        let mut pause = POLL;
        let passed = async {
            while let Err(error) = check(self.address(index)).await {
                self.check_alive(index)?;
                reason = error;
                sleep(pause).await;
                pause += POLL / 10;
            }
            Ok(())
        };
        let outcome = timeout(START_MAX, passed).await;
        outcome.map_err(|_| {
            self.launcher.with_log_tail(
                &name(index),
                &format!("not ready after {START_MAX:?}: {reason}"),
            )
        })?
    }

    /// Fails if the process of the node at `index` has exited. The error includes the end of its
    /// log.
    fn check_alive(&self, index: usize) -> Result<(), String> {
        self.node(index)
            .pid()
            .map(drop)
            .ok_or_else(|| self.launcher.with_log_tail(&name(index), "it has exited"))
    }

    /// Returns the address of a node's internal listener, which bypasses the proxy and its fault
    /// rules.
    fn address(&self, index: usize) -> SocketAddr {
        self.plan.ports[index].internal.address
    }

    /// Locks and returns the test cluster's node at `index`.
    fn node(&self, index: usize) -> MutexGuard<'_, Node> {
        self.nodes[index]
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the name of the node at `index`: `node-1` for index 0.
fn name(index: usize) -> String {
    format!("node-{}", index + 1)
}

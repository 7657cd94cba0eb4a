//! The measurements that a node and its process give to `/metrics`.

use std::fmt::Debug;
use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use ottla_node::metrics::Measured;
use tokio::sync::oneshot;

use crate::system;

/// A node that can be measured.
pub trait Metered: Debug + Send + Sync + 'static {
    /// Has every shard say what it has measured; the answer comes when all have.
    fn measure(&self) -> oneshot::Receiver<Vec<Measured>>;
    /// Whether clients had better come here: the cluster has let the broker in, it has caught up,
    /// and it does not leave. A node that is no broker is ready.
    fn is_ready(&self) -> bool;
    /// All of it as text, with what the node knows besides.
    fn exposition(&self, shards: &[Measured], process: &Process) -> String;
}

/// What the system knows of this process.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// CPU time, in s.
    pub cpu_seconds: f64,
    /// Memory that is resident, in bytes; 0 where the system does not say.
    pub resident_bytes: u64,
    /// Files and sockets that are open; 0 where the system does not say.
    pub open_files: usize,
    /// When it began, in s since 1970.
    pub started_at: f64,
}

static STARTED_AT: LazyLock<f64> =
    LazyLock::new(|| SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64());

/// To be called when the process begins.
pub fn begin() {
    LazyLock::force(&STARTED_AT);
}

impl Process {
    /// As it is now.
    pub(crate) fn now() -> Self {
        let cpu = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
        Self {
            cpu_seconds: cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9,
            resident_bytes: system::resident_bytes(),
            open_files: system::open_files(),
            started_at: *STARTED_AT,
        }
    }
}

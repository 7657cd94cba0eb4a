//! The disk of a simulated machine: plain memory in the playground, devices with faults in tests.

use ottla_base::rng::Rng;
use ottla_base::time::Now;
use ottla_log::LogStore;
use ottla_log::memory::{Content, Inode, MemoryStore};
pub use ottla_log::sim_disk::SimDisk;
pub(crate) use ottla_log::sim_disk::{DiskFile, DiskOp, Trouble};
use ottla_log::sim_disk::{Losses, PendingSync};
use ottla_node::config::BrokerConfig;
use ottla_node::machine::{SyncOutcome, SyncTarget};
use ottla_node::quorum::{self, FormatError, FormatOptions};
use ottla_protocol::Uuid;

/// A store that tracks which of its data is durable.
pub trait Disk: LogStore + Clone {
    /// The data that a running sync will make durable.
    type Pending: Clone + std::fmt::Debug;

    /// Begins a sync, which covers only the writes made so far.
    fn begin_sync(&mut self, targets: &[SyncTarget<Self>]) -> Self::Pending;

    /// Completes a sync, which either makes the covered data durable or fails.
    fn synced(&mut self, pending: Self::Pending) -> SyncOutcome;

    /// Applies a power loss, which may drop unsynced data. The process must already be gone.
    fn power_loss(&mut self, rng: &mut Rng) -> Losses;

    /// Formats the disk for a node, and syncs the result. Returns the cluster id, and the path and
    /// id of each formatted directory.
    fn format(
        &mut self,
        rng: &mut Rng,
        config: &BrokerConfig,
        options: &FormatOptions,
    ) -> Result<(String, Vec<(String, Uuid)>), FormatError> {
        let formatted = quorum::format(self, Now::default(), rng, config, options)?;
        let files = formatted.sync.files.into_iter().map(SyncTarget::File);
        let directories = formatted
            .sync
            .directories
            .into_iter()
            .map(SyncTarget::Directory);
        let pending = self.begin_sync(&files.chain(directories).collect::<Vec<_>>());
        self.synced(pending);
        Ok((formatted.cluster_id, formatted.directories))
    }

    /// Takes the snapshot of the disk made when an injected crash interrupted the process's writes.
    /// Returns `None` if there was no such crash.
    fn take_remains(&mut self) -> Option<Self> {
        None
    }
}

/// A simple disk: names are durable at once, and a power loss keeps the synced content of files.
impl Disk for MemoryStore {
    type Pending = Vec<(Inode, Content)>;

    fn begin_sync(&mut self, targets: &[SyncTarget<Self>]) -> Self::Pending {
        let inodes = targets.iter().flat_map(|target| match target {
            SyncTarget::File(inode) => vec![*inode],
            SyncTarget::Directory(_) => Vec::new(),
            SyncTarget::Tree(path) => self.files_below(path).collect(),
        });
        inodes
            .filter_map(|inode| Some((inode, self.content(inode)?.clone())))
            .collect()
    }

    fn synced(&mut self, pending: Self::Pending) -> SyncOutcome {
        pending
            .into_iter()
            .for_each(|(inode, content)| self.keep(inode, content));
        SyncOutcome::Done
    }

    fn power_loss(&mut self, _: &mut Rng) -> Losses {
        Losses {
            files: self.forget(),
            entries: 0,
        }
    }
}

impl Disk for SimDisk {
    type Pending = Vec<PendingSync>;

    fn begin_sync(&mut self, targets: &[SyncTarget<Self>]) -> Self::Pending {
        SimDisk::begin_sync(self, targets)
    }

    fn synced(&mut self, pending: Self::Pending) -> SyncOutcome {
        SimDisk::synced(self, pending)
    }

    fn power_loss(&mut self, rng: &mut Rng) -> Losses {
        SimDisk::power_loss(self, rng)
    }

    fn take_remains(&mut self) -> Option<Self> {
        SimDisk::take_remains(self)
    }
}

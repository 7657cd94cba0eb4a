//! Syncs files in the background.

use std::sync::Arc;
use std::thread::Builder;

use crossbeam_channel::{Receiver, Sender, unbounded};
use ottla_log::StoreError;
use ottla_node::broker::router;
use ottla_node::machine::{SyncCompletion, SyncOutcome, SyncTarget};
use tokio::runtime::Handle;

use super::Driver;
use super::disks::DiskGroup;
use super::ready::ReadyQueue;
use crate::store::{Durable, File};

/// The threads that sync files. They start before they are needed, since the system may refuse a
/// new thread later.
#[derive(Debug)]
pub(super) struct Syncer<S: Durable> {
    pub(super) group: DiskGroup,
    queue: Sender<Job<S>>,
}

type Job<S> = ((Vec<SyncTarget<S>>, SyncCompletion), Arc<Driver<S>>);

impl<S: Durable> Syncer<S> {
    /// Starts a thread for each of the `stores`, which exits when the syncer is dropped.
    ///
    /// A sole thread handles the requests that arrive during a sync together, with each file synced
    /// once. Several threads take one request each, so that none waits for another.
    pub(super) fn start(
        runtime: &Handle,
        group: DiskGroup,
        stores: Vec<S>,
    ) -> Result<Self, String> {
        let (queue, jobs) = unbounded();
        let together_max = if stores.len() == 1 { usize::MAX } else { 1 };
        for store in stores {
            let runtime = runtime.clone();
            let jobs = jobs.clone();
            let started = Builder::new().name("ottla-sync".into()).spawn(move || {
                let _runtime = runtime.enter();
                run_sync_thread(&jobs, together_max, group, &store);
            });
            started.map_err(|error| format!("no threads: {error}"))?;
        }
        Ok(Self { group, queue })
    }

    /// Queues `targets` to be synced to disk by the sync thread. Afterwards the completion `then`
    /// is delivered to `driver`.
    pub(super) fn add(
        &self,
        targets: Vec<SyncTarget<S>>,
        then: SyncCompletion,
        driver: Arc<Driver<S>>,
    ) {
        // The thread exits early only by a panic, which stops the node.
        let _ = self.queue.send(((targets, then), driver));
    }
}

/// Runs the thread that syncs files to disk for the disk group `own`. It handles up to
/// `together_max` waiting jobs as one batch, and sends each outcome to the machine that asked.
fn run_sync_thread<S: Durable>(
    jobs: &Receiver<Job<S>>,
    together_max: usize,
    own: DiskGroup,
    store: &S,
) {
    while let Ok((first, driver)) = jobs.recv() {
        let group: Vec<_> = std::iter::once(first)
            .chain(jobs.try_iter().map(|(sync, _)| sync))
            .take(together_max)
            .collect();
        let outcomes = sync_all(store, &group);
        let mut ready = ReadyQueue::for_io_thread();
        ready.group = Some(own);
        for ((_, then), outcome) in group.iter().zip(outcomes) {
            driver.post(router::synced(*then, outcome), &mut ready);
        }
        driver.run(ready);
    }
}

/// The most threads that sync concurrently. The file system commits their syncs together.
const AT_ONCE_MAX: usize = 8;

/// Syncs each target of a group once, and returns one outcome for each request. Files go before
/// directories, so that no directory entry is durable before its file.
pub(super) fn sync_all<S: Durable>(
    store: &S,
    group: &[(Vec<SyncTarget<S>>, SyncCompletion)],
) -> Vec<SyncOutcome> {
    let mut files: Vec<&File> = Vec::new();
    let mut directories: Vec<&str> = Vec::new();
    let mut trees: Vec<&str> = Vec::new();
    for target in group.iter().flat_map(|(targets, _)| targets) {
        match target {
            SyncTarget::File(file) => files.push(file),
            SyncTarget::Directory(path) => directories.push(path),
            SyncTarget::Tree(path) => trees.push(path),
        }
    }

    files.sort_unstable_by_key(|file| file.key());
    files.dedup_by_key(|file| file.key());
    for paths in [&mut directories, &mut trees] {
        paths.sort_unstable();
        paths.dedup();
    }

    let of_trees = sync_concurrently(&trees, |path| outcome(store.sync_tree(path)));
    let of_files = sync_concurrently(&files, |file| outcome(store.sync_file(file)));
    let of_directories =
        sync_concurrently(&directories, |path| outcome(store.sync_directory(path)));
    let of = |target: &SyncTarget<S>| match target {
        SyncTarget::File(file) => {
            let at = files
                .binary_search_by_key(&file.key(), |file| file.key())
                .ok()?;
            of_files.get(at)
        }
        SyncTarget::Directory(path) => {
            of_directories.get(directories.binary_search(&path.as_str()).ok()?)
        }
        SyncTarget::Tree(path) => of_trees.get(trees.binary_search(&path.as_str()).ok()?),
    };

    let of_all = |targets: &[SyncTarget<S>]| {
        let failed = targets
            .iter()
            .filter_map(of)
            .find(|outcome| **outcome != SyncOutcome::Done);
        failed.cloned().unwrap_or(SyncOutcome::Done)
    };
    group.iter().map(|(targets, _)| of_all(targets)).collect()
}

/// Syncs all targets, several at a time, and returns the outcomes in order.
fn sync_concurrently<T: Sync>(
    targets: &[T],
    sync: impl Fn(&T) -> SyncOutcome + Sync,
) -> Vec<SyncOutcome> {
    let per_thread = targets.len().div_ceil(AT_ONCE_MAX).max(1);
    if targets.len() <= 2 {
        return targets.iter().map(sync).collect();
    }
    std::thread::scope(|scope| {
        let sync = &sync;
        let all = move |part: &[T]| part.iter().map(sync).collect::<Vec<_>>();
        let threads: Vec<_> = targets
            .chunks(per_thread)
            .map(|part| (part, Builder::new().spawn_scoped(scope, move || all(part))))
            .collect();
        let failed = |len| vec![SyncOutcome::Failed("a sync panicked".to_owned()); len];
        let outcomes = threads.into_iter().flat_map(|(part, thread)| match thread {
            Ok(thread) => thread.join().unwrap_or_else(|_| failed(part.len())),
            // The system refused a thread, so sync on this one.
            Err(_) => all(part),
        });
        outcomes.collect()
    })
}

/// Converts the result of a sync. A file that was removed meanwhile counts as synced.
fn outcome(synced: Result<(), StoreError>) -> SyncOutcome {
    match synced {
        // A file that was removed meanwhile needs no durability any more.
        Ok(()) | Err(StoreError::NotFound) => SyncOutcome::Done,
        Err(error) => SyncOutcome::Failed(error.to_string()),
    }
}

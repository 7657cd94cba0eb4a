//! Leaves no process and no directory behind, however `ottla test` ends.
//!
//! All nodes and parts are in the process group of a cleanup process, which waits for its parent to
//! die. If both are killed, the directory's lock is free, and the next run removes the directory.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use rustix::process::{Pid, Signal, geteuid, getpid, kill_process_group};
use tokio::signal::unix::{SignalKind, signal};

use super::processes::{send_signal, with_descendants};
use crate::child::{Child, Launcher};

/// A directory's name is one of these and 32 hexadecimal digits.
const TEMPORARY: &str = "ottla-test-cluster-";
const KEPT: &str = "ottla-kept-cluster-";
/// A process that is being killed may still hold the lock, or create one more file.
const REMOVAL_ATTEMPTS: usize = 100;
const REMOVAL_PAUSE: Duration = Duration::from_millis(20);

/// The temporary directory and the process group of a test cluster. Dropping it kills the
/// processes, and removes the directory unless that is to be kept.
pub(super) struct Workspace {
    pub path: String,
    pub(crate) launcher: Launcher,
    cleanup: Child,
    lock: Option<File>,
}

impl Workspace {
    /// Creates a test cluster's directory and cleanup process, after removing the directories that
    /// earlier runs abandoned. With `is_kept`, the directory outlives the run.
    pub(super) fn create(is_kept: bool) -> Result<Self, String> {
        let parent = std::env::temp_dir();
        let failed = |error| {
            format!(
                "{}: {error}. Name another directory in TMPDIR",
                parent.display()
            )
        };
        let absolute = Path::new(".")
            .join(&parent)
            .canonicalize()
            .map_err(failed)?;
        let absolute = absolute.to_str().filter(|path| !path.contains(','));
        let absolute =
            absolute.ok_or_else(|| failed(io::Error::other("log.dirs cannot hold this name")))?;
        for entry in fs::read_dir(absolute).into_iter().flatten().flatten() {
            _ = remove_if_abandoned(&entry.path());
        }

        let prefix = if is_kept { KEPT } else { TEMPORARY };
        let path = format!(
            "{absolute}/{prefix}{:032x}",
            ottla_process::rng().uuid().as_u128()
        );
        let mut launcher = Launcher::of_this_binary()?;
        let cleanup = launcher.spawn(super::CLEANUP, &["test", super::CLEANUP, &path]);
        let cleanup = cleanup.map_err(|error| format!("no process can be started: {error}"))?;
        launcher.process_group = cleanup.process.id().cast_signed();
        launcher.directory = Some(path.clone().into());
        Ok(Self {
            lock: Some(create_locked(&path).map_err(failed)?),
            path,
            launcher,
            cleanup,
        })
    }

    /// Registers the user's command with the cleanup process, which kills it if `ottla test` dies.
    /// `target` is its process id, its negated process group id, or 0 for no command.
    pub(super) fn set_command(&self, target: i32) {
        _ = (&self.cleanup.socket).write_all(format!("{target}\n").as_bytes());
    }

    /// Kills the processes that were started for the test cluster.
    pub(super) fn kill_children(&self) {
        kill_members(Pid::from_child(&self.cleanup.process));
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        drop(self.lock.take());
        finish(
            Path::new(&self.path),
            Pid::from_child(&self.cleanup.process),
        );
    }
}

/// Runs the cleanup process, which waits for `ottla test` to end. It then kills the user's command
/// and the cluster's processes, and removes `directory` unless it is to be kept.
pub(super) fn run(directory: &str) -> Result<ExitCode, String> {
    let survived = [
        SignalKind::user_defined1(),
        SignalKind::hangup(),
        SignalKind::terminate(),
        SignalKind::interrupt(),
    ];
    survived
        .into_iter()
        .try_for_each(|kind| signal(kind).map(drop))
        .map_err(|error| error.to_string())?;

    let command = io::stdin()
        .lines()
        .map_while(Result::ok)
        .last()
        .and_then(|line| line.parse().ok());
    for target in command.into_iter().flat_map(with_descendants) {
        send_signal(target, Signal::KILL);
    }
    kill_members(getpid());
    finish(Path::new(directory), getpid());
    Ok(ExitCode::SUCCESS)
}

/// Kills the test cluster's nodes and services, even paused ones. Their process group gets SIGUSR1
/// rather than SIGKILL, so that the cleanup process in the same group can survive.
fn kill_members(group: Pid) {
    _ = (
        kill_process_group(group, Signal::USR1),
        kill_process_group(group, Signal::CONT),
    );
}

/// Cleans up after a test cluster. Removes its data directory, unless that is to be kept, and then
/// kills its process group.
fn finish(directory: &Path, group: Pid) {
    for _ in 0..REMOVAL_ATTEMPTS {
        if remove_if_abandoned(directory).is_ok() || !directory.exists() {
            break;
        }
        std::thread::sleep(REMOVAL_PAUSE);
    }

    if directory.exists() {
        _ = writeln!(
            io::stderr(),
            "The data and the logs are kept in {}",
            directory.display()
        );
    }
    _ = kill_process_group(group, Signal::KILL);
}

/// Creates a private directory, and returns a handle that locks it, so that other runs do not
/// remove it as abandoned.
fn create_locked(path: &str) -> io::Result<File> {
    // Until it is locked, another run may take the directory for abandoned.
    loop {
        DirBuilder::new().mode(0o700).create(path)?;
        let locked = File::open(path).and_then(|directory| directory.lock().map(|()| directory));
        if Path::new(path).exists() {
            return locked;
        }
    }
}

/// Deletes `path` if it is the directory of a temporary test cluster and belongs to the current
/// user. Other paths are left alone. Fails if a running test still holds the directory's lock.
fn remove_if_abandoned(path: &Path) -> io::Result<()> {
    let digits = path
        .file_name()
        .and_then(|name| name.to_str()?.strip_prefix(TEMPORARY))
        .unwrap_or_default();
    if digits.len() != 32 || !digits.chars().all(|digit| digit.is_ascii_hexdigit()) {
        return Ok(());
    }

    let metadata = path.symlink_metadata()?;
    if metadata.is_dir() && metadata.uid() == geteuid().as_raw() {
        let directory = File::open(path)?;
        directory.try_lock()?;
        // The owner may have made it again, after another run had removed it.
        if directory.metadata()?.ino() == path.metadata()?.ino() {
            fs::remove_dir_all(path)?;
        }
    }
    Ok(())
}

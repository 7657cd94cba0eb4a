//! One process for each log directory: `.lock`, as Apache Kafka has it.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use ottla_log::file_names::{DirName, PARTITION_METADATA};
use ottla_node::config::BrokerConfig;
use ottla_node::quorum::{self, FormatOptions, in_use};
use ottla_process::private;
use rustix::fs::FlockOperation;

use super::FileStore;

const LOCK_FILE: &str = ".lock";

/// The file locks on a node's directories, held until this is dropped.
#[derive(Debug)]
pub struct DirectoryLocks {
    _files: Vec<File>,
}

impl DirectoryLocks {
    /// Locks the usable log directories of a starting node. A directory that has no lock file yet
    /// is left untouched until the startup checks have passed.
    pub fn for_start(config: &BrokerConfig) -> Result<Self, String> {
        let take =
            |directories: &[String]| Self::take_usable(directories.iter().map(String::as_str));
        let locks = Self::for_node(config, take, || {
            quorum::check_start(&mut FileStore::for_reading(), config)
        })?;
        for directory in quorum::log_dirs(config) {
            // The node reports a directory that it cannot use.
            _ = make_contents_private(Path::new(&directory));
        }
        Ok(locks)
    }

    /// Locks all of a node's storage directories for formatting. Missing lock files are created
    /// only after the format's checks have passed, so that a refused format leaves nothing behind.
    pub fn for_format(config: &BrokerConfig, options: &FormatOptions) -> Result<Self, String> {
        let take = |directories: &[String]| Self::take(directories.iter().map(String::as_str));
        Self::for_node(config, take, || {
            quorum::check_format(&mut FileStore::for_reading(), config, options)
        })
    }

    /// Locks all of a node's log directories, using `take` to acquire the locks. A directory
    /// without a lock file may be the empty mount point of a missing disk, which must not be
    /// written to. So `check` must succeed before any such directory is locked.
    fn for_node(
        config: &BrokerConfig,
        take: fn(&[String]) -> Result<Self, String>,
        check: impl FnOnce() -> Result<(), String>,
    ) -> Result<Self, String> {
        refuse_aliases(&config.log_dirs)?;
        let has_lock = |directory: &String| Path::new(directory).join(LOCK_FILE).exists();
        let (used, new): (Vec<_>, Vec<_>) =
            quorum::log_dirs(config).into_iter().partition(has_lock);
        let mut locks = take(&used)?;
        if !new.is_empty() {
            check()?;
            locks._files.extend(take(&new)?._files);
            refuse_aliases(&config.log_dirs)?;
        }
        Ok(locks)
    }

    /// Locks every directory, creating any that is missing. The error is a message for the user.
    pub fn take<'a>(directories: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        let files = directories
            .into_iter()
            .map(|directory| lock(directory)?)
            .collect::<Result<_, _>>()?;
        Ok(Self { _files: files })
    }

    /// Locks each usable log directory against other processes. Unusable directories are skipped,
    /// because the node detects those itself and may be able to run without them.
    pub(crate) fn take_usable<'a>(
        directories: impl IntoIterator<Item = &'a str>,
    ) -> Result<Self, String> {
        let mut files = Vec::new();
        for directory in directories {
            files.extend(lock(directory)?);
        }
        Ok(Self { _files: files })
    }

    /// Takes shared locks that keep brokers out while a tool reads the directories. It creates
    /// nothing: a directory without a lock file is skipped.
    pub fn share<'a>(directories: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        let mut files = Vec::new();
        for directory in directories {
            let Ok(file) = File::open(Path::new(directory).join(LOCK_FILE)) else {
                continue;
            };
            // A file system without locks has no broker on it.
            match rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
                Err(rustix::io::Errno::AGAIN | rustix::io::Errno::ACCESS) => {
                    return Err(in_use(directory));
                }
                _ => files.push(file),
            }
        }
        Ok(Self { _files: files })
    }
}

/// Replaces `metadata.log.dir` with an entry of `log.dirs`, if the two paths lead to the same
/// directory.
pub(crate) fn unify_metadata_dir(config: &mut BrokerConfig) {
    if let Some(alias) = config
        .log_dirs
        .iter()
        .find(|other| is_same_directory(other, &config.metadata_log_dir))
    {
        config.metadata_log_dir.clone_from(alias);
    }
}

/// Fails if two paths name the same directory.
fn refuse_aliases(directories: &[String]) -> Result<(), String> {
    for (index, directory) in directories.iter().enumerate() {
        if let Some(alias) = directories
            .iter()
            .take(index)
            .find(|other| is_same_directory(other, directory))
        {
            return Err(format!(
                "log.dirs: {alias} and {directory} are the same directory. Name it once"
            ));
        }
    }
    Ok(())
}

/// Tells whether two paths name one directory, also through links and bind mounts.
fn is_same_directory(one: &str, other: &str) -> bool {
    let inode = |path| {
        std::fs::metadata(path)
            .ok()
            .map(|found| (found.dev(), found.ino()))
    };
    let absolute = |path| std::path::absolute(path).ok();
    absolute(one) == absolute(other) || inode(one).is_some_and(|found| Some(found) == inode(other))
}

/// Locks a directory. The outer error means that another process holds the lock, the inner one that
/// the directory is unusable.
fn lock(directory: &str) -> Result<Result<File, String>, String> {
    let opened = create(Path::new(directory)).and_then(|()| {
        let path = Path::new(directory).join(LOCK_FILE);
        OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(path)
    });
    let failed =
        |error: std::io::Error| format!("{directory}: cannot be used as a log directory: {error}");
    let file = match opened {
        Ok(file) => file,
        Err(error) => return Ok(Err(failed(error))),
    };
    match rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Ok(file)),
        Err(rustix::io::Errno::AGAIN | rustix::io::Errno::ACCESS) => Err(in_use(directory)),
        Err(error) => Ok(Err(failed(error.into()))),
    }
}

/// Takes other users' permissions from the folders and files with records in a log directory. The
/// directory itself may be the user's, so it keeps its mode.
fn make_contents_private(directory: &Path) -> std::io::Result<()> {
    if private::is_private(&directory.metadata()?) {
        return Ok(());
    }
    for entry in directory.read_dir()? {
        let entry = entry?;
        let (name, path) = (entry.file_name(), entry.path());
        let name = name.to_string_lossy();
        let is_replica =
            || DirName::parse(&name) != DirName::Other && path.join(PARTITION_METADATA).exists();
        if name.starts_with(".ottla_") || name == "bootstrap.checkpoint" || is_replica() {
            // A file of another user stays as it is.
            _ = private::close(&path);
        }
    }
    Ok(())
}

/// Creates a directory and its missing parents, synced so that they survive a power loss.
fn create(directory: &Path) -> std::io::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }
    let parent = match directory.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    create(parent)?;
    private::create_folder(directory)?;
    File::open(parent)?.sync_all()
}

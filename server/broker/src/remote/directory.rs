//! Objects as files. A file is written under its final name: no reader knows of it before its copy
//! has finished, and a temporary file would outlive a kill.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};

use bytes::Bytes;
use ottla_node::remote::StoreFailure;
use ottla_process::private;

use super::{Objects, Parts};

/// An object store for tiered storage that keeps each object as a file below a directory.
pub(super) struct Directory {
    /// The store's directory. While it is absent, as when its volume is not mounted, the store is
    /// unavailable, not empty.
    root: PathBuf,
    /// Whether the cluster has tiered before, so that a missing root must not be created.
    is_in_use: bool,
    /// A lock that keeps an empty folder from being removed just before it gets a file.
    folders: RwLock<()>,
}

impl Directory {
    /// Creates a remote store that keeps its objects as files below `root`. `is_in_use` says that
    /// the cluster has already uploaded segments. A missing `root` then means that the store is
    /// unavailable rather than empty, so it is not created.
    pub(super) fn new(root: PathBuf, is_in_use: bool) -> Self {
        Self {
            root,
            is_in_use,
            folders: RwLock::default(),
        }
    }

    /// Returns the path of the file that holds the object `key`, under the directory that serves as
    /// the remote store.
    fn path(&self, key: &str) -> PathBuf {
        self.root.join(key.trim_start_matches('/'))
    }

    /// Returns the parent folders of `path` below the store's root, innermost first.
    fn folders_of<'a>(&self, path: &'a Path) -> impl Iterator<Item = &'a Path> {
        path.ancestors()
            .skip(1)
            .take_while(|folder| *folder != self.root)
    }

    /// Wraps an I/O error as a failure that says that this directory, the remote store, is
    /// unavailable.
    fn unavailable(&self, error: io::Error) -> StoreFailure {
        StoreFailure::Unavailable(format!(
            "the remote store {} is unavailable: {error}",
            self.root.display()
        ))
    }

    /// Creates a file and its parent folders. Fails if the store's root directory is missing.
    fn create(&self, path: &Path) -> io::Result<File> {
        let _kept = self.folders.read().unwrap_or_else(PoisonError::into_inner);
        fs::metadata(&self.root)?;
        path.parent().map_or(Ok(()), private::create_folder)?;
        private::create_file(path)
    }
}

impl Objects for Directory {
    fn name(&self, key: &str) -> String {
        self.path(key).display().to_string()
    }

    fn check(&self, _: &str) -> Result<(), StoreFailure> {
        if self.is_in_use {
            fs::metadata(&self.root).map_err(|error| self.unavailable(error))?;
        }

        let checked = private::create_folder(&self.root).and_then(|()| {
            Ok(rustix::fs::access(
                &self.root,
                rustix::fs::Access::WRITE_OK,
            )?)
        });
        checked.map_err(|error| {
            StoreFailure::Refused(format!(
                "{} is no writable directory: {error}",
                self.root.display()
            ))
        })
    }

    fn put(&self, key: &str, parts: Parts<'_>) -> Result<(), StoreFailure> {
        let path = self.path(key);
        let mut file = self
            .create(&path)
            .map_err(|error| self.unavailable(error))?;
        for part in parts {
            // A gigabyte of dirty pages would stall the appends of local partitions.
            file.write_all(&part?)
                .and_then(|()| file.sync_data())
                .map_err(|error| self.unavailable(error))?;
        }

        let mut folders = self.folders_of(&path).chain([&*self.root]);
        folders
            .try_for_each(|folder| File::open(folder)?.sync_all())
            .map_err(|error| self.unavailable(error))
    }

    fn get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        into: &mut Vec<u8>,
    ) -> Result<(), StoreFailure> {
        let Range { start, end } = range.unwrap_or(0..u64::MAX);
        let read = File::open(self.path(key)).and_then(|mut file| {
            file.seek(SeekFrom::Start(start))?;
            file.take(end - start).read_to_end(into)
        });
        read.map(drop)
            .map_err(|error| match (self.root.is_dir(), error.kind()) {
                (false, _) => self.unavailable(error),
                (true, ErrorKind::NotFound) => {
                    StoreFailure::Refused(format!("{} is missing", self.name(key)))
                }
                (true, _) => StoreFailure::Refused(format!("{}: {error}", self.name(key))),
            })
    }

    /// The tag is the content itself.
    fn get_tagged(&self, key: &str) -> Result<Option<(Bytes, String)>, StoreFailure> {
        match fs::read(self.path(key)) {
            Ok(content) => Ok(Some((
                content.clone().into(),
                String::from_utf8_lossy(&content).into_owned(),
            ))),
            Err(error) if error.kind() == ErrorKind::NotFound && self.root.is_dir() => Ok(None),
            Err(error) => Err(self.unavailable(error)),
        }
    }

    fn put_if(&self, key: &str, content: Bytes, tag: Option<&str>) -> Result<bool, StoreFailure> {
        let path = self.path(key);
        let unique =
            ottla_process::seed().map_err(|error| StoreFailure::Unavailable(error.to_string()))?;
        let temporary = self.path(&format!("{key}.{unique:x}.tmp"));
        let replace = || -> io::Result<bool> {
            let mut file = self.create(&temporary)?;
            file.write_all(&content)?;
            file.sync_data()?;
            let folder = File::open(path.parent().unwrap_or(&self.root))?;
            // Some network file systems cannot lock a folder. Two writers may then both succeed.
            let is_busy = matches!(folder.try_lock(), Err(fs::TryLockError::WouldBlock));
            if is_busy
                || !self
                    .get_tagged(key)
                    .is_ok_and(|found| found.map(|(_, tag)| tag).as_deref() == tag)
            {
                return Ok(false);
            }

            fs::rename(&temporary, &path)?;
            _ = folder.unlock();
            folder.sync_all().map(|()| true)
        };
        let replaced = replace();
        _ = fs::remove_file(&temporary);
        replaced.map_err(|error| self.unavailable(error))
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreFailure> {
        let entries = match fs::read_dir(self.path(folder))
            .and_then(io::Result::<Vec<_>>::from_iter)
        {
            Err(error) if error.kind() == ErrorKind::NotFound && self.root.is_dir() => Vec::new(),
            entries => entries.map_err(|error| self.unavailable(error))?,
        };
        let mut keys = Vec::new();

        for entry in entries
            .iter()
            .filter(|entry| entry.file_name() != "lost+found")
        {
            let key = format!("{folder}{}", entry.file_name().to_string_lossy());
            keys.extend(if entry.path().is_dir() {
                self.list(&format!("{key}/"))?
            } else {
                vec![key]
            });
        }
        Ok(keys)
    }

    fn delete(&self, key: &str) -> Result<(), StoreFailure> {
        let path = self.path(key);
        if let Err(error) = fs::remove_file(&path)
            && (error.kind() != ErrorKind::NotFound || !self.root.is_dir())
        {
            return Err(self.unavailable(error));
        }
        let _alone = self.folders.write().unwrap_or_else(PoisonError::into_inner);
        self.folders_of(&path)
            .for_each(|folder| _ = fs::remove_dir(folder));
        Ok(())
    }
}

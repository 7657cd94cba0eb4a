//! [`Files`]: the files written from terminals, and the brokers' logs.

use std::sync::Arc;

use ottla_base::small_map::{SmallMap, SmallSet};

use super::logs::Logs;
use super::shell::below;

/// The total size of all files.
pub const BYTES_MAX: usize = 1 << 20;
/// The total size with the editor's files. A browser's local storage holds less.
const STORED_BYTES_MAX: usize = 16 << 20;
/// The most files, directories and links together, since their paths take room too.
const NAMES_MAX: usize = 1_000;
const PATH_BYTES_MAX: usize = 1_024;

/// The in-memory file system of the playground's terminals: text files, directories and symbolic
/// links, by absolute path.
#[derive(Clone, Debug, Default)]
pub struct Files {
    /// The checkpoints of a session share each text.
    texts: SmallMap<String, Arc<str>>,
    /// The directories that were created explicitly. A file's parents exist without an entry.
    directories: SmallSet<String>,
    /// The targets of symbolic links.
    links: SmallMap<String, String>,
    changes: u64,
    /// A step that starts Kafka was skipped, so an unknown port is one of a tutorial's own brokers.
    pub(crate) follows_tutorial: bool,
    /// The name that `docker run` has given the first broker's container.
    pub(crate) container: Option<String>,
    /// The disks were formatted anew, and the playground has not yet forgotten the old cluster.
    pub(crate) has_new_cluster: bool,
    pub logs: Logs,
    /// The output of `ottla lag`, as of the last look at the groups.
    pub lag: String,
}

impl Files {
    /// Returns the text of a file in the playground's simulated file system, or `None` if it does
    /// not exist.
    pub fn read(&self, path: &str) -> Option<&str> {
        self.texts.get(path).map(|text| &**text)
    }

    /// Creates or replaces a file. The error is worded as the operating system's.
    pub fn write(&mut self, path: String, text: String) -> Result<(), String> {
        self.write_within(path, text, BYTES_MAX)
    }

    /// Restores a file from the browser's storage into the playground's file system. The total size
    /// may exceed the usual limit, `BYTES_MAX`, so that an oversized file still appears and the
    /// user can delete it.
    pub(crate) fn write_stored(&mut self, path: String, text: String) -> Result<(), String> {
        self.write_within(path, text, STORED_BYTES_MAX)
    }

    /// Creates or replaces a file. Fails if all files together would exceed `bytes_max`, or a new
    /// file would break the limit on file count or path length.
    fn write_within(&mut self, path: String, text: String, bytes_max: usize) -> Result<(), String> {
        let others = self.texts.iter().filter(|(other, _)| **other != path);
        if others.map(|(_, text)| text.len()).sum::<usize>() + text.len() > bytes_max {
            return Err(format!("{path}: No space left on device"));
        }
        if !self.texts.contains_key(&path) {
            self.check_room(&path)?;
        }
        self.texts.insert(path, text.into());
        self.changes += 1;
        Ok(())
    }

    /// Removes a file. False if it did not exist.
    pub fn remove(&mut self, path: &str) -> bool {
        self.changes += 1;
        self.texts.remove(path).is_some()
    }

    /// Removes a link, a file, or a directory with all in it. False if there was none.
    pub(crate) fn remove_all(&mut self, path: &str) -> bool {
        let before = self.entry_count();
        let stays = |other: &String| below(path, other).is_none();
        self.texts.retain(|other, _| stays(other));
        self.links.retain(|other, _| stays(other));
        self.directories.retain(stays);
        self.changes += 1;
        self.entry_count() < before
    }

    /// Creates a directory in the playground's simulated file system. Fails if a file has that
    /// path, or if there is no room.
    pub(crate) fn make_directory(&mut self, path: String) -> Result<(), String> {
        if self.texts.contains_key(&path) {
            return Err(format!("{path}: File exists"));
        }
        self.check_room(&path)
            .map(|()| _ = self.directories.insert(path))
    }

    /// Iterates over the paths of the playground's directories and links.
    pub(crate) fn directories(&self) -> impl Iterator<Item = &str> {
        self.directories
            .iter()
            .chain(self.links.keys())
            .map(String::as_str)
    }

    /// Creates a symbolic link at `path` that points to `target`.
    pub(crate) fn link(&mut self, path: String, target: &str) -> Result<(), String> {
        self.check_room(&path)
            .map(|()| _ = self.links.insert(path, target.to_owned()))
    }

    pub(crate) fn is_link(&self, path: &str) -> bool {
        self.links.contains_key(path)
    }

    /// Tells whether a directory exists, either because it was created or because there is a file
    /// or directory under it.
    pub(crate) fn has_directory(&self, directory: &str) -> bool {
        self.directories
            .iter()
            .chain(self.texts.keys())
            .any(|path| below(directory, path).is_some())
    }

    /// Resolves the symbolic link that a path leads through, if there is one.
    pub(crate) fn follow_link(&self, path: String) -> String {
        let linked = self
            .links
            .iter()
            .find_map(|(link, target)| Some(format!("{target}/{}", below(link, &path)?)));
        linked.unwrap_or(path)
    }

    /// Returns the path and contents of each file under the directory.
    pub(crate) fn all_below(&self, directory: &str) -> impl Iterator<Item = (&str, &str)> {
        self.all()
            .filter(move |(path, _)| below(directory, path).is_some())
    }

    /// Counts the files, directories and links.
    fn entry_count(&self) -> usize {
        self.texts.len() + self.directories.len() + self.links.len()
    }

    /// Fails if the limit on the number of files is reached, or the path is too long.
    fn check_room(&self, path: &str) -> Result<(), String> {
        if self.entry_count() < NAMES_MAX && path.len() <= PATH_BYTES_MAX {
            Ok(())
        } else {
            Err(format!(
                "at most {NAMES_MAX} files in a tab, with paths of {PATH_BYTES_MAX} bytes"
            ))
        }
    }

    /// Returns a counter that grows with every write or removal of a file.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// All paths, with their texts.
    pub fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        self.texts
            .iter()
            .map(|(path, text)| (path.as_str(), &**text))
    }

    /// Lists the names of the files directly in a directory.
    pub fn within(&self, directory: &str) -> impl Iterator<Item = &str> {
        let below = format!("{}/", directory.trim_end_matches('/'));
        let names = self
            .texts
            .keys()
            .filter_map(move |path| path.strip_prefix(below.as_str()));
        names.filter(|name| !name.contains('/'))
    }
}

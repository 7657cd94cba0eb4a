//! The visitor's files, kept in the browser across reloads and sessions.
//!
//! Each is an entry of the local storage, whose key is `ottla.file.VERSION PATH`. All tabs share
//! it, so a write first checks that the entry still has the text which it means to replace.

use web_sys::Storage;

use super::address::window;
use crate::playground::own_files::{FileChanges, FileEdit};

const PREFIX: &str = "ottla.file.1 ";

/// The user's files, kept in the browser's local storage and mirrored in memory.
#[derive(Debug, Default)]
pub struct Store {
    /// Paths and texts, in the order in which they were first seen.
    files: Vec<(String, String)>,
    /// The paths whose text the browser has refused to store, with the texts that it has instead.
    refused: FileChanges,
}

impl Store {
    /// Iterates over the path and text of each stored file.
    pub fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files
            .iter()
            .map(|(path, text)| (path.as_str(), text.as_str()))
    }

    /// Returns the in-memory text of the user's file at `path`, if it exists.
    pub fn text(&self, path: &str) -> Option<&str> {
        self.all()
            .find(|(other, _)| *other == path)
            .map(|(_, text)| text)
    }

    /// Returns whether the browser's storage has rejected a change, because it is full or disabled.
    /// Reloading the page would lose that change.
    pub fn has_refused(&self) -> bool {
        !self.refused.is_empty()
    }

    /// Saves a file edit in the browser's local storage. If the file was changed elsewhere
    /// meanwhile, the edit is saved to a copy instead. Returns the path that it was applied to, if
    /// any.
    pub fn apply(&mut self, edit: &FileEdit) -> Option<String> {
        let path = edit.destination(&|path| self.current_text(path))?;
        let key = format!("{PREFIX}{path}");
        let done = storage().map(|storage| match &edit.after {
            Some(text) => storage.set_item(&key, text),
            None => storage.remove_item(&key),
        });
        self.refused.retain(|(other, _)| *other != path);
        if edit.after.is_some() && !matches!(done, Some(Ok(()))) {
            self.refused.push((path.clone(), read(&path)));
        }
        self.update_cache(&path, edit.after.as_deref());
        Some(path)
    }

    /// Returns a file's latest text, normally from the browser's local storage. An edit that the
    /// browser refused to store takes precedence, unless another tab has changed the file since.
    fn current_text(&self, path: &str) -> Option<String> {
        let stored = read(path);
        let is_outdated = self
            .refused
            .iter()
            .any(|(other, text)| other == path && *text == stored);
        if is_outdated {
            self.text(path).map(str::to_owned)
        } else {
            stored
        }
    }

    /// Reloads the user's files from the browser's local storage, where another tab may have
    /// changed them. Returns the changed files.
    pub fn refresh(&mut self) -> FileChanges {
        let Some(storage) = storage() else {
            return FileChanges::new();
        };
        let keys = (0..storage.length().unwrap_or(0)).filter_map(|at| storage.key(at).ok()?);
        let new = keys.filter_map(|key| Some(key.strip_prefix(PREFIX)?.to_owned()));
        let new = new.filter(|path| self.text(path).is_none());
        let paths = self.all().map(|(path, _)| path.to_owned()).chain(new);
        let changed = paths
            .filter(|path| self.refused.iter().all(|(other, _)| other != path))
            .filter_map(|path| {
                let text = read(&path);
                (text.as_deref() != self.text(&path)).then_some((path, text))
            });
        let changes: FileChanges = changed.collect();
        for (path, text) in &changes {
            self.update_cache(path, text.as_deref());
        }
        changes
    }

    /// Updates the in-memory copy of a file, or removes it if `text` is `None`.
    fn update_cache(&mut self, path: &str, text: Option<&str>) {
        match (self.files.iter().position(|(other, _)| other == path), text) {
            (Some(at), Some(text)) => text.clone_into(&mut self.files[at].1),
            (Some(at), None) => {
                self.files.remove(at);
            }
            (None, _) => self
                .files
                .extend(text.map(|text| (path.to_owned(), text.to_owned()))),
        }
    }
}

/// Returns the text of the user's file at `path` from the browser's local storage, if it is there.
fn read(path: &str) -> Option<String> {
    storage()?.get_item(&format!("{PREFIX}{path}")).ok()?
}

/// Returns the browser's local storage, or `None` if it is unavailable.
fn storage() -> Option<Storage> {
    window().local_storage().ok()?
}

//! The files outside the roots that stored connectors may use.
//!
//! The list is kept on the worker's machine, since whoever can write to the brokers could change it
//! there. The workers of one machine share it, as a task may run on any of them.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use ottla_auth::Keys;
use ottla_process::private;
use serde::{Deserialize, Serialize};

use crate::keys::STATE_DIR;
use crate::worker::NamedFile;

const VERSION: u32 = 1;

/// A file that a caller has named.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Grant {
    #[serde(flatten)]
    file: NamedFile,
    /// The grant holds while all of these users can open the file.
    users: Vec<u32>,
}

/// The content of the list's file.
#[derive(Serialize, Deserialize)]
struct Stored {
    version: u32,
    grants: BTreeSet<Grant>,
}

/// The grants of one worker.
pub(super) struct Grants {
    folder: Option<PathBuf>,
    /// The list's file. A standalone worker has none, since its connectors end with it.
    path: OnceLock<PathBuf>,
    /// The grants that are in no file.
    unsaved: Mutex<BTreeSet<Grant>>,
}

impl Grants {
    pub(super) fn new(keys: &Keys) -> Self {
        let variable =
            |name| Some(PathBuf::from(std::env::var_os(name)?)).filter(|it| it.has_root());
        let of_user = || {
            let state = variable("XDG_STATE_HOME");
            let state = state.or_else(|| Some(std::env::home_dir()?.join(".local/state")));
            Some(state?.join("ottla"))
        };
        let named = STATE_DIR.get(keys).map(PathBuf::from);
        Self {
            folder: named
                .or_else(|| variable("STATE_DIRECTORY"))
                .or_else(of_user),
            path: OnceLock::new(),
            unsaved: Mutex::default(),
        }
    }

    /// Opens the list of the config store `name`. A new list begins with the files `in_use`.
    pub(super) fn load(&self, name: &str, in_use: &dyn Fn() -> Vec<NamedFile>) {
        let name = format!("connect-files-{}.json", name.replace('/', "_"));
        let path = self.folder.as_ref().map(|folder| folder.join(name));
        let is_new = path.as_ref().is_none_or(|path| !path.exists());
        if let Some(path) = path {
            _ = self.path.set(path);
        }
        if is_new {
            self.save(grants_of(in_use(), &[]));
        }
    }

    /// Grants files for as long as `users` can open them.
    pub(super) fn add(&self, files: Vec<NamedFile>, users: &[u32]) {
        if !files.is_empty() {
            self.save(grants_of(files, users));
        }
    }

    /// Withdraws all grants of these files.
    pub(super) fn remove(&self, files: &[NamedFile]) {
        let others = |grants: &mut BTreeSet<Grant>| grants.retain(|it| !files.contains(&it.file));
        others(&mut self.unsaved());
        if let Some(path) = self.path.get()
            && let Err(error) = change(path, others)
        {
            tracing::debug!("{}: {error}", path.display());
        }
    }

    /// Returns the users of each grant of a file. Other workers add grants, so it reads the list.
    pub(super) fn users_of(&self, file: &NamedFile) -> Vec<Vec<u32>> {
        let saved = self.path.get().map(|path| {
            read(path).unwrap_or_else(|error| {
                tracing::error!("{}: {error}", path.display());
                BTreeSet::new()
            })
        });
        let unsaved = self.unsaved();
        let all = saved.iter().flatten().chain(&*unsaved);
        all.filter(|grant| grant.file == *file)
            .map(|grant| grant.users.clone())
            .collect()
    }

    fn save(&self, grants: BTreeSet<Grant>) {
        if let Some(path) = self.path.get() {
            match change(path, |saved| saved.extend(grants.iter().cloned())) {
                Ok(()) => return,
                Err(error) => ottla_process::warn_once(&format!(
                    "{}: {error}. Without it, each start takes the files of all stored connectors \
                     for granted: set {STATE_DIR} to a folder that the worker can write",
                    path.display()
                )),
            }
        }
        self.unsaved().extend(grants);
    }

    fn unsaved(&self) -> MutexGuard<'_, BTreeSet<Grant>> {
        self.unsaved.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn grants_of(files: Vec<NamedFile>, users: &[u32]) -> BTreeSet<Grant> {
    let users = users.to_vec();
    let grant = |file| Grant {
        file,
        users: users.clone(),
    };
    files.into_iter().map(grant).collect()
}

/// Reads a list. A missing one is empty.
fn read(path: &Path) -> io::Result<BTreeSet<Grant>> {
    let stored: Stored = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
        bytes => serde_json::from_slice(&bytes?)?,
    };
    if stored.version != VERSION {
        return Err(io::Error::other("a later release has written it"));
    }
    Ok(stored.grants)
}

/// Changes a list, durably.
fn change(path: &Path, edit: impl FnOnce(&mut BTreeSet<Grant>)) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    private::create_folder(folder)?;
    let turn = private::create_file(folder.join("connect-files.lock"))?;
    turn.lock()?;

    let before = read(path)?;
    let mut grants = before.clone();
    edit(&mut grants);
    if grants == before && path.exists() {
        return Ok(());
    }
    let version = VERSION;
    let draft = path.with_extension("tmp");
    let mut file = private::create_file(&draft)?;
    file.write_all(&serde_json::to_vec_pretty(&Stored { version, grants })?)?;
    file.sync_data()?;
    fs::rename(draft, path)?;
    File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::worker::Access;

    #[test]
    fn only_the_first_start_takes_stored_connectors_for_granted() {
        let folder = tempfile::tempdir().unwrap();
        let file = |path| NamedFile::new("file", path, Access::Read);
        let start = |name, in_use| {
            let mut keys = Keys::default();
            keys.set(STATE_DIR.name, folder.path().to_str().unwrap(), "test");
            let grants = Grants::new(&keys);
            grants.load(name, &|| vec![file(in_use)]);
            grants
        };

        let first = start("cluster", "old");
        let second = start("cluster", "planted");
        first.add(vec![file("named")], &[1000]);
        assert_eq!(second.users_of(&file("old")), [[0; 0]]);
        assert_eq!(second.users_of(&file("named")), [[1000]]);
        assert!(second.users_of(&file("planted")).is_empty());
        let written = NamedFile::new("file", "named", Access::Write);
        assert!(second.users_of(&written).is_empty());
        assert!(start("other", "old").users_of(&file("named")).is_empty());
    }
}

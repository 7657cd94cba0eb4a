//! The worker's file access: config providers, `ottla.connect.file.roots`, and the offset file.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ottla_auth::Keys;
use ottla_connect_api::{Catalogue, Properties, restrict_file};
use ottla_link::providers::Providers;
use ottla_service::common::PROVIDERS;

use super::grants::Grants;
use super::permissions::Allowance;
use crate::keys::FILE_ROOTS;
use crate::worker::{Access, Author, NamedFile, Surroundings, provider_paths};

/// The maximum size of a config provider's file, which is read on the worker's thread.
const PROVIDED_BYTES_MAX: u64 = 8 << 20;

/// A Connect worker's access to config providers, files and randomness when it runs on a real
/// machine rather than in a simulation.
pub(super) struct HostEnvironment {
    providers: Providers,
    has_providers: bool,
    /// Supplies the config providers that are Java plugins.
    catalogue: Arc<Catalogue>,
    worker: Properties,
    /// The directories of `ottla.connect.file.roots`, with symlinks resolved.
    roots: Vec<PathBuf>,
    grants: Grants,
}

impl HostEnvironment {
    /// Creates a Connect worker's access to config providers, plugins and files from its settings
    /// `keys`. Fails if a provider is misconfigured or a permitted file root cannot be resolved.
    pub(super) fn new(keys: &Keys, catalogue: Arc<Catalogue>) -> Result<Self, String> {
        let root = |root| {
            fs::canonicalize(root)
                .map_err(|error| FILE_ROOTS.blame(keys, format!("{root}: {error}")))
        };
        Ok(Self {
            providers: Providers::of(|key| keys.get(key))?,
            has_providers: PROVIDERS.is_set(keys),
            catalogue,
            worker: ottla_connect_api::properties(keys.iter()),
            roots: FILE_ROOTS
                .get(keys)
                .into_iter()
                .map(root)
                .collect::<Result<_, _>>()?,
            grants: Grants::new(keys),
        })
    }
}

impl Surroundings for HostEnvironment {
    fn expand(&self, value: &str) -> Result<String, String> {
        // Reading a pipe or a device could block all tasks.
        let is_unfit = |path: &&str| {
            fs::metadata(path).is_ok_and(|metadata| {
                !(metadata.is_dir() || metadata.is_file() && metadata.len() <= PROVIDED_BYTES_MAX)
            })
        };
        if self.has_providers
            && let Some(path) = provider_paths(value).find(is_unfit)
        {
            return Err(format!(
                "{path} is no plain file of at most {PROVIDED_BYTES_MAX} bytes"
            ));
        }

        self.providers.expand_with(value, &|reference| {
            self.catalogue
                .provide(&self.worker, reference)
                .map_err(|error| error.message)
        })
    }

    fn allows(&self, file: &NamedFile, author: Author<'_>) -> bool {
        let allowance = Allowance {
            roots: self.roots.clone(),
            users: match author {
                Author::Remote => Vec::new(),
                Author::Local(users) => vec![users.to_vec()],
                Author::Store => self.grants.users_of(file),
            },
            access: file.access,
        };
        let is_allowed = allowance.covers(Path::new(&file.path));
        if is_allowed && matches!(author, Author::Store) {
            let check = Box::new(move |real: &Path| allowance.covers(real));
            restrict_file(&file.path, file.access == Access::Write, check);
        }
        is_allowed
    }

    fn load_grants(&self, name: &str, in_use: &dyn Fn() -> Vec<NamedFile>) {
        self.grants.load(name, in_use);
    }

    fn grant(&self, files: Vec<NamedFile>, users: &[u32]) {
        self.grants.add(files, users);
    }

    fn revoke(&self, files: &[NamedFile]) {
        self.grants.remove(files);
    }

    fn secret(&self, length: usize) -> Option<Vec<u8>> {
        let words: Option<Vec<_>> = (0..length.div_ceil(8))
            .map(|_| ottla_process::seed().ok().map(u64::to_ne_bytes))
            .collect();
        Some(words?.into_flattened().into_iter().take(length).collect())
    }
}

/// Reads the offset file, and checks that its directory is writable. A missing file is empty.
pub(super) fn read_offset_file(path: &str) -> io::Result<Bytes> {
    let (path, draft) = target_and_temp_paths(path);
    File::create(&draft).and_then(|_| fs::remove_file(&draft))?;
    match fs::metadata(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Bytes::new()),
        Ok(found) if !found.is_file() => Err(io::Error::other("it is no plain file")),
        _ => fs::read(path).map(Bytes::from),
    }
}

/// Replaces the offset file atomically: a crash leaves the old file or the new one.
pub(super) fn write_offset_file(path: &str, bytes: &[u8]) -> io::Result<()> {
    let (path, draft) = target_and_temp_paths(path);
    let mut file = ottla_process::private::create_file(&draft)?;
    file.write_all(bytes)?;
    file.sync_data()?;
    fs::rename(&draft, &path)?;
    File::open(
        path.parent()
            .filter(|folder| folder != &Path::new(""))
            .unwrap_or(Path::new(".")),
    )?
    .sync_all()
}

/// Returns the two paths for replacing a file atomically: `path` with symlinks resolved, and a
/// temporary file beside it.
fn target_and_temp_paths(path: &str) -> (PathBuf, PathBuf) {
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.into());
    let draft = path.with_added_extension(format!("{}.tmp", std::process::id()));
    (path, draft)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn no_path_leads_out_of_the_roots() {
        let directory = tempfile::tempdir().unwrap();
        let at = |path: &str| directory.path().join(path).display().to_string();
        for folder in &["root", "root2"] {
            fs::create_dir(at(folder)).unwrap();
        }
        symlink(at("root2"), at("root/out")).unwrap();
        symlink(at("root2/missing"), at("root/dangling")).unwrap();

        let mut keys = Keys::default();
        keys.set(FILE_ROOTS.name, &at("root"), "test");
        let machine = HostEnvironment::new(&keys, Arc::default()).unwrap();
        let is_allowed = |path| {
            machine.allows(
                &NamedFile::new("file", &at(path), Access::Read),
                Author::Remote,
            )
        };
        for path in ["root/new", "root/new/deeper", "root2/../root"] {
            assert!(is_allowed(path), "{path}");
        }

        for path in [
            "root2/new",
            "root/../root2",
            "root/new/../../root2",
            "root/out/new",
            "root/dangling",
        ] {
            assert!(!is_allowed(path), "{path}");
        }
    }
}

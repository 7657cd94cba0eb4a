//! The file operations of a recovery, and the notes that it leaves for the next start.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use ottla_node::config::{self, BrokerConfig};
use ottla_node::recovery::Step;
use ottla_process::private;

/// Exists while a recovery has written a part of its files.
pub(super) const UNFINISHED: &str = "ottla-recovering-v1";
/// Lets one start create the missing replicas that no other broker has.
pub(super) const GIVEN_UP: &str = "ottla-given-up-v1";

/// Returns the path of a file in the metadata log directory.
pub(super) fn path(config: &BrokerConfig, name: &str) -> PathBuf {
    Path::new(&config.metadata_log_dir).join(name)
}

/// Applies the outcome of `ottla recover` at startup, failing if that command was interrupted. If
/// it left a marker file that declares missing replicas lost, sets `ottla.log.lost` in `config` and
/// returns the file's path. The caller deletes the file once the shards have set up their replicas.
pub(crate) fn apply_markers(config: &mut BrokerConfig) -> Result<Option<PathBuf>, String> {
    if path(config, UNFINISHED).exists() {
        return Err(format!(
            "ottla recover was interrupted in {}: run it again",
            config.metadata_log_dir
        ));
    }

    let given_up = Some(path(config, GIVEN_UP)).filter(|path| path.exists());
    if given_up.is_some() {
        let listed = config.settings.text("ottla.log.lost").unwrap_or_default();
        let setting = config::override_setting(&format!("ottla.log.lost=*,{listed}"));
        config.settings.fixed.extend(setting);
    }
    Ok(given_up)
}

/// Carries out one file operation of a recovery plan durably. A `Step::Keep` copies its files into
/// the folder `backup`.
pub(super) fn execute_step(step: &Step, backup: &Path) -> Result<(), String> {
    let (path, outcome) = match step {
        Step::Keep(folder) => (folder, back_up_folder(Path::new(folder), backup)),
        Step::Write(path, bytes) => (path, write(Path::new(path), bytes)),
        Step::Rename(from, to) => (
            from,
            fs::rename(from, to).and_then(|()| sync_parents(Path::new(to))),
        ),
        Step::Remove(path) => match fs::remove_file(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            removed => (path, removed.and_then(|()| sync_parents(Path::new(path)))),
        },
    };
    outcome.map_err(|error| format!("{path}: {error}"))
}

/// Copies a folder's files into a folder of the same name under `backup`, and syncs them.
fn back_up_folder(folder: &Path, backup: &Path) -> io::Result<()> {
    let copy = backup.join(folder.file_name().unwrap_or_default());
    private::create_folder(&copy)?;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            let target = copy.join(entry.file_name());
            fs::copy(entry.path(), &target)?;
            File::open(target)?.sync_all()?;
        }
    }

    File::open(&copy)?
        .sync_all()
        .and_then(|()| sync_parents(&copy))
}

/// Writes a file atomically and durably, through a temporary file.
fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), private::create_folder)?;
    let temporary = path.with_file_name("ottla-recover.tmp");
    let mut file = private::create_file(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(temporary, path).and_then(|()| sync_parents(path))
}

/// Syncs the parent directory of `path`. Also syncs the grandparent, since the parent may be new.
fn sync_parents(path: &Path) -> io::Result<()> {
    path.ancestors()
        .skip(1)
        .take(2)
        .filter_map(|folder| File::open(folder).ok())
        .try_for_each(|folder| folder.sync_all())
}

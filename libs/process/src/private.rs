//! Folders and files that only their owner can open. Records and state hold passwords.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

/// The bits of a mode that are for the group and for others.
const OF_OTHERS: u32 = 0o077;
/// The `.gitignore` of a default folder.
const IGNORE_ALL: &str = "*\n";

/// Creates a folder and its missing parents. One that exists stays as it is.
pub fn create_folder(path: impl AsRef<Path>) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Returns the options with which a new file is private.
pub fn file_options() -> OpenOptions {
    let mut options = File::options();
    options.mode(0o600);
    options
}

/// Creates or empties a file, for writing.
pub fn create_file(path: impl AsRef<Path>) -> io::Result<File> {
    let mut options = file_options();
    options.write(true).create(true).truncate(true).open(path)
}

/// Tells whether only its owner has permissions on a file or folder.
pub fn is_private(file: &Metadata) -> bool {
    file.permissions().mode() & OF_OTHERS == 0
}

/// Makes an existing file or folder private. A symlink leads to something of the user's, so it is
/// left alone.
pub fn close(path: impl AsRef<Path>) -> io::Result<()> {
    let found = fs::symlink_metadata(&path)?;
    if found.is_symlink() || is_private(&found) {
        return Ok(());
    }
    let mode = found.permissions().mode();
    fs::set_permissions(path, Permissions::from_mode(mode & !OF_OTHERS))
}

/// Creates a default data folder, which ignores itself in Git: it may lie in a project's checkout.
/// A folder that exists is made private if it was created so, and otherwise stays as it is.
pub fn create_default_folder(path: &Path) -> io::Result<()> {
    let ignore = path.join(".gitignore");
    if !path.exists() {
        create_folder(path)?;
        fs::write(ignore, IGNORE_ALL)
    } else if fs::read_to_string(ignore).is_ok_and(|text| text == IGNORE_ALL) {
        close(path)
    } else {
        Ok(())
    }
}

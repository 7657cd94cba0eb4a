//! Reads users' text files (configurations, plans, payloads), in any encoding.

use std::io;
use std::path::Path;

use ottla_auth::text;

/// Reads a text file without failing on invalid UTF-8. Invalid bytes are kept as private-use
/// characters, so they matter only if a value that contains them must later be valid text.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    std::fs::read(path).map(|bytes| text::of_file(&bytes))
}

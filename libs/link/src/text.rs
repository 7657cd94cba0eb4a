//! Reads users' text files (configurations, plans, payloads), in any encoding.

use std::io;
use std::path::Path;

use ottla_auth::text;

/// Reads a text file without failing on invalid UTF-8. Invalid bytes are preserved as Unicode
/// private-use characters. They cause an error only later, if a value that contains them has to be
/// valid text.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    std::fs::read(path).map(|bytes| text::of_file(&bytes))
}

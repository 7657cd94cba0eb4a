//! Text files that people bring: configurations, plans, payloads. One place reads them all,
//! whatever they are encoded in.

use std::io;
use std::path::Path;

use ottla_auth::text;

/// The text of a file; bytes that are not UTF-8 are kept, and matter where a value has to be text.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    std::fs::read(path).map(|bytes| text::of_file(&bytes))
}

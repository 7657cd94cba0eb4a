//! Reads the text files that users save.

use std::io;
use std::path::Path;

use ottla_text::encoding;

/// Reads a file, and decodes it by [`encoding::decode`].
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    std::fs::read(path).map(|bytes| encoding::decode(&bytes))
}

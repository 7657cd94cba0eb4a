//! Kafka's two file connectors: lines of a file into a topic, and values into lines of a file.

mod lines;
mod sink;
mod source;

use std::io;

pub(crate) use sink::FileStreamSink;
pub(crate) use source::FileStreamSource;

use crate::{Error, ErrorKind};

/// A wrong path stays wrong; a disk that is full or fails may recover.
fn file_error(action: &str, path: &str, error: &io::Error) -> Error {
    use io::ErrorKind::{InvalidInput, IsADirectory, NotADirectory, NotFound, PermissionDenied, Unsupported};
    let message = format!("Cannot {action} {path}: {error}");
    match error.kind() {
        InvalidInput | IsADirectory | NotADirectory | NotFound | PermissionDenied | Unsupported => {
            Error::setting("file", message)
        }
        _ => Error::new(ErrorKind::Failed, message),
    }
}

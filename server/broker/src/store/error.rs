//! Maps operating system errors to the core's store errors.

use std::io::{Error, ErrorKind};

use ottla_log::store::StoreError;

/// Converts an IO error to a store error. The message names the operation and the path.
pub(super) fn store_error(path: &str, verb: &str, error: &Error) -> StoreError {
    match error.kind() {
        ErrorKind::NotFound => StoreError::NotFound,
        ErrorKind::AlreadyExists => StoreError::AlreadyExists,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => StoreError::NoSpace,
        _ => StoreError::Io(format!("{path}: cannot {verb}: {error}")),
    }
}

//! The schema registry, whose client blocks.

use std::sync::Arc;

use ottla_auth::Keys;
use ottla_formats::registry::{Error, ErrorKind, HttpRegistry, Registry};
use ottla_formats::wire::SchemaId;
use tokio::task::block_in_place;

use crate::error::{Code, Result};

pub(crate) const URL: &str = "schema.registry.url";

/// Creates the registry's client from `schema.registry.*`, without connecting. Returns `None`
/// without a URL.
pub(crate) fn open(keys: &Keys) -> Result<Option<Arc<HttpRegistry>>, String> {
    let open = |_| HttpRegistry::from_keys(&keys.within("schema.registry")).map(Arc::new);
    keys.get(URL)
        .map(open)
        .transpose()
        .map_err(|error| error.to_string())
}

/// Tells whether the registry has the given subject, the given schema id or, if both are given,
/// that id under that subject.
pub(crate) fn has_schema(
    registry: Option<&dyn Registry>,
    subject: Option<&str>,
    id: Option<i32>,
) -> Result<bool> {
    let registry =
        registry.ok_or_else(|| Code::BadStatement.because("No schema registry is set."))?;
    let found = block_in_place(|| match (subject, id) {
        (Some(subject), _) => {
            registry
                .versions(subject)?
                .into_iter()
                .try_fold(false, |is_found, version| {
                    Ok(is_found
                        || id.is_none()
                        || Some(registry.version(subject, Some(version))?.id) == id)
                })
        }
        (None, id) => registry
            .schema(SchemaId::Id(id.unwrap_or(-1)), None)
            .map(|_| true),
    });
    Ok(not_found_as_none(found)? == Some(true))
}

/// Soft-deletes a subject. Does nothing if there is no registry or no such subject.
pub(crate) fn delete_subject(registry: Option<&dyn Registry>, subject: &str) -> Result {
    let Some(registry) = registry else {
        return Ok(());
    };
    not_found_as_none(block_in_place(|| registry.delete(subject, None, false))).map(drop)
}

/// Turns the registry's not-found error into `None`, and its other errors into statement errors.
fn not_found_as_none<T>(outcome: Result<T, Error>) -> Result<Option<T>> {
    match outcome {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        Err(error) if error.kind == ErrorKind::Denied => Err(Code::Forbidden.because(error)),
        Err(error) => Err(Code::Unavailable.because(error)),
    }
}

//! The hook by which a shell adds another record format to the console tools.

use std::fmt;
use std::sync::Arc;

/// A callback that converts each record of the console producer or consumer in place, between its
/// text form and its format in the topic. An error is a message for the user.
#[derive(Clone)]
pub struct Rewrite<R>(pub Arc<dyn Fn(&mut R) -> Result<(), String> + Send + Sync>);

impl<R> fmt::Debug for Rewrite<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Rewrite")
    }
}

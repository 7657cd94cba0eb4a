//! The seam by which a shell gives the console tools another format of records.

use std::fmt;
use std::sync::Arc;

/// Changes each record on its way between a line and a topic. An error is a sentence.
#[derive(Clone)]
pub struct Rewrite<R>(pub Arc<dyn Fn(&mut R) -> Result<(), String> + Send + Sync>);

impl<R> fmt::Debug for Rewrite<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Rewrite")
    }
}

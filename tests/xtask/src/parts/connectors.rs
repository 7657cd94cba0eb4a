//! The suites of the connectors in the box.

use crate::phase::Given;
use crate::shell::Outcome;

pub fn gate(_: &Given) -> Outcome {
    Ok(())
}

pub fn deep(_: &Given) -> Outcome {
    Ok(())
}

/// Measures the optimised binary.
pub fn bench(_binary: &std::path::Path, _arguments: &[&str]) -> Outcome {
    Ok(())
}

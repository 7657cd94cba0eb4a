//! The suites of Connect's converters, transforms and plugin hosts.

use crate::phase::Given;
use crate::shell::Outcome;

pub fn gate(_: &Given) -> Outcome {
    Ok(())
}

pub fn deep(_: &Given) -> Outcome {
    Ok(())
}

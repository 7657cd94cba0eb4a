//! The suites of SQL's language.

use crate::phase::Given;
use crate::shell::Outcome;

pub fn gate(_: &Given) -> Outcome {
    Ok(())
}

pub fn deep(_: &Given) -> Outcome {
    Ok(())
}

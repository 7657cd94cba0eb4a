//! The console in Chromium, against real servers.

use crate::page::{self, Quality};
use crate::phase::Given;
use crate::phases::build;
use crate::shell::{Outcome, command, run};
use crate::tools;

pub fn gate(given: &Given) -> Outcome {
    tools::browser()?;
    page::build(Quality::Tested)?;
    visit(Quality::Tested, &["gate"], given)
}

/// The marks are measured in the published page.
pub fn deep(given: &Given) -> Outcome {
    tools::browser()?;
    tools::kafka()?;
    page::build_if_stale()?;
    visit(Quality::Published, &["deep", "views", "kafka"], given)
}

fn visit(quality: Quality, runs: &[&str], given: &Given) -> Outcome {
    build(&[], given)?;
    let mut visit = command(["node", "tests/browser/console.mjs"]);
    visit.arg(quality.folder()).args(runs);
    run(visit, given.limit)
}

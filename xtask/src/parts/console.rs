//! The console in Chromium, against real servers.

use crate::page::{self, Quality};
use crate::phase::Given;
use crate::shell::{Outcome, run};
use crate::suites::{build_server, in_node};
use crate::tools;

pub fn gate(given: &Given) -> Outcome {
    tools::npm()?;
    page::build(Quality::Tested)?;
    visit(Quality::Tested, &["gate"], given)
}

/// The marks are measured in the published page.
pub fn deep(given: &Given) -> Outcome {
    tools::npm()?;
    tools::kafka()?;
    page::build_if_stale()?;
    visit(Quality::Published, &["deep", "views", "kafka"], given)
}

fn visit(quality: Quality, runs: &[&str], given: &Given) -> Outcome {
    build_server()?;
    let mut visit = in_node(["tests/browser/console.mjs"]);
    visit.arg(quality.folder()).args(runs);
    run(visit, given.limit)
}

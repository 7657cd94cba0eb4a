//! Compares the libraries' public items with those of the last release, by rustdoc's JSON.

use std::fs;
use std::path::Path;

use crate::phase::Given;
use crate::repository::{root, target};
use crate::shell::{Outcome, command, run};
use crate::tools;

const RELEASE: &str = "c7873ddf";

pub fn phase(given: &Given) -> Outcome {
    tools::installed("released", RELEASE, |place| {
        let sources = place.join("sources");
        fs::create_dir(&sources)?;
        let mut unpack = command(["sh", "-c", r#"git archive "$0" | tar -x -C "$1""#, RELEASE]);
        unpack.arg(&sources);
        run(unpack, given.limit).map_err(|failure| failure.advise("run `git fetch --unshallow`"))?;
        describe(&sources, &sources.join("target"), given)?;
        fs::rename(sources.join("target/doc"), place.join("doc"))?;
        Ok(fs::remove_dir_all(sources)?)
    })?;
    // The description of a crate that is gone must not stay.
    _ = fs::remove_dir_all(target().join("doc"));
    describe(&root(), &target(), given)?;
    let mut compare = command(["python3", "tests/released/compare.py"]);
    compare.arg(tools::folder().join("released/doc")).arg(target().join("doc"));
    run(compare, given.limit)
}

fn describe(sources: &Path, target: &Path, given: &Given) -> Outcome {
    let mut doc = command("cargo doc --workspace --lib --no-deps --locked".split(' '));
    doc.current_dir(sources).env("CARGO_TARGET_DIR", target).env("CARGO_INCREMENTAL", "0");
    doc.env("RUSTDOC", root().join("tests/released/rustdoc.sh"));
    run(doc, given.limit)
}

//! The last release: its binary, and its libraries' public items.

use std::fs;
use std::path::{Path, PathBuf};

use crate::phase::Given;
use crate::repository::{root, target};
use crate::shell::{Outcome, command, run};
use crate::tools;

pub const RELEASE: &str = "c7873ddf";

/// Compares those items with today's, by rustdoc's JSON.
pub fn phase(given: &Given) -> Outcome {
    tools::installed("released", RELEASE, |place| {
        let sources = unpack(place, given)?;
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

/// `OTTLA_RELEASED` spares the build.
pub fn binary(given: &Given) -> Outcome<PathBuf> {
    if let Some(binary) = std::env::var_os("OTTLA_RELEASED") {
        return Ok(binary.into());
    }
    tools::installed("released-binary", &format!("{RELEASE} with parts"), |place| {
        let sources = unpack(place, given)?;
        let mut build =
            command("cargo build --locked --package ottla-server --no-default-features".split(' '));
        build.args(["--features", "connect,lake,registry,sql"]);
        build.current_dir(&sources).env("CARGO_TARGET_DIR", sources.join("target"));
        run(build, given.limit)?;
        fs::rename(sources.join("target/debug/ottla"), place.join("ottla"))?;
        Ok(fs::remove_dir_all(sources)?)
    })?;
    Ok(tools::folder().join("released-binary/ottla"))
}

fn unpack(place: &Path, given: &Given) -> Outcome<PathBuf> {
    let sources = place.join("sources");
    fs::create_dir(&sources)?;
    let mut unpack =
        command(["sh", "-c", r#"git -C "${OTTLA_HISTORY:-.}" archive "$0" | tar -x -C "$1""#, RELEASE]);
    unpack.arg(&sources);
    run(unpack, given.limit).map_err(|failure| failure.advise("run `git fetch --unshallow`"))?;
    Ok(sources)
}

//! Earlier releases: their binaries, and the examples of the last one's manual.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::parts::operations::python_with;
use crate::phase::Given;
use crate::repository::{root, target};
use crate::shell::{Failure, Outcome, command, run};
use crate::{suites, tools};

/// The first release with services, whose topics, stores and tables must still open.
pub const OLDEST_RELEASE: &str = "c7873ddf";
/// The release whose captures installed triggers.
pub const RELEASE_0_1_1: &str = "aeaa4351";
/// Release 0.1.2.
pub const LAST_RELEASE: &str = "39d1116f";

/// The folders in `libs` of the crates that users' programs depend on.
const PUBLIC_CRATES: [&str; 4] = ["connect-api", "kafka", "schema", "streams"];

/// The manifest of a user's program, up to its dependencies on Ottla.
const MANIFEST: &str = r#"[workspace]

[package]
name = "released-examples"
edition = "2024"

[dependencies]
serde = { version = "1", features = ["derive"] }
serde_json = "1"
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
"#;

/// Checks the promises to users of the last release.
pub fn phase(given: &Given) -> Outcome {
    compile_examples(given.limit)?;

    // The phase `upgrades` adds the connectors, and begins with the oldest release.
    let released = binary(LAST_RELEASE, tools::INSTALL_MAX)?;
    suites::build_server()?;
    let tests = "unittest --verbose upgrades.Upgrades upgrades.Tables upgrades.Queries";
    let mut test = python_with(&suites::binary(), "env", tests)?;
    test.env("OTTLA_RELEASED", released);
    run(test, given.limit)
}

/// Compiles the last release's examples, unchanged, against today's crates.
fn compile_examples(limit: Duration) -> Outcome {
    let package = target().join("released-examples");
    _ = fs::remove_dir_all(&package);
    fs::create_dir_all(package.join("src"))?;
    fs::create_dir(package.join("examples"))?;
    let sources = unpack(LAST_RELEASE, &package, limit)?;

    let mut manifest = MANIFEST.to_owned();
    for name in PUBLIC_CRATES {
        let today = root().join("libs").join(name);
        manifest += &format!("ottla-{name} = {{ path = {today:?} }}\n");
        for example in fs::read_dir(sources.join("libs").join(name).join("examples"))? {
            let example = example?;
            let copy = format!("examples/{name}-{}", example.file_name().display());
            fs::copy(example.path(), package.join(copy))?;
        }
    }
    fs::write(package.join("Cargo.toml"), manifest)?;
    fs::write(package.join("src/lib.rs"), blocks_of_the_manual(&sources)?)?;
    fs::copy(root().join("Cargo.lock"), package.join("Cargo.lock"))?;
    fs::remove_dir_all(sources)?;

    let mut check = command(["cargo", "check", "--all-targets"]);
    check.current_dir(package).env("CARGO_TARGET_DIR", target());
    run(check, limit)
}

/// Returns a library that consists of the Rust blocks of the manual in `sources`.
fn blocks_of_the_manual(sources: &Path) -> Outcome<String> {
    let template = fs::read_to_string(root().join("tests/fixtures/released_manual.txt"))?;
    let mut library = String::new();
    for line in template.lines() {
        match line
            .strip_prefix("@ ")
            .and_then(|rest| rest.split_once(' '))
        {
            Some((page, number)) => {
                let text = fs::read_to_string(sources.join(page))?;
                let block = number
                    .parse()
                    .ok()
                    .and_then(|number| rust_block(&text, number));
                library += block
                    .ok_or_else(|| Failure::new(format!("{page} has no Rust block {number}")))?;
            }
            None => library += line,
        }
        library.push('\n');
    }
    Ok(library)
}

fn rust_block(page: &str, number: usize) -> Option<&str> {
    page.split("```rust\n").nth(number + 1)?.split("```").next()
}

/// Builds the binary of a release, unless `OTTLA_RELEASED` names one.
pub fn binary(release: &str, limit: Duration) -> Outcome<PathBuf> {
    if let Some(binary) = std::env::var_os("OTTLA_RELEASED") {
        return Ok(binary.into());
    }

    let name = format!("released-binary-{release}");
    tools::installed(&name, release, |place| {
        let sources = unpack(release, place, limit)?;
        let mut build =
            command("cargo build --locked --package ottla-server --no-default-features".split(' '));
        build.args(["--features", "connect,lake,registry,sql"]);
        build
            .current_dir(&sources)
            // A later compiler has lints that the release has never met.
            .env("RUSTFLAGS", "--cap-lints=allow")
            .env("CARGO_TARGET_DIR", sources.join("target"));
        run(build, limit)?;
        fs::rename(sources.join("target/debug/ottla"), place.join("ottla"))?;
        Ok(fs::remove_dir_all(sources)?)
    })?;
    Ok(tools::folder().join(name).join("ottla"))
}

fn unpack(release: &str, place: &Path, limit: Duration) -> Outcome<PathBuf> {
    let sources = place.join("sources");
    fs::create_dir(&sources)?;
    let mut unpack = command([
        "sh",
        "-c",
        r#"git -C "${OTTLA_HISTORY:-.}" archive "$0" | tar -x -C "$1""#,
        release,
    ]);
    unpack.arg(&sources);
    run(unpack, limit).map_err(|failure| failure.advise("run `git fetch --unshallow`"))?;
    Ok(sources)
}

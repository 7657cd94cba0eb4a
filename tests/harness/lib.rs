//! End to end: Ottla beside Apache Kafka, real clients against both.
//!
//! - [`load`] asks again until it is answered;
//! - [`batch`] makes record batches, right and wrong ones;
//! - [`dump`] dumps files with both tools;
//! - [`peer`] starts Apache Kafka and Ottla with one interface;
//! - [`part`] starts a part and calls its REST API; [`databases`] starts those of connectors;
//! - [`wait`] checks a condition until it holds;
//! - [`wire`] speaks Kafka's frames over a plain socket;
//! - [`program`] runs a client program and keeps what it printed;
//! - [`proxy`] delays, stalls and cuts the connections to a broker;
//! - [`recorded`] has what Apache Kafka answered before.
//!
//! The suites are in `tests/broker`, the client programs in `tests/fixtures/clients`.

pub mod batch;
pub mod databases;
pub mod dump;
pub mod load;
pub mod part;
pub mod peer;
pub mod program;
pub mod proxy;
pub mod recorded;
pub mod wait;
pub mod wire;

use std::env;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// Returns the top of the checkout that holds the working directory, or else of the one in which
/// this was compiled. Cargo compiles nothing again in a checkout that was moved or copied.
pub fn root() -> PathBuf {
    let here = env::current_dir().unwrap_or_default();
    here.ancestors()
        .chain(Path::new(env!("CARGO_MANIFEST_DIR")).parent())
        .find(|folder| folder.join("xtask/Cargo.toml").is_file())
        .expect("tests are run in a checkout of Ottla")
        .to_owned()
}

/// Returns the folder of the programs that Cargo has built with this test, such as `target/debug`.
pub fn programs() -> &'static Path {
    static FOLDER: LazyLock<PathBuf> = LazyLock::new(|| {
        let test = env::current_exe().expect("a program has a path");
        // A test is in `build/PACKAGE/HASH/out`, and an example in `examples`.
        let folder = test
            .ancestors()
            .find(|folder| folder.ends_with("build") || folder.ends_with("examples"))
            .and_then(Path::parent)
            .or(test.parent())
            .expect("a program is in a folder");
        in_target_directory(folder).unwrap_or_else(|| folder.to_owned())
    });
    &FOLDER
}

/// Maps a folder of Cargo's build directory, where tests stay, to its target directory. The two
/// differ if `build.build-dir` is set.
fn in_target_directory(folder: &Path) -> Option<PathBuf> {
    let mut metadata = program::command(&["cargo", "metadata", "--no-deps", "--format-version=1"]);
    let metadata = metadata.output().ok()?.stdout;
    let metadata: serde_json::Value = serde_json::from_slice(&metadata).ok()?;
    let directory = |key: &str| Path::new(metadata[key].as_str()?).canonicalize().ok();
    let profile = folder.strip_prefix(directory("build_directory")?).ok()?;
    Some(directory("target_directory")?.join(profile))
}

/// Returns the folder where `cargo xtask test` installs jars, Python and npm packages.
pub fn tools() -> PathBuf {
    root().join(".tools")
}

//! The native test programs: built once, and then run without Cargo, whose lock the compilers of
//! other phases hold.
//!
//! A crate has one program of integration tests, and each module at its top is a suite. A suite
//! runs in a process of its own, since some keep state for the whole process.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::{env, fs};

use crate::phase::{self, Given};
use crate::repository::{root, target};
use crate::shell::{Failure, Outcome, command, quiet, run_as};
use crate::system;

/// Every native build has these words and a test or an example among its targets, so that all
/// have one set of features.
pub const WHOLE: &str = "--workspace";

/// The sizes of `--full` and of `--long`.
const SIZES: [(&str, &str, &str); 7] = [
    ("OTTLA_TEST_PEERS", "kafka,ottla", "kafka,ottla"),
    ("OTTLA_CODEC_COUNT", "20", "60"),
    ("OTTLA_KILL9_ROUNDS", "30", "100"),
    ("OTTLA_TEST_ACL_SETS", "400", "2000"),
    ("OTTLA_TEST_STRANGERS", "5000", "5000"),
    ("OTTLA_TEST_WRONG_LOGINS", "10000", "60000"),
    ("OTTLA_JEPSEN_SECONDS", "150", "600"),
];

/// The tests that may be skipped: a piece of the name, the reason, and a line of the shell that
/// succeeds where they can run.
const CONDITIONS: [(&str, &str, &str); 3] = [
    (
        "::a_full_disk_",
        "only root may mount a file system",
        "unshare --mount true",
    ),
    (
        "machines::",
        "only root may make network namespaces",
        "unshare --net true",
    ),
    (
        "confluent::",
        "OTTLA_CONFLUENT_EXAMPLES is not set",
        r#"test -n "$OTTLA_CONFLUENT_EXAMPLES""#,
    ),
];

static BUILT: Mutex<Vec<Program>> = Mutex::new(Vec::new());

/// A run of some suites.
#[derive(Default)]
#[must_use]
pub struct Suites<'a> {
    names: &'a [&'a str],
    only: &'a [&'a str],
    without: &'a [&'a str],
    options: Vec<&'a str>,
    variables: Vec<(&'a str, String)>,
}

/// Each name is `PROGRAM::MODULE`, or a whole `PROGRAM`.
pub fn suites<'a>(names: &'a [&'a str]) -> Suites<'a> {
    Suites {
        names,
        ..Suites::default()
    }
}

impl<'a> Suites<'a> {
    /// Keeps the tests whose names contain one of these.
    pub fn only(self, only: &'a [&'a str]) -> Self {
        Self { only, ..self }
    }

    pub fn without(self, without: &'a [&'a str]) -> Self {
        Self { without, ..self }
    }

    pub fn option(mut self, option: &'a str) -> Self {
        self.options.push(option);
        self
    }

    pub fn env(mut self, name: &'a str, value: impl ToString) -> Self {
        self.variables.push((name, value.to_string()));
        self
    }

    /// Runs them with Apache Kafka itself, and deeply if that is asked for.
    pub fn run_live(mut self, given: &Given) -> Outcome {
        for (name, full, long) in SIZES {
            self.variables.extend(
                given
                    .by_depth([None, Some(full), Some(long)])
                    .map(|size| (name, size.into())),
            );
        }

        // Tests that pass print figures that they do not assert.
        self.env("OTTLA_TEST_KAFKA", "live")
            .env("OTTLA_JEPSEN_SEED", given.seed)
            .option("--show-output")
            .run(given)
    }

    /// Runs each of them, also after one has failed.
    pub fn run(self, given: &Given) -> Outcome {
        self.names
            .iter()
            .map(|name| self.run_one(name, given))
            .fold(Ok(()), Result::and)
    }

    fn run_one(&self, name: &str, given: &Given) -> Outcome {
        let (program, module) = name.split_once("::").unwrap_or((name, ""));
        let program = Program::named(program)?;
        let listing = quiet(program.command(["--list", "--format=terse"]))?;
        let mut tests = self.select(&listing, module);
        if tests.is_empty() {
            return Err(Failure::new(format!("no test of {name} is selected")));
        }

        if given.follows_unit {
            let ignored = quiet(program.command(["--list", "--format=terse", "--ignored"]))?;
            let ignored = self.select(&ignored, module);
            tests.retain(|test| ignored.contains(test));
        }

        for (piece, reason, probe) in CONDITIONS {
            let impossible =
                tests.extract_if(.., |test| test.contains(piece) && !system::succeeds(probe));
            impossible.for_each(|test| phase::skip(test, reason));
        }

        if tests.is_empty() {
            return Ok(());
        }

        let mut test = program.command(["--include-ignored", "--exact"]);
        test.args(&self.options)
            .args(tests)
            .envs(self.variables.iter().cloned());
        let shown = format!(
            "cargo test --test {} -- --include-ignored {module}",
            program.name
        );
        run_as(shown.trim_end(), test, given.limit)
    }

    fn select<'b>(&self, listing: &'b str, module: &str) -> Vec<&'b str> {
        let has = |test: &str, pieces: &[&str]| pieces.iter().any(|piece| test.contains(piece));
        let tests = listing
            .lines()
            .filter_map(|line| line.strip_suffix(": test"));
        tests
            .filter(|test| module.is_empty() || test.starts_with(&format!("{module}::")))
            .filter(|test| {
                (self.only.is_empty() || has(test, self.only)) && !has(test, self.without)
            })
            .collect()
    }
}

/// Builds the programs of every native phase.
pub fn build_all() -> Outcome {
    build(&["--test", "*"]).map(drop)
}

/// Builds the binary under test, unless it was built with a test program.
pub fn build_server() -> Outcome {
    let is_built = !BUILT.lock().expect("no holder panics").is_empty();
    if is_built {
        Ok(())
    } else {
        build(&[]).map(drop)
    }
}

/// Returns the command for a test in JavaScript: its file and arguments.
pub fn in_node<const N: usize>(words: [&str; N]) -> Command {
    let mut test = command(["node"]);
    test.args(words).env("OTTLA_BIN", binary());
    test
}

/// Returns the binary under test.
pub fn binary() -> PathBuf {
    env::var_os("OTTLA_BIN").map_or_else(|| target().join("debug/ottla"), |path| root().join(path))
}

/// Builds these targets, the binary, and the manual's examples, which suites run.
fn build(targets: &[&str]) -> Outcome<Vec<Program>> {
    let mut cargo = command([
        "cargo",
        "build",
        WHOLE,
        "--message-format=json-render-diagnostics",
    ]);
    cargo
        .args(["--bin=ottla", "--example=test_features"])
        .args(targets)
        .stderr(Stdio::inherit());

    for library in fs::read_dir(root().join("libs"))? {
        for example in fs::read_dir(library?.path().join("examples"))
            .into_iter()
            .flatten()
        {
            let file = example?.file_name();
            cargo.args(
                file.to_string_lossy()
                    .strip_suffix(".rs")
                    .map(|name| format!("--example={name}")),
            );
        }
    }

    let programs = Vec::from_iter(quiet(cargo)?.lines().filter_map(Program::parse));
    BUILT
        .lock()
        .expect("no holder panics")
        .extend_from_slice(&programs);
    Ok(programs)
}

#[derive(Clone)]
struct Program {
    name: String,
    executable: PathBuf,
    package: PathBuf,
}

impl Program {
    fn named(name: &str) -> Outcome<Self> {
        let is_it = |program: &Self| program.name == name;
        let mut programs = BUILT.lock().expect("no holder panics").clone();
        if !programs.iter().any(is_it) {
            programs = build(&["--test", name])?;
        }
        programs
            .into_iter()
            .find(is_it)
            .ok_or_else(|| Failure::new(format!("no test program {name}")))
    }

    /// From a message of Cargo, if that tells of a test program.
    fn parse(message: &str) -> Option<Self> {
        let after = |key: &str, end: char| message.split_once(key)?.1.split(end).next();
        after(r#""profile":{"#, '}').filter(|profile| profile.contains(r#""test":true"#))?;
        Some(Self {
            name: after(r#""name":""#, '"')?.to_owned(),
            executable: after(r#""executable":""#, '"')?.into(),
            package: Path::new(after(r#""manifest_path":""#, '"')?)
                .parent()?
                .to_owned(),
        })
    }

    fn command(&self, words: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Command {
        let mut test = command([&self.executable]);
        test.args(words)
            .current_dir(&self.package)
            .env("OTTLA_BIN", binary());
        // Suites start JVMs and databases, so they get one thread for each core.
        test.env_remove("RUST_TEST_THREADS");
        test
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suite_is_a_module_at_the_top() {
        let listing = "cluster::a: test\ncluster::deep::b: test\ncluster_two::c: test\ndisks::cluster::d: test\n";
        assert_eq!(
            suites(&[]).select(listing, "cluster"),
            ["cluster::a", "cluster::deep::b"]
        );
        assert_eq!(
            suites(&[]).without(&["deep::"]).select(listing, "cluster"),
            ["cluster::a"]
        );
        assert_eq!(
            suites(&[]).only(&["::c", "::b"]).select(listing, "").len(),
            3
        );
    }
}

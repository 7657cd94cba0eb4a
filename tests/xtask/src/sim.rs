//! Seeds of the simulator: the runner is an example of the tests package, with the planted bugs in
//! it.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use crate::phase::Given;
use crate::phases::WHOLE;
use crate::repository::target;
use crate::shell::{Failure, Outcome, command, quiet, run};
use crate::tools;

/// The build that all tests share: there is nothing more to be compiled for it.
const SHARED: &str = "dev";
/// One of its own, ten times as fast: for many seeds.
const FAST: &str = "sim";
const SIM_MAX: Duration = Duration::from_secs(4 * 60 * 60);
const FIXED_MAX: Duration = Duration::from_secs(30 * 60);

/// Seeds of a deep run: of a broker with its clients, of a cluster, of a log alone, of a quorum, of
/// a ZooKeeper ensemble, and of a playground.
const SEEDS: [(Option<&str>, u64); 9] = [
    (None, 5_000),
    (Some("--cluster"), 20_000),
    (Some("--groups"), 5_000),
    (Some("--log"), 50_000),
    (Some("--quorum"), 20_000),
    (Some("--zookeeper"), 5_000),
    (Some("--transactions"), 20_000),
    (Some("--shares"), 5_000),
    (Some("--playground"), 1_000),
];
const STREAMS_SEEDS: u64 = 10_000;
/// Seeds whose hashes are compared with those of WebAssembly.
const SEEDS_COMPARED: &str = "4";

/// `cargo xtask sim`: what it takes is told by `cargo xtask --help`.
pub fn sim(arguments: &[&str]) -> Outcome {
    let mut sim = runner(FAST)?;
    sim.args(arguments);
    run(sim, SIM_MAX)
}

/// Fixed worlds, and every planted bug by its own seed.
pub fn fixed(_: &Given) -> Outcome {
    let outcome = play_fixed();
    print!("{}", fs::read_to_string(fixed_log()).unwrap_or_default());
    outcome.clone().map_err(Failure::new)
}

/// Plays them once, into a file: that may begin while other phases print.
pub fn play_fixed() -> &'static Result<(), String> {
    static OUTCOME: OnceLock<Result<(), String>> = OnceLock::new();
    let play = || {
        let log = File::create(fixed_log())?;
        let mut sim = runner(SHARED)?;
        sim.arg("--fixed").stdout(log.try_clone()?).stderr(log);
        run(sim, FIXED_MAX)
    };
    OUTCOME.get_or_init(|| play().map_err(|failure| failure.to_string()))
}

fn fixed_log() -> PathBuf {
    target().join("fixed-worlds.log")
}

/// Hunts the planted bugs, and draws seeds of every kind, whatever the kinds before have shown.
pub fn drawn(given: &Given) -> Outcome {
    let from = given.seed.to_string();
    let mut outcome = sim(&["--mutations"]);
    for (world, seeds) in SEEDS {
        let seeds = seeds.to_string();
        let arguments: Vec<&str> = world.into_iter().chain(["--from", &from, "--seeds", &seeds]).collect();
        outcome = outcome.and(sim(&arguments));
    }
    outcome.and(of_streams(given.seed))
}

/// The worlds of Streams are a test of that crate, which the simulator does not know.
fn of_streams(from: u64) -> Outcome {
    let mut test =
        command(format!("cargo test --profile {FAST} --package ottla-streams --test faults").split(' '));
    test.env("OTTLA_STREAMS_SEEDS", format!("{from}..{}", from.saturating_add(STREAMS_SEEDS)));
    run(test, SIM_MAX)
}

fn runner(profile: &str) -> Outcome<Command> {
    // The fast one shares nothing, and need not optimise what only the server depends on.
    let packages = if profile == SHARED { WHOLE } else { "--package ottla-tests --features mutations" };
    let build = format!("cargo build --quiet --profile {profile} {packages} --example sim");
    run(command(build.split(' ')), SIM_MAX)?;
    let folder = if profile == SHARED { "debug" } else { profile };
    Ok(command([target().join(folder).join("examples/sim")]))
}

/// What a few seeds do here, as `seed:hash` words: WebAssembly is to do the same.
pub fn hashes() -> Outcome<String> {
    let mut sim = runner(SHARED)?;
    sim.args(["--hashes", "--seeds", SEEDS_COMPARED]);
    Ok(quiet(sim)?.trim().to_owned())
}

/// The link that a failing seed prints, of a visitor whose producer does not wait for followers.
pub fn failing_link() -> Outcome<String> {
    let mut sim = runner(FAST)?;
    // It fails, and is meant to.
    let said = sim.args(["--careless", "--seeds", "30"]).output()?;
    let said = String::from_utf8_lossy(&said.stdout).into_owned();
    let link = said.split_whitespace().find(|word| word.starts_with("http://localhost:8080/#"));
    link.map(str::to_owned).ok_or_else(|| Failure::new(format!("no seed of 30 loses anything:\n{said}")))
}

/// What becomes of every lesson's answers, in a file for the page to come to.
pub fn lessons() -> Outcome<String> {
    let mut sim = runner(FAST)?;
    sim.arg("--lessons");
    let answers = quiet(sim)?;
    let file = tools::folder().join("answers.txt");
    std::fs::write(&file, answers)?;
    Ok(file.display().to_string())
}

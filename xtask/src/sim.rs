//! Seeds of the simulator: the runner is an example of the tests package, with the planted bugs in
//! it.

use std::process::Command;
use std::time::{Duration, Instant};

use crate::phase::{Depth, Given};
use crate::repository::target;
use crate::shell::{Failure, Outcome, command, quiet, run};
use crate::suites::WHOLE;
use crate::tools;

/// The build that all tests share: there is nothing more to be compiled for it.
const SHARED: &str = "dev";
/// One of its own, ten times as fast: for many seeds.
const FAST: &str = "sim";
const SIM_MAX: Duration = Duration::from_secs(2 * 60 * 60);

/// The seed counts of `--long`, by the kind of world. `--world` covers its presets too.
const SEEDS: [(Option<&str>, u64); 8] = [
    (None, 5_000),
    (Some("--world"), 50_000),
    (Some("--cluster"), 5_000),
    (Some("--transactions"), 5_000),
    (Some("--log"), 50_000),
    (Some("--quorum"), 20_000),
    (Some("--zookeeper"), 5_000),
    (Some("--playground"), 1_000),
];
const STREAMS_SEEDS: u64 = 10_000;
/// Streams' seeds between two looks at the clock.
const STREAMS_SEEDS_AT_ONCE: u64 = 4;
/// Seeds whose hashes are compared with those of WebAssembly.
const SEEDS_COMPARED: &str = "4";

pub const HELP: &str = "\
Usage: cargo xtask sim [KIND] [--seeds N] [--from S] [--seed S] [--seconds N] [--steps N] [--without BITS]

  KIND         --world, --log, --quorum, --cluster, --groups, --zookeeper, --transactions, --shares,
               --appends, --growth, --tiering or --playground
  --mutations  plants bugs, each of which must be caught
  --fixed      plays what every test run plays
  --hashes     prints what each seed did";

/// `cargo xtask sim`
pub fn sim(arguments: &[&str]) -> Outcome {
    start(FAST, arguments, SIM_MAX)
}

/// Fixed worlds, and every planted bug by its own seed.
pub fn fixed(given: &Given) -> Outcome {
    start(SHARED, &["--fixed"], given.limit)
}

/// Draws seeds of every kind, whatever the kinds before have shown. `--long` first hunts the
/// planted bugs anew.
pub fn drawn(given: &Given) -> Outcome {
    let is_long = given.depth == Depth::Long;
    let mut outcome = if is_long {
        start(FAST, &["--mutations"], SIM_MAX)
    } else {
        Ok(())
    };

    // Compiling comes first, so that the shares are of the time that it leaves.
    runner(FAST)?;
    outcome = outcome.and(of_streams(given));
    for (done, (world, seeds)) in SEEDS.into_iter().enumerate() {
        let mut sim = runner(FAST)?;
        sim.args(world).args([
            "--from",
            &given.seed.to_string(),
            "--seeds",
            &seeds.to_string(),
        ]);

        if !is_long {
            sim.args([
                "--seconds",
                &given.share(SEEDS.len() - done).as_secs().to_string(),
            ]);
        }
        outcome = outcome.and(run(sim, given.limit));
    }
    outcome
}

/// The worlds of Streams are a test of that crate, which the simulator does not know. Optimising it
/// takes longer than its share of `--full`.
fn of_streams(given: &Given) -> Outcome {
    let test = |words: &str, from: u64, seeds: u64| {
        let mut test = command(format!("cargo test --quiet --test streams {words}").split(' '));
        test.env(
            "OTTLA_STREAMS_SEEDS",
            format!("{from}..{}", from.saturating_add(seeds)),
        );
        run(test, given.limit)
    };
    if given.depth == Depth::Long {
        return test(
            &format!("--profile {FAST} --package ottla-streams faults::"),
            given.seed,
            STREAMS_SEEDS,
        );
    }

    test(&format!("{WHOLE} --no-run"), 0, 0)?;
    let until = Instant::now() + given.share(SEEDS.len() + 1);
    let mut done = 0;
    while Instant::now() < until {
        test(
            &format!("{WHOLE} undisturbed"),
            given.seed.saturating_add(done),
            STREAMS_SEEDS_AT_ONCE,
        )?;
        done += STREAMS_SEEDS_AT_ONCE;
    }

    println!(
        "{done} worlds of Streams from seed {} on, 0 failed",
        given.seed
    );
    Ok(())
}

fn start(profile: &str, arguments: &[&str], limit: Duration) -> Outcome {
    let mut sim = runner(profile)?;
    sim.args(arguments);
    run(sim, limit)
}

fn runner(profile: &str) -> Outcome<Command> {
    // The fast one shares nothing, and need not optimise what only the server depends on.
    let packages = if profile == SHARED {
        WHOLE
    } else {
        "--package ottla-tests --features mutations"
    };
    let build = format!("cargo build --quiet --profile {profile} {packages} --example sim");
    run(command(build.split(' ')), SIM_MAX)?;
    let folder = if profile == SHARED { "debug" } else { profile };
    Ok(command([target().join(folder).join("examples/sim")]))
}

/// Returns a few seeds' native results as `seed:hash` words, which WebAssembly must reproduce.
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
    let link = said
        .split_whitespace()
        .find(|word| word.starts_with("http://localhost:8080/#"));
    link.map(str::to_owned)
        .ok_or_else(|| Failure::new(format!("no seed of 30 loses anything:\n{said}")))
}

/// Writes the results of every lesson's answers to a file, which the page must reproduce.
pub fn lessons() -> Outcome<String> {
    let mut sim = runner(FAST)?;
    sim.arg("--lessons");
    let answers = quiet(sim)?;
    let file = tools::folder().join("answers.txt");
    std::fs::write(&file, answers)?;
    Ok(file.display().to_string())
}

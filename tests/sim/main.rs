//! Runs seeds of the simulator: `cargo xtask sim`, with the options of [`USAGE`].
//!
//! Prints what was done to the worlds and how often each checker had something to check. A seed
//! that breaks a promise is named, with the command that repeats it; a checker that never had
//! anything to check fails the run. This program has the planted bugs in it, and runs without any
//! unless it is asked to look for them.

mod fixed;
mod kinds;
mod lessons;
mod planted;
mod runner;

use std::process::ExitCode;
use std::time::Duration;

use ottla_sim::cluster::{Preset, Trim, play};
use runner::Kind;

const USAGE: &str =
    "sim [--world | --log | --quorum | --cluster | --groups | --zookeeper | --transactions | --shares | --appends | --growth | --tiering | --playground | --careless] [--seeds N] [--from S] [--seed S] [--mutations] [--hashes]
    [--lessons] [--fixed] [--seconds N]
    [--steps N] [--without BITS]";

struct Options {
    /// Seeds to run.
    seeds: u64,
    /// The first.
    from: u64,
    /// No further seed is begun after this time.
    time: Duration,
    /// The kind of world to run.
    kind: Kind,
    /// Look for planted bugs instead, in all kinds of worlds.
    mutations: bool,
    /// Which of their steps the runs of clusters have.
    trim: Trim,
    /// Play what every run of the tests plays instead.
    fixed: bool,
    /// Print nothing but `seed:hash` words, of a broker and its clients.
    hashes: bool,
    /// Print nothing but what becomes of lessons.
    lessons: bool,
}

fn options() -> Result<Options, String> {
    let mut options = Options {
        seeds: 40,
        from: 0,
        time: Duration::MAX,
        kind: kinds::broker(),
        mutations: false,
        fixed: false,
        trim: Trim::default(),
        hashes: false,
        lessons: false,
    };
    let mut words = std::env::args().skip(1);

    while let Some(word) = words.next() {
        let mut number = || {
            let word = words
                .next()
                .ok_or(format!("a number is missing after {word}"))?;
            word.parse::<u64>()
                .map_err(|error| format!("{word}: {error}"))
        };

        match word.as_str() {
            "--seeds" => options.seeds = number()?,
            "--from" => options.from = number()?,
            "--seed" => {
                options.from = number()?;
                options.seeds = 1;
            }
            "--seconds" => options.time = Duration::from_secs(number()?),
            "--mutations" => options.mutations = true,
            "--fixed" => options.fixed = true,
            "--world" => options.kind = kinds::world(),
            "--log" => options.kind = kinds::log(),
            "--quorum" => options.kind = kinds::quorum(),
            "--cluster" => options.kind = kinds::cluster(),
            "--groups" => options.kind = kinds::groups(),
            "--zookeeper" => options.kind = kinds::zookeeper(),
            "--transactions" => options.kind = kinds::transactions(),
            "--shares" => options.kind = kinds::shares(),
            "--appends" => options.kind = kinds::appends(),
            "--growth" => options.kind = kinds::growth(),
            "--tiering" => options.kind = kinds::tiering(),
            "--playground" => options.kind = kinds::playground(),
            "--careless" => options.kind = kinds::careless(),
            "--steps" => options.trim.steps = u32::try_from(number()?).unwrap_or(u32::MAX),
            "--without" => {
                let word = words.next().ok_or("a number is missing after --without")?;
                options.trim.without =
                    u64::from_str_radix(&word, 16).map_err(|error| format!("{word}: {error}"))?;
            }
            "--hashes" => options.hashes = true,
            "--lessons" => options.lessons = true,
            other => return Err(format!("no option `{other}`")),
        }
    }
    Ok(options)
}

fn main() -> ExitCode {
    let with_bugs = [
        kinds::broker(),
        kinds::world(),
        kinds::log(),
        kinds::quorum(),
        kinds::cluster(),
        kinds::groups(),
        kinds::zookeeper(),
        kinds::transactions(),
        kinds::shares(),
        kinds::growth(),
        kinds::tiering(),
    ];
    let passed = match options() {
        Ok(options) if options.mutations => planted::hunt(&with_bugs, options.from),
        Ok(options) if options.fixed => fixed::play() & planted::check(&with_bugs),
        Ok(options) if options.hashes => hashes(&options),
        Ok(options) if options.lessons => lessons::print_all(),
        Ok(options) => runner::seeds(
            &options.kind,
            options.from,
            options.seeds,
            options.time,
            options.trim,
        ),
        Err(reason) => {
            eprintln!("sim: {reason}\n{USAGE}");
            false
        }
    };

    if passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// `seed:hash` for every seed, in order: what the same seeds in WebAssembly are compared with.
fn hashes(options: &Options) -> bool {
    let words: Vec<String> = (options.from..options.from + options.seeds)
        .map(|seed| {
            let report = play(Preset::Broker, seed, None, Trim::default());
            format!("{seed}:{:016x}", report.hash)
        })
        .collect();
    println!("{}", words.join(" "));
    true
}

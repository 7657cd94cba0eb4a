//! libFuzzer over every entry of `ottla_tests::fuzz`, with the stable compiler: coverage is an
//! option of LLVM's.

use std::fs;
use std::time::Duration;

use crate::phase::Given;
use crate::phases::WHOLE;
use crate::repository::{root, target};
use crate::shell::{Failure, Outcome, command, run};
use crate::tools;

/// What `-Z sanitizer-coverage` of nightly compilers would come to.
const INSTRUMENTED: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=3 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares --cfg fuzzing";
const ENTRIES: &[&str] = &[
    "messages",
    "batches",
    "recovery",
    "requests",
    "controller",
    "sessions",
    "groups",
    "transactions",
    "shares",
    "properties",
    "arguments",
    "websocket",
    "zookeeper",
];
const SECONDS: u64 = 600;
const BUILD_MAX: Duration = Duration::from_secs(60 * 60);

/// `cargo xtask fuzz [ENTRY]… [--seconds N]`
pub fn fuzz(arguments: &[&str]) -> Outcome {
    let (mut entries, mut seconds) = (Vec::new(), SECONDS);
    let mut rest = arguments.iter();
    while let Some(&argument) = rest.next() {
        match argument {
            "--seconds" => {
                let number = rest.next().and_then(|number| number.parse().ok());
                seconds = number.ok_or_else(|| Failure::usage("fuzz: --seconds wants a number"))?;
            }
            entry if ENTRIES.contains(&entry) => entries.push(entry),
            other => {
                return Err(Failure::usage(format!(
                    "fuzz: no entry `{other}`; there are {}",
                    ENTRIES.join(", ")
                )));
            }
        }
    }
    if entries.is_empty() {
        entries = ENTRIES.to_vec();
    }
    // Named, so that build scripts are not instrumented as well.
    let host = tools::host()?;
    let folder = target().join("fuzz");
    let mut build =
        command(["cargo", "build", "--target", &host, "--manifest-path", "tests/fuzz/Cargo.toml"]);
    build.env("CARGO_TARGET_DIR", &folder).env("RUSTFLAGS", INSTRUMENTED);
    run(build, BUILD_MAX)?;
    let program = folder.join(&host).join("debug/ottla-fuzz");
    for entry in entries {
        let (corpus, crashes) = (folder.join("corpus").join(entry), folder.join("crashes"));
        fs::create_dir_all(&corpus)?;
        fs::create_dir_all(&crashes)?;
        let mut one = command([program.as_os_str(), corpus.as_os_str()]);
        one.env("OTTLA_FUZZ_ENTRY", entry).current_dir(root());
        one.arg(format!("-artifact_prefix={}/{entry}-", crashes.display()));
        one.args(["-max_len=2000", "-timeout=60", "-rss_limit_mb=2048", "-print_final_stats=1"]);
        // A run of requests is long and slow. Inputs that grow from four bytes, or are weighed by
        // their rare features, would use up the ten minutes.
        one.args(["-len_control=0", "-entropic=0"]).arg(format!("-max_total_time={seconds}"));
        run(one, Duration::from_secs(seconds) + BUILD_MAX)?;
    }
    Ok(())
}

/// Random bytes, then every entry for ten minutes.
pub fn phase(given: &Given) -> Outcome {
    let mut test = command(format!("cargo test {WHOLE} --test fuzz").split(' '));
    test.env("OTTLA_FUZZ_SEED", given.seed.to_string());
    run(test, given.limit)?;
    fuzz(&[])
}

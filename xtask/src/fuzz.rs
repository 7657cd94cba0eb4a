//! libFuzzer over every entry of `ottla_fuzz_entries`, with the stable compiler: coverage is an
//! option of LLVM's.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::phase::{Depth, Given};
use crate::repository::{root, target};
use crate::shell::{Failure, Outcome, command, run};
use crate::suites::suites;
use crate::tools;

/// The stable compiler's flags for sanitizer coverage.
const INSTRUMENTED: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=3 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares --cfg fuzzing";
pub const SECONDS: u64 = 30;
const SECONDS_LONG: u64 = 600;
const BUILD_MAX: Duration = Duration::from_secs(60 * 60);

/// `cargo xtask fuzz [ENTRY]… [--seconds N]`
pub fn fuzz(entries: &[String], seconds: u64) -> Outcome {
    let known = known_entries()?;
    if let Some(other) = entries
        .iter()
        .find(|entry| !known.iter().any(|name| name == *entry))
    {
        return Err(Failure::usage(format!(
            "fuzz: no entry `{other}`; there are {}",
            known.join(", ")
        )));
    }

    let program = build()?;
    let mut chosen = known
        .iter()
        .filter(|name| entries.is_empty() || entries.contains(name));
    chosen.try_for_each(|entry| play(&program, entry, seconds))
}

/// Random bytes, then libFuzzer at every entry.
pub fn phase(given: &Given) -> Outcome {
    suites(&["broker::fuzz"])
        .env("OTTLA_FUZZ_SEED", given.seed)
        .run(given)?;
    let program = build()?;
    let entries = known_entries()?;
    entries.iter().enumerate().try_for_each(|(done, entry)| {
        let share = given.share(entries.len() - done).as_secs();
        play(
            &program,
            entry,
            if given.depth == Depth::Long {
                SECONDS_LONG
            } else {
                share
            },
        )
    })
}

/// The names in each `fuzz::ENTRIES`, read from the sources: xtask compiles none of them.
fn known_entries() -> Outcome<Vec<String>> {
    let packages = [
        "libs/connect-api",
        "libs/formats",
        "server/import",
        "services/connect",
        "services/connectors",
        "services/lake",
        "services/registry",
        "services/sql",
        "services/sql-server",
        "web/console",
        "web/parts",
    ];
    let lists = packages.map(|package| format!("{package}/src/fuzz.rs"));
    let mut names = Vec::new();

    for path in ["tests/entries/src/lib.rs".to_owned()]
        .into_iter()
        .chain(lists)
    {
        let source = fs::read_to_string(root().join(path))?;
        let list = source
            .split("const ENTRIES")
            .nth(1)
            .and_then(|rest| rest.split("];").next());
        for line in list.unwrap_or_default().lines() {
            if !line.contains("#[cfg") {
                names.extend(line.split('"').skip(1).step_by(2).map(str::to_owned));
            }
        }
    }
    Ok(names)
}

fn build() -> Outcome<PathBuf> {
    // Named, so that build scripts are not instrumented as well.
    let host = tools::host()?;
    let folder = target().join("fuzz");
    let mut build = command([
        "cargo",
        "build",
        "--target",
        &host,
        "--manifest-path",
        "tests/fuzz/Cargo.toml",
    ]);
    build
        .env("CARGO_TARGET_DIR", &folder)
        .env("RUSTFLAGS", INSTRUMENTED);
    run(build, BUILD_MAX)?;
    Ok(folder.join(&host).join("debug/ottla-fuzz"))
}

/// libFuzzer ends with the number of inputs that it has tried.
fn play(program: &Path, entry: &str, seconds: u64) -> Outcome {
    let corpus = target().join("fuzz/corpus").join(entry);
    let crashes = target().join("fuzz/crashes");
    fs::create_dir_all(&corpus)?;
    fs::create_dir_all(&crashes)?;
    println!("fuzzing {entry} for {seconds} s");

    let mut one = command([program.as_os_str(), corpus.as_os_str()]);
    one.env("OTTLA_FUZZ_ENTRY", entry)
        .arg(format!("-artifact_prefix={}/{entry}-", crashes.display()));
    one.args([
        "-max_len=2000",
        "-timeout=60",
        "-rss_limit_mb=2048",
        "-print_final_stats=1",
        "-verbosity=0",
    ]);

    // A run of requests is long and slow. Inputs that grow from four bytes, or are weighed by
    // their rare features, would use up the time.
    one.args(["-len_control=0", "-entropic=0"])
        .arg(format!("-max_total_time={seconds}"));
    run(one, Duration::from_secs(seconds) + BUILD_MAX)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_entries_are_found_in_their_source() {
        let entries = super::known_entries().unwrap();
        assert!(
            entries.len() > 13 && entries[0] == "messages",
            "{entries:?}"
        );
        assert!(entries.iter().any(|name| name == "registry"), "{entries:?}");
        assert!(entries.iter().all(|name| name != "native"), "{entries:?}");
    }
}

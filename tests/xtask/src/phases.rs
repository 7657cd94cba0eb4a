//! The phases of `cargo xtask test`: [`GATE`] is what every change has to pass, [`DEEP`] what
//! `--full` runs besides.

use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::page::Quality;
use crate::phase::{Depth, Given, Phase, Run};
use crate::repository::{target, target_aside};
use crate::shell::{Failure, Outcome, command, run};
use crate::{fuzz, lint, page, parts, pure, sim, tools};

/// Suites that need no Java: what Apache Kafka answers them is recorded.
const RECORDED: &[&str] = &[
    "codec_peers",
    "config_table",
    "config_verdicts",
    "controller_decisions",
    "client_quotas",
    "cleaner",
    "group_seeds",
    "differential",
    "topologies",
];

/// The phases of [`GATE`] that run beside the others, so that no core idles while one waits for a
/// crate, a server or a browser.
const ASIDE: [&str; 6] = ["clippy", "visit", "pure", "recorded", "server", "parts-console"];

/// The same tests, seeds and cases for every state of the sources. `recorded` and `server` come
/// last because they need what `unit` has compiled.
const GATE: &[Phase] = &[
    Phase {
        name: "fmt",
        budget_s: 10,
        about: "rustfmt on everything",
        advice: "run `cargo fmt --all`",
        run: |given| cargo("fmt --all --check", given),
    },
    Phase {
        name: "lint",
        budget_s: 30,
        about: "ruff and mypy, eslint and tsc, shellcheck, javac's lints: on the files that tests/lint/unlinted.txt lacks",
        advice: "mend what the linter says above",
        run: lint::phase,
    },
    Phase {
        name: "unit",
        budget_s: 320,
        about: "cargo test in every package",
        advice: "run `cargo test -p PACKAGE NAME` for the test that failed",
        run: |given| {
            tools::debian(&[("pkill", "procps")])?;
            cargo(&format!("test {WHOLE} --no-fail-fast"), given)
        },
    },
    Phase {
        name: "sim",
        budget_s: 200,
        about: "fixed worlds under faults, every seed that ever found something, each planted bug by its own seed",
        advice: "run `cargo xtask sim --seed N` for the seed that failed; `--only seeds` draws thousands",
        run: sim::fixed,
    },
    Phase {
        name: "clippy",
        budget_s: 120,
        about: "clippy without warnings",
        advice: "run `cargo clippy --workspace --all-targets` and mend what it says",
        run: |given| run(clippy(), given.limit),
    },
    Phase {
        name: "visit",
        budget_s: 240,
        about: "the page's tests in Chromium, then a first command, a lesson and a killed leader in the page itself",
        advice: "run `node tests/browser/visit.mjs`; its pictures are in .tools/screenshots",
        run: |given| {
            tools::browser()?;
            page::build(Quality::Tested)?;
            in_chromium(&sim::hashes()?, given)?;
            let page = Quality::Tested.folder().display().to_string();
            run(command(["node", "tests/browser/visit.mjs", &page]), given.limit)?;
            run(command(["node", "tests/browser/lessons.mjs", &page, "1"]), given.limit)
        },
    },
    Phase {
        name: "pure",
        budget_s: 60,
        about: "clippy for WebAssembly; core imports nothing there, and its dependencies reach for nothing",
        advice: "take what reads a clock, randomness or IO out of core: they are arguments there",
        run: pure::phase,
    },
    Phase {
        name: "recorded",
        budget_s: 90,
        about: "what Apache Kafka was recorded to answer: requests at every version, codec, keys, decisions, quotas, cleaner, groups",
        advice: "run the test that failed with OTTLA_TEST_KAFKA=live, which asks Apache Kafka itself; `cargo xtask test --record` records it again",
        run: |given| {
            if given.record {
                tools::kafka()?;
                tools::kafka_3()?;
                tools::streams()?;
                crate::parts::worker::record(given)?;
            }
            let kafka = if given.record { "record" } else { "recorded" };
            // Two messages of each version keep the recordings small.
            suites(RECORDED, given, |test| {
                _ = test.env("OTTLA_TEST_KAFKA", kafka).env("OTTLA_CODEC_COUNT", "2");
            })?;
            suites(&["security"], given, |test| {
                _ = test.env("OTTLA_TEST_KAFKA", kafka).args(["--", "acls::"]);
            })
        },
    },
    Phase {
        name: "server",
        budget_s: 300,
        about: "real servers with ottla-kafka, kcat, the Java client and kafka-python; key stores, logins and disks; `kill -9` in the middle of a load, a restart, `ottla check`",
        advice: "run `cargo test -p ottla-tests --test clients NAME`, or `--test kill9`; OTTLA_TEST_KEEP=1 keeps the data",
        run: |given| {
            tools::debian(&[
                ("kcat", "kcat"),
                ("openssl", "openssl"),
                ("curl", "curl"),
                ("prlimit", "util-linux"),
                ("ps", "procps"),
            ])?;
            tools::kafka()?;
            tools::python()?;
            suites(&["clients"], given, |test| {
                test.args([
                    "--",
                    "examples::",
                    "kcat::",
                    "kafka_python::",
                    "java::idempotent_producer",
                    "java::groups_of_each_assignor",
                    "java::transactions",
                    "histories::a_static_leader",
                ]);
            })?;
            suites(&["applications"], given, |test| _ = test.args(["--", "examples::"]))?;
            let without_peers =
                ["certificates::", "entries::", "settings::", "side_doors::", "zookeeper_tools::"];
            suites(&["security"], given, |test| _ = test.arg("--").args(without_peers))?;
            suites(&["disks"], given, |test| _ = test.args(["--", "starts::", "descriptors::"]))?;
            suites(&["http_server", "rust_client"], given, |_| ())?;
            suites(&["kill9"], given, |test| _ = test.env("OTTLA_KILL9_ROUNDS", "5"))
        },
    },
];

/// Live Apache Kafka and ZooKeeper, every client, random seeds, long faults, all browsers.
const DEEP: &[Phase] = &[
    Phase {
        name: "codec",
        budget_s: 180,
        about: "every message at every version against Apache Kafka's codecs (Maven, JDK 17)",
        advice: "run `OTTLA_CODEC_COUNT=60 cargo test -p ottla-tests --test codec_peers`; tests/codec/peers says how it works",
        run: |given| {
            tools::java()?;
            live(&["codec_peers"], given)
        },
    },
    Phase {
        name: "config",
        budget_s: 60,
        about: "configuration keys, a metadata directory, decisions of the controller and quotas in the hands of Apache Kafka",
        advice: "run `cargo test -p ottla-tests --test config_table`",
        run: |given| {
            tools::kafka()?;
            live(
                &["config_table", "config_verdicts", "metadata_log", "controller_decisions", "client_quotas"],
                given,
            )
        },
    },
    Phase {
        name: "cleaner",
        budget_s: 120,
        about: "the same segments to Apache Kafka's log cleaner and to ours, and the same interrupted swaps",
        advice: "run `cargo test -p ottla-tests --test cleaner -- --nocapture`",
        run: |given| {
            tools::kafka()?;
            live(&["cleaner"], given)
        },
    },
    Phase {
        name: "groups",
        budget_s: 240,
        about: "random group requests to Apache Kafka and to our coordinator",
        advice: "run `OTTLA_GROUP_SEEDS=12..13 cargo test -p ottla-tests --test group_seeds` for the seed that failed",
        run: |given| {
            tools::kafka()?;
            live(&["group_seeds"], given)
        },
    },
    Phase {
        name: "clients",
        budget_s: 600,
        about: "kcat, kafka-python, confluent-kafka, kafkajs, the Java client, Streams and Connect against a server; what clients with quotas get",
        advice: "run `cargo test -p ottla-tests --test clients NAME`; with OTTLA_TEST_PEERS=kafka it asks Apache Kafka",
        run: |given| {
            tools::debian(&[("kcat", "kcat")])?;
            tools::kafka()?;
            tools::python()?;
            tools::npm()?;
            tools::streams()?;
            let others = ["--skip", "old::", "--skip", "tools::", "--skip", "system::"];
            live_tests(&["peers", "clients", "rust_client"], &others, given)
        },
    },
    Phase {
        name: "old-clients",
        budget_s: 300,
        about: "clients that Apache Kafka 4 has left behind",
        advice: "run `cargo test -p ottla-tests --test clients old::`",
        run: |given| {
            tools::kafka()?;
            tools::old_clients()?;
            live_tests(&["clients"], &["old::"], given)
        },
    },
    Phase {
        name: "system",
        budget_s: 400,
        about: "programs of Apache Kafka's own system tests",
        advice: "run `cargo test -p ottla-tests --test clients system::`",
        run: |given| {
            tools::kafka()?;
            tools::streams()?;
            live_tests(&["clients"], &["system::"], given)
        },
    },
    Phase {
        name: "tools",
        budget_s: 800,
        about: "every option of Kafka's tools, theirs and ours against both brokers",
        advice: "run `OTTLA_TEST_FAMILY=kafka-configs cargo test -p ottla-tests --test clients tools::` for the tool that failed",
        run: |given| {
            tools::kafka()?;
            tools::streams()?;
            live_tests(&["clients"], &["tools::"], given)
        },
    },
    Phase {
        name: "streams",
        budget_s: 800,
        about: "Streams: random topologies beside Java's, applications on both brokers, kills",
        advice: "run `cargo test -p ottla-streams --test SUITE`; the head of its main.rs says how to play one seed",
        run: |given| {
            tools::kafka()?;
            tools::streams()?;
            let from = given.seed % 1_000_000_000;
            let cases = format!("{from}..{}", from + given.by_depth([200, 400, 2_000]));
            suites(&["topologies", "applications"], given, |test| {
                test.env("OTTLA_TEST_KAFKA", "live").env("OTTLA_STREAMS_CASES", cases);
                if given.depth != Depth::Default {
                    test.env("OTTLA_TEST_PEERS", "kafka,ottla");
                    test.env("OTTLA_JEPSEN_SECONDS", given.by_depth(["30", "90", "600"]));
                }
            })
        },
    },
    Phase {
        name: "security",
        budget_s: 600,
        about: "TLS and every login with real clients, random ACLs beside Apache Kafka, a secured cluster through kills",
        advice: "run `cargo test -p ottla-tests --test security NAME`; with OTTLA_TEST_PEERS=kafka the clients ask Apache Kafka",
        run: |given| {
            tools::debian(&[("kcat", "kcat"), ("openssl", "openssl"), ("curl", "curl")])?;
            tools::kafka()?;
            tools::python()?;
            tools::npm()?;
            tools::franz_go("tests/tests/security/programs/franz.go")?;
            live(&["security", "http_server"], given)
        },
    },
    Phase {
        name: "instructions",
        budget_s: 700,
        about: "every array of every request at two sizes: the instructions, counted by Valgrind, grow with the size",
        advice: "run `cargo test -p ottla-tests --test request_instructions -- API` for the API that grew too much",
        run: |given| {
            tools::debian(&[("valgrind", "valgrind")])?;
            cargo(&format!("test {WHOLE} --test request_instructions"), given)
        },
    },
    Phase {
        name: "zookeeper",
        budget_s: 180,
        about: "kazoo, Curator with old and new clients, Apache ZooKeeper and Ottla asked the same, Apache Kafka's old tools and consumer, three nodes and kill -9",
        advice: "run `cargo test -p ottla-tests --test zookeeper NAME`; with OTTLA_TEST_PEERS=kafka kazoo asks Apache ZooKeeper",
        run: |given| {
            tools::zookeeper()?;
            tools::old_kafka()?;
            tools::curator()?;
            tools::old_curator()?;
            tools::old_consumer()?;
            tools::java_11()?;
            tools::python()?;
            live(&["zookeeper"], given)
        },
    },
    Phase {
        name: "notes",
        budget_s: 60,
        about: "every command of the notes that students begin with, typed as it is printed, each note on a machine of its own",
        advice: "run `cargo test -p ottla-tests --test notes NAME -- --nocapture`; it needs user namespaces",
        run: |given| {
            tools::debian(&[("ip", "iproute2"), ("unshare", "util-linux")])?;
            tools::python()?;
            tools::java_11()?;
            tools::spark()?;
            live(&["notes"], given)
        },
    },
    Phase {
        name: "differential",
        budget_s: 180,
        about: "the same requests to Apache Kafka and to Ottla, at every version, valid and not",
        advice: "run `cargo test -p ottla-tests --test differential NAME`; what differs is told as Kafka's | ours",
        run: |given| {
            tools::kafka()?;
            tools::kafka_3()?;
            live(&["differential"], given)
        },
    },
    Phase {
        name: "interchange",
        budget_s: 240,
        about: "a directory that Apache Kafka wrote, opened by Ottla, changed, and opened by Apache Kafka again; dumps of both",
        advice: "run `cargo test -p ottla-tests --test interchange`; OTTLA_TEST_KEEP=1 keeps the directory",
        run: |given| {
            tools::kafka()?;
            live(&["interchange", "dump_log"], given)
        },
    },
    Phase {
        name: "kill9",
        budget_s: 120,
        about: "kill -9 in the middle of a mixed load; full disks and directories that fail, alone and among three nodes; thousands of hostile clients",
        advice: "run `cargo test -p ottla-tests --test kill9 --test disks --test hostile -- --nocapture`; OTTLA_TEST_KEEP=1 keeps the data",
        run: |given| {
            tools::kafka()?;
            live(&["kill9", "disks", "hostile"], given)
        },
    },
    Phase {
        name: "cluster",
        budget_s: 480,
        about: "three nodes killed in turn under load; containers on machines of their own; metadata quorums with Apache Kafka's among them; its tools against clusters of both",
        advice: "run `cargo test -p ottla-tests --test cluster --test machines --test quorum --test cluster_differential -- --nocapture`; OTTLA_TEST_KEEP=1 keeps the data",
        run: |given| {
            tools::debian(&[("kcat", "kcat"), ("ip", "iproute2")])?;
            tools::kafka()?;
            live(&["cluster", "machines", "quorum", "cluster_differential"], given)
        },
    },
    Phase {
        name: "jepsen",
        budget_s: 600,
        about: "three nodes killed, hung, restarted and cut off under load, and the whole history checked; the same with transactions",
        advice: "run `OTTLA_JEPSEN_SEED=N cargo test -p ottla-tests --test jepsen -- --nocapture` with the seed that it printed; OTTLA_TEST_KEEP=1 keeps the data",
        run: |given| {
            tools::debian(&[("ip", "iproute2")])?;
            tools::kafka()?;
            live(&["jepsen"], given)
        },
    },
    Phase {
        name: "page",
        budget_s: 600,
        about: "the page as it is published, its parts weighed",
        advice: "run `cargo xtask page`; `.tools` and the cargo home hold its tools",
        run: |_| page::build(Quality::Published).and_then(|()| page::ledger()).map(drop),
    },
    Phase {
        name: "browser",
        budget_s: 800,
        about: "core and the page's components in Chromium, then the published page as a student meets it",
        advice: "run `node tests/browser/first_page.mjs`; its pictures are in .tools/screenshots",
        run: |given| {
            tools::browser()?;
            in_chromium(&sim::hashes()?, given)?;
            page::build_if_stale()?;
            tools::python()?;
            build(&[], given)?;
            let tests =
                "first_page slips tools accessible boxes keyboard teacher offline parts attached notes";
            let visit = |test| run(command(["node", &format!("tests/browser/{test}.mjs")]), given.limit);
            tests.split(' ').try_for_each(visit)
        },
    },
    Phase {
        name: "lessons",
        budget_s: 800,
        about: "every lesson of the published page in Chromium, by keyboard and by touch",
        advice: "run `node tests/browser/lessons.mjs dist NUMBER` for the lesson that failed",
        run: |given| {
            tools::browser()?;
            page::build_if_stale()?;
            run(command(["node", "tests/browser/lessons.mjs"]), given.limit)?;
            let mut by_touch = command(["node", "tests/browser/lessons.mjs"]);
            by_touch.env("TOUCH", "1");
            run(by_touch, given.limit)?;
            run(command(["node", "tests/browser/answers.mjs", "dist", &sim::lessons()?]), given.limit)
        },
    },
    Phase {
        name: "firefox",
        budget_s: 600,
        about: "the lessons in Firefox, and a failing seed's link in both browsers",
        advice: "run `node tests/browser/firefox_lessons.mjs`",
        run: |given| {
            tools::browser()?;
            page::build_if_stale()?;
            tools::debian(&[("firefox-esr", "firefox-esr")])?;
            run(command(["node", "tests/browser/firefox_lessons.mjs"]), given.limit)?;
            let link = sim::failing_link()?;
            let visit = |test| {
                run(command(["node", &format!("tests/browser/{test}.mjs"), "dist", &link]), given.limit)
            };
            ["seed", "firefox"].into_iter().try_for_each(visit)
        },
    },
    Phase {
        name: "fuzz",
        budget_s: 900,
        about: "random bytes, then libFuzzer at every entry for bytes of others, each for its share of the time",
        advice: "run `cargo xtask fuzz ENTRY`; the input that failed is in target/fuzz/crashes",
        run: fuzz::phase,
    },
    Phase {
        name: "seeds",
        budget_s: 900,
        about: "drawn worlds of every kind under faults, each kind for its share of the time",
        advice: "run the command that the failing seed has printed; `cargo xtask sim --seeds N --from S` runs a part",
        run: sim::drawn,
    },
];

fn clippy() -> Command {
    // `--all-targets` would leave out the suites that a plain `cargo test` leaves out.
    let targets = "--lib --bins --tests --examples --test *";
    let mut clippy = command(format!("cargo clippy {WHOLE} {targets} -- --deny warnings").split(' '));
    clippy.env("CARGO_TARGET_DIR", target_aside());
    clippy
}

/// The tests of `core` and of the page's components: wasm-bindgen's runner opens Chromium.
/// A test keeps the tab busy, so each `webdriver.json` lifts the driver's 30 s for a script.
fn in_chromium(hashes: &str, given: &Given) -> Outcome {
    let mut test = Quality::Tested.cargo("test --test wasm --test page");
    test.env("PATH", tools::path()).env("CHROMEDRIVER", "/usr/bin/chromedriver");
    test.env("CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_RUNNER", "wasm-bindgen-test-runner");
    test.env("WASM_BINDGEN_TEST_TIMEOUT", given.limit.as_secs().to_string());
    test.env("OTTLA_SIM_HASHES", hashes);
    run(test, given.limit)
}

/// Whatever is compiled natively is compiled with these words, so that it is compiled once: the
/// features of a crate depend on what else is built.
pub const WHOLE: &str = "--workspace --features ottla-tests/mutations";

/// Builds the server beside suites.
pub fn build(suites: &[&str], given: &Given) -> Outcome {
    let suites: String = suites.iter().map(|name| format!(" --test {name}")).collect();
    cargo(&format!("build {WHOLE} --bin ottla --examples{suites}"), given)
}

/// Runs end-to-end suites against a server built before them.
pub fn suites(names: &[&str], given: &Given, more: impl FnOnce(&mut Command)) -> Outcome {
    build(names, given)?;
    let mut test = command(format!("cargo test {WHOLE} --no-fail-fast").split(' '));
    names.iter().for_each(|name| {
        test.args(["--test", name]);
    });
    test.env("OTTLA_BIN", target().join("debug/ottla"));
    more(&mut test);
    run(test, given.limit)
}

/// The same with Apache Kafka itself, and deeply if that is asked for.
pub fn live(names: &[&str], given: &Given) -> Outcome {
    live_tests(names, &[], given)
}

/// The tests of those suites that a filter selects.
pub fn live_tests(names: &[&str], filter: &[&str], given: &Given) -> Outcome {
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
    suites(names, given, |test| {
        test.env("OTTLA_TEST_KAFKA", "live").env("OTTLA_JEPSEN_SEED", given.seed.to_string());
        for (name, full, long) in SIZES {
            test.envs(given.by_depth([None, Some(full), Some(long)]).map(|size| (name, size)));
        }
        // What passes prints figures that no test asserts.
        test.args(["--", "--show-output"]).args(filter);
    })
}

/// Runs Cargo with these words.
fn cargo(words: &str, given: &Given) -> Outcome {
    run(command(["cargo"].into_iter().chain(words.split(' '))), given.limit)
}

/// `cargo xtask test [--full | --long] [--seed N] …`, as `cargo xtask --help` has it.
pub fn test(arguments: &[&str]) -> Outcome {
    let (mut only, mut from) = (Vec::new(), None);
    let since = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let (mut depth, mut record, mut seed) = (Depth::Default, false, since);
    let mut rest = arguments.iter();
    while let Some(&argument) = rest.next() {
        match argument {
            "--full" if depth == Depth::Long => {}
            "--full" => depth = Depth::Full,
            "--long" => depth = Depth::Long,
            "--record" => record = true,
            "--only" => only.push(named(rest.next().copied())?),
            "--from" => from = Some(named(rest.next().copied())?),
            "--seed" => {
                let number = rest.next().and_then(|number| number.parse().ok());
                seed = number.ok_or_else(|| Failure::usage("test: --seed wants a number"))?;
            }
            "--list" => {
                println!("every run:");
                gate().for_each(|phase| println!("  {:<20} {}", phase.name, phase.about));
                println!("with --full, or by name:");
                deep().for_each(|phase| println!("  {:<20} {}", phase.name, phase.about));
                return Ok(());
            }
            other => return Err(Failure::usage(format!("test: no option `{other}`"))),
        }
    }
    let full = depth != Depth::Default;
    if record {
        only.push(named(Some("recorded"))?);
    }
    let mut chosen = match from {
        _ if !only.is_empty() => only,
        Some(first) => {
            let after = all().skip_while(|phase| phase.name != first.name);
            let ends_early = !full && gate().any(|phase| phase.name == first.name);
            after.take_while(|phase| !ends_early || phase.name != DEEP[0].name).collect()
        }
        None if full => all().collect(),
        None => gate().collect(),
    };
    if full {
        println!("what is drawn is drawn from seed {seed}: `--seed {seed}` draws it again");
    }
    let mut run = Run::new(Given { limit: Duration::ZERO, started: Instant::now(), depth, record, seed });
    let is_among = |phase: &Phase, phases: &[&Phase]| phases.iter().any(|it| it.name == phase.name);
    let gate: Vec<&Phase> = gate().collect();
    if gate.iter().all(|phase| is_among(phase, &chosen)) {
        chosen.retain(|phase| !is_among(phase, &gate));
        let (aside, here): (Vec<_>, Vec<_>) = gate.iter().partition(|phase| ASIDE.contains(&phase.name));
        // No compiler should run while rustup changes it. A failure is told by `visit`.
        _ = tools::wasm_target();
        run.side_by_side(&here, &aside)?;
    }
    run.in_order(&chosen);
    match run.finish() {
        true => Ok(()),
        false => Err(Failure::new("a phase failed")
            .advise("read the phase's output above; `cargo xtask test --only PHASE` runs it again")),
    }
}

fn all() -> impl Iterator<Item = &'static Phase> {
    gate().chain(deep())
}

fn gate() -> impl Iterator<Item = &'static Phase> {
    GATE.iter().chain(parts::GATE)
}

fn deep() -> impl Iterator<Item = &'static Phase> {
    DEEP.iter().chain(parts::DEEP)
}

fn named(name: Option<&str>) -> Outcome<&'static Phase> {
    let names = || all().map(|phase| phase.name).collect::<Vec<_>>().join(", ");
    let name = name.ok_or_else(|| Failure::usage(format!("which phase? one of {}", names())))?;
    all()
        .find(|phase| phase.name == name)
        .ok_or_else(|| Failure::usage(format!("no phase `{name}`; there are {}", names())))
}

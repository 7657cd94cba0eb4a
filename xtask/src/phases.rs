//! The phases of `cargo xtask test`: [`GATE`] is what every change has to pass, [`DEEP`] what
//! `--full` runs besides. A name in both lists is one phase, which `--full` makes deep.

use crate::page::Quality;
use crate::phase::{Depth, Given, Phase};
use crate::repository::target;
use crate::shell::{Outcome, command, run};
use crate::suites::{WHOLE, build_server, in_node, suites};
use crate::system::*;
use crate::{fuzz, lint, notices, page, pure, released, sim, tools, usual};

/// Suites that need no Java: what Apache Kafka answers them is recorded.
const RECORDED: &[&str] = &[
    "broker::codec_peers",
    "broker::config_table",
    "broker::config_verdicts",
    "broker::controller_decisions",
    "broker::client_quotas",
    "broker::cleaner",
    "broker::group_seeds",
    "broker::differential",
    "streams::topologies",
    "broker::security::acls",
];

/// The phase that is `cargo test`.
pub const UNIT: &str = "unit";

/// The phases that are parts of [`UNIT`], and do not run beside it.
pub const WITHIN_UNIT: [&str; 2] = ["doc", "recorded"];

/// The phases of the gate that call Cargo for their own builds. Cargo's lock lets only one of them
/// work at a time.
pub const COMPILING: [&str; 6] = ["slow", "sim", "clippy", "browser", "pure", "console"];

/// The gate's phases, whose tests, seeds and cases are fixed.
pub const GATE: &[Phase] = &[
    Phase {
        name: "fmt",
        budget_s: 10,
        about: "rustfmt on everything",
        advice: "run `cargo fmt --all`",
        needs: &[RUSTFMT],
        run: |given| cargo("fmt --all --check", given),
    },
    Phase {
        name: "lint",
        budget_s: 30,
        about: "ruff and mypy, eslint and tsc, shellcheck, javac's lints: on the files that xtask/lint/unlinted.txt lacks",
        advice: "mend what the linter says above",
        needs: &[JAVA, NODE, PYTHON, SHELLCHECK],
        run: lint::phase,
    },
    Phase {
        name: UNIT,
        budget_s: 470,
        about: "`cargo test`: every test that needs only Rust, with the phases doc and recorded",
        advice: "run `cargo test NAME` for the test that failed",
        needs: &[],
        run: |given| cargo("test --no-fail-fast", given),
    },
    Phase {
        name: "slow",
        budget_s: 120,
        about: "the further seeds and long waits of `cargo test`, and the unit tests that need other programs",
        advice: "run `cargo test NAME -- --ignored`",
        needs: &[PROCPS],
        run: |given| {
            cargo("test --lib --no-fail-fast --quiet -- --ignored", given)?;
            suites(&[
                "server::settings",
                "sql::scripts::generated",
                "streams::faults",
            ])
            .run(given)
        },
    },
    Phase {
        name: "doc",
        budget_s: 60,
        about: "the examples in doc comments",
        advice: "run `cargo test --workspace --doc NAME`",
        needs: &[],
        run: |given| cargo(&format!("test {WHOLE} --doc --no-fail-fast --quiet"), given),
    },
    Phase {
        name: "sim",
        budget_s: 200,
        about: "fixed worlds under faults, every seed that ever found something, each planted bug by its own seed",
        advice: "run `cargo xtask sim --seed N` for the seed that failed; `--full` draws thousands",
        needs: &[],
        run: sim::fixed,
    },
    Phase {
        name: "clippy",
        budget_s: 120,
        about: "clippy without warnings",
        advice: "mend what it says above",
        needs: &[CLIPPY],
        run: clippy,
    },
    Phase {
        name: "browser",
        budget_s: 240,
        about: "the page's tests in Chromium, then a first command, a lesson and a killed leader in the page itself",
        advice: "run `node tests/browser/visit.mjs`; its pictures are in .tools/screenshots",
        needs: &[CHROMEDRIVER, CHROMIUM, NODE, PYTHON, WASM],
        run: |given| {
            tools::npm()?;
            page::build(Quality::Tested)?;
            in_chromium(&sim::hashes()?, given)?;
            let page = Quality::Tested.folder().display().to_string();
            run(in_node(["tests/browser/visit.mjs", &page]), given.limit)?;
            run(
                in_node(["tests/browser/python.mjs", &page, "terminal"]),
                given.limit,
            )?;

            run(
                in_node(["tests/browser/student.mjs", &page, "files"]),
                given.limit,
            )?;
            run(in_node(["tests/browser/course.mjs", &page]), given.limit)?;
            run(
                in_node(["tests/browser/work.mjs", &page, "lessons"]),
                given.limit,
            )?;
            run(
                in_node(["tests/browser/lessons.mjs", &page, "1"]),
                given.limit,
            )
        },
    },
    Phase {
        name: "pure",
        budget_s: 60,
        about: "clippy for WebAssembly; core imports nothing there, and its dependencies reach for nothing",
        advice: "take what reads a clock, randomness or IO out of core: they are arguments there",
        needs: &[CLIPPY, WASM],
        run: pure::phase,
    },
    Phase {
        name: "recorded",
        budget_s: 90,
        about: "what Apache Kafka was recorded to answer: requests at every version, codec, keys, decisions, quotas, cleaner, groups",
        advice: "run the test that failed with OTTLA_TEST_KAFKA=live, which asks Apache Kafka itself; `cargo xtask test --record` records it again",
        needs: &[],
        run: |given| {
            if given.record {
                tools::kafka()?;
                tools::kafka_3()?;
                tools::streams()?;
                crate::parts::worker::record(given)?;
            }
            let kafka = if given.record { "record" } else { "recorded" };
            suites(RECORDED).env("OTTLA_TEST_KAFKA", kafka).run(given)
        },
    },
    Phase {
        name: "lessons",
        budget_s: 120,
        about: "the right and wrong answers of every lesson, without a browser",
        advice: "run `OTTLA_TEST_LESSON=N cargo test --test playground -- --include-ignored`",
        needs: &[],
        run: |given| {
            suites(&["playground"])
                .only(&["answers::", "lessons::"])
                .run(given)
        },
    },
    Phase {
        name: "server",
        budget_s: 300,
        about: "real servers with ottla-kafka, kcat, the Java client and kafka-python; key stores, logins and disks; `kill -9` in the middle of a load, a restart, `ottla check`",
        advice: "run `cargo test --test broker NAME -- --include-ignored`; OTTLA_TEST_KEEP=1 keeps the data",
        needs: &[CURL, JAVA, KCAT, OPENSSL, PROCPS, PYTHON, UTIL_LINUX],
        run: |given| {
            tools::kafka()?;
            tools::python()?;
            let clients = [
                "examples::",
                "kcat::",
                "kafka_python::",
                "java::idempotent_producer",
                "java::groups_of_each_assignor",
                "java::transactions",
                "histories::a_static_leader",
            ];
            suites(&["broker::clients"]).only(&clients).run(given)?;

            let without_peers = [
                "certificates::",
                "entries::",
                "settings::",
                "side_doors::",
                "zookeeper_tools::",
            ];
            suites(&["broker::security"])
                .only(&without_peers)
                .run(given)?;
            suites(&["broker::disks"])
                .only(&["starts::", "descriptors::"])
                .run(given)?;
            suites(&[
                "streams::applications::examples",
                "http_server",
                "broker::rust_client",
            ])
            .run(given)?;
            suites(&["broker::kill9"])
                .env("OTTLA_KILL9_ROUNDS", 5)
                .run(given)
        },
    },
];

/// Live Apache Kafka and ZooKeeper, every client, random seeds, long faults, all browsers.
pub const DEEP: &[Phase] = &[
    Phase {
        name: "codec",
        budget_s: 180,
        about: "every message at every version against Apache Kafka's codecs (Maven, JDK 17)",
        advice: "run `OTTLA_TEST_KAFKA=live OTTLA_CODEC_COUNT=60 cargo test --test broker codec_peers:: -- --include-ignored`; tests/broker/codec_peers.rs says how it works",
        needs: &[JAVA],
        run: |given| suites(&["broker::codec_peers"]).run_live(given),
    },
    Phase {
        name: "config",
        budget_s: 60,
        about: "configuration keys, a metadata directory, decisions of the controller and quotas in the hands of Apache Kafka",
        advice: "run `cargo test --test broker config_table:: -- --include-ignored`",
        needs: &[JAVA],
        run: |given| {
            tools::kafka()?;
            suites(&[
                "broker::config_table",
                "broker::config_verdicts",
                "broker::metadata_log",
                "broker::controller_decisions",
                "broker::client_quotas",
            ])
            .run_live(given)
        },
    },
    Phase {
        name: "cleaner",
        budget_s: 120,
        about: "the same segments to Apache Kafka's log cleaner and to ours, and the same interrupted swaps",
        advice: "run `cargo test --test broker cleaner:: -- --include-ignored --nocapture`",
        needs: &[JAVA],
        run: |given| {
            tools::kafka()?;
            suites(&["broker::cleaner"]).run_live(given)
        },
    },
    Phase {
        name: "groups",
        budget_s: 240,
        about: "random group requests to Apache Kafka and to our coordinator",
        advice: "run `OTTLA_GROUP_SEEDS=12..13 cargo test --test broker group_seeds:: -- --include-ignored` for the seed that failed",
        needs: &[JAVA],
        run: |given| {
            tools::kafka()?;
            suites(&["broker::group_seeds"]).run_live(given)
        },
    },
    Phase {
        name: "clients",
        budget_s: 600,
        about: "kcat, kafka-python, confluent-kafka, kafkajs, the Java client, Streams and Connect against a server; what clients with quotas get",
        advice: "run `cargo test --test broker NAME -- --include-ignored`; with OTTLA_TEST_PEERS=kafka it asks Apache Kafka",
        needs: &[JAVA, KCAT, NODE, PYTHON],
        run: |given| {
            tools::kafka()?;
            tools::python()?;
            tools::npm()?;
            tools::streams()?;
            let clients = suites(&["broker::peers", "broker::clients", "broker::rust_client"]);
            clients
                .without(&["old::", "tools::", "system::"])
                .run_live(given)
        },
    },
    Phase {
        name: "old-clients",
        budget_s: 300,
        about: "clients that Apache Kafka 4 has left behind",
        advice: "run `cargo test --test broker clients::old:: -- --include-ignored`",
        needs: &[CURL, GO, JAVA, NODE, PYTHON],
        run: |given| {
            tools::kafka()?;
            tools::old_clients()?;
            suites(&["broker::clients::old"]).run_live(given)
        },
    },
    Phase {
        name: "system",
        budget_s: 400,
        about: "programs of Apache Kafka's own system tests",
        advice: "run `cargo test --test broker clients::system:: -- --include-ignored`",
        needs: &[JAVA],
        run: |given| {
            tools::kafka()?;
            tools::streams()?;
            suites(&["broker::clients::system"]).run_live(given)
        },
    },
    Phase {
        name: "tools",
        budget_s: 800,
        about: "every option of Kafka's tools, theirs and ours against both brokers",
        advice: "run `OTTLA_TEST_FAMILY=kafka-configs cargo test --test broker clients::tools:: -- --include-ignored` for the tool that failed",
        needs: &[JAVA],
        run: |given| {
            tools::kafka()?;
            tools::streams()?;
            suites(&["broker::clients::tools"]).run_live(given)
        },
    },
    Phase {
        name: "streams",
        budget_s: 800,
        about: "Streams: random topologies beside Java's, applications on both brokers, kills",
        advice: "run `cargo test --test streams NAME -- --include-ignored`; the head of its suite says how to play one seed",
        needs: &[JAVA],
        run: |given| {
            tools::kafka()?;
            tools::streams()?;
            let from = given.seed % 1_000_000_000;
            let cases = format!("{from}..{}", from + given.by_depth([200, 400, 2_000]));
            let mut both = suites(&["streams::topologies", "streams::applications"]);
            if given.depth != Depth::Default {
                both = both
                    .env("OTTLA_TEST_PEERS", "kafka,ottla")
                    .env("OTTLA_JEPSEN_SECONDS", given.by_depth([30, 90, 600]));
            }

            both.env("OTTLA_TEST_KAFKA", "live")
                .env("OTTLA_STREAMS_CASES", cases)
                .run(given)
        },
    },
    Phase {
        name: "security",
        budget_s: 600,
        about: "TLS and every login with real clients, random ACLs beside Apache Kafka, a secured cluster through kills",
        advice: "run `cargo test --test broker NAME -- --include-ignored`; with OTTLA_TEST_PEERS=kafka the clients ask Apache Kafka",
        needs: &[CURL, GO, JAVA, KCAT, NODE, OPENSSL, PYTHON],
        run: |given| {
            tools::kafka()?;
            tools::python()?;
            tools::npm()?;
            tools::franz_go("tests/broker/security/programs/franz.go")?;
            suites(&["broker::security", "http_server"]).run_live(given)
        },
    },
    Phase {
        name: "instructions",
        budget_s: 2_400,
        about: "instructions, counted by Valgrind: they grow with the size of each array of each request, and a replicated record keeps to its budget in an optimised build",
        advice: "run the phase with OTTLA_TEST_FAMILY=API for the API that grew too much, or compare with `cargo xtask bench --instructions --before BINARY`",
        needs: &[VALGRIND],
        run: |given| {
            suites(&["broker::request_bounds::instructions"])
                .option("--show-output")
                .run(given)?;
            crate::bench::bench(&["--instructions"])
        },
    },
    Phase {
        name: "zookeeper",
        budget_s: 180,
        about: "kazoo, Curator with old and new clients, Apache ZooKeeper and Ottla asked the same, Apache Kafka's old tools and consumer, three nodes and kill -9",
        advice: "run `cargo test --test broker NAME -- --include-ignored`; with OTTLA_TEST_PEERS=kafka kazoo asks Apache ZooKeeper",
        needs: &[JAVA, PYTHON],
        run: |given| {
            tools::zookeeper()?;
            tools::old_kafka()?;
            tools::curator()?;
            tools::old_curator()?;
            tools::old_consumer()?;
            tools::java_11()?;
            tools::python()?;
            suites(&["broker::zookeeper"]).run_live(given)
        },
    },
    Phase {
        name: "notes",
        budget_s: 60,
        about: "every command of the notes that students begin with, typed as it is printed, each note on a machine of its own",
        advice: "run `cargo test --test broker NAME -- --include-ignored --nocapture`; it needs user namespaces",
        needs: &[IP, JAVA, PYTHON, UTIL_LINUX],
        run: |given| {
            tools::python()?;
            tools::java_11()?;
            tools::spark()?;
            suites(&["broker::notes"]).run_live(given)
        },
    },
    Phase {
        name: "differential",
        budget_s: 180,
        about: "the same requests to Apache Kafka and to Ottla, at every version, valid and not",
        advice: "run `cargo test --test broker NAME -- --include-ignored`; what differs is told as Kafka's | ours",
        needs: &[JAVA],
        run: |given| {
            tools::kafka()?;
            tools::kafka_3()?;
            suites(&["broker::differential"]).run_live(given)
        },
    },
    Phase {
        name: "interchange",
        budget_s: 240,
        about: "a directory that Apache Kafka wrote, opened by Ottla, changed, and opened by Apache Kafka again; dumps of both",
        advice: "run `cargo test --test broker interchange:: -- --include-ignored`; OTTLA_TEST_KEEP=1 keeps the directory",
        needs: &[JAVA],
        run: |given| {
            tools::kafka()?;
            suites(&["broker::interchange", "broker::dump_log"]).run_live(given)
        },
    },
    Phase {
        name: "kill9",
        budget_s: 120,
        about: "kill -9 in the middle of a mixed load; full disks and directories that fail, alone and among three nodes; an outage beside Apache Kafka; thousands of hostile clients",
        advice: "run `cargo test --test broker NAME -- --include-ignored --nocapture`; OTTLA_TEST_KEEP=1 keeps the data",
        needs: &[JAVA, UTIL_LINUX],
        run: |given| {
            tools::kafka()?;
            suites(&["broker::kill9", "broker::disks", "broker::hostile"]).run_live(given)?;
            crate::parts::operations::outages_deep(given)
        },
    },
    Phase {
        name: "cluster",
        budget_s: 480,
        about: "three nodes killed in turn under load; containers on machines of their own; metadata quorums with Apache Kafka's among them; its tools against clusters of both",
        advice: "run `cargo test --test broker NAME -- --include-ignored --nocapture`; OTTLA_TEST_KEEP=1 keeps the data",
        needs: &[IP, JAVA, KCAT],
        run: |given| {
            tools::kafka()?;
            suites(&[
                "broker::cluster",
                "broker::machines",
                "broker::quorum",
                "broker::cluster_differential",
            ])
            .run_live(given)
        },
    },
    Phase {
        name: "jepsen",
        budget_s: 600,
        about: "three nodes killed, hung, restarted and cut off under load, and the whole history checked; the same with transactions",
        advice: "run `OTTLA_JEPSEN_SEED=N cargo test --test broker jepsen:: -- --include-ignored --nocapture` with the seed that it printed; OTTLA_TEST_KEEP=1 keeps the data",
        needs: &[IP, JAVA],
        run: |given| {
            tools::kafka()?;
            suites(&["broker::jepsen"]).run_live(given)
        },
    },
    Phase {
        name: "page",
        budget_s: 600,
        about: "the page as it is published, its parts weighed",
        advice: "run `cargo xtask page`; `.tools` and the cargo home hold its tools",
        needs: &[NODE, WASM],
        run: |_| {
            page::build(Quality::Published)
                .and_then(|()| page::ledger())
                .map(drop)
        },
    },
    Phase {
        name: "site",
        budget_s: 240,
        about: "the manual by mdBook, as a node serves it: its search, its anchors and its links",
        advice: "run `cargo xtask page --tested manual`, and open target/dist-tested/docs/index.html",
        needs: &[CHROMIUM, NODE],
        run: |given| {
            tools::npm()?;
            page::build_manual(Quality::Tested)?;
            build_server()?;
            let pages = Quality::Tested.folder().display().to_string();
            run(in_node(["tests/browser/manual.mjs", &pages]), given.limit)
        },
    },
    Phase {
        name: "browser",
        budget_s: 800,
        about: "core and the page's components in Chromium, then the published page as a student meets it",
        advice: "run `node tests/browser/first_page.mjs`; its pictures are in .tools/screenshots",
        needs: &[CHROMEDRIVER, CHROMIUM, NODE, PYTHON, WASM],
        run: |given| {
            tools::npm()?;
            in_chromium(&sim::hashes()?, given)?;
            page::build_if_stale()?;
            tools::python()?;
            build_server()?;

            let tests = "first_page slips tools accessible boxes keyboard teacher offline parts attached notes python student work readable";
            let visit = |test| run(in_node([&format!("tests/browser/{test}.mjs")]), given.limit);
            tests.split(' ').try_for_each(visit)
        },
    },
    Phase {
        name: "lessons",
        budget_s: 800,
        about: "every lesson of the published page in Chromium, by keyboard and by touch",
        advice: "run `node tests/browser/lessons.mjs dist NUMBER` for the lesson that failed",
        needs: &[CHROMIUM, NODE, WASM],
        run: |given| {
            tools::npm()?;
            page::build_if_stale()?;
            run(in_node(["tests/browser/lessons.mjs"]), given.limit)?;
            let mut by_touch = in_node(["tests/browser/lessons.mjs"]);
            by_touch.env("TOUCH", "1");
            run(by_touch, given.limit)?;
            run(
                in_node(["tests/browser/answers.mjs", "dist", &sim::lessons()?]),
                given.limit,
            )
        },
    },
    Phase {
        name: "firefox",
        budget_s: 600,
        about: "the lessons in Firefox, and a failing seed's link in both browsers",
        advice: "run `node tests/browser/firefox_lessons.mjs`",
        needs: &[CHROMIUM, FIREFOX, NODE, WASM],
        run: |given| {
            tools::npm()?;
            page::build_if_stale()?;
            run(in_node(["tests/browser/firefox_lessons.mjs"]), given.limit)?;
            run(
                in_node(["tests/browser/python.mjs", "dist", "firefox"]),
                given.limit,
            )?;

            let link = sim::failing_link()?;
            let visit = |test| {
                run(
                    in_node([&format!("tests/browser/{test}.mjs"), "dist", &link]),
                    given.limit,
                )
            };
            ["seed", "firefox"].into_iter().try_for_each(visit)
        },
    },
    Phase {
        name: "cargo-run",
        budget_s: 900,
        about: "`cargo run -- up` starts a node",
        advice: "run `cargo run -- up`",
        needs: &[CURL],
        run: usual::cargo_run,
    },
    Phase {
        name: "cargo-release",
        budget_s: 900,
        about: "`cargo build --release` gives a binary without the planted bugs",
        advice: "`cargo tree --edges features,no-dev --invert ottla-planted` says what turns `mutations` on",
        needs: &[],
        run: usual::cargo_release,
    },
    Phase {
        name: "trunk",
        budget_s: 900,
        about: "`trunk serve` gives the playground, with Python",
        advice: "run `trunk serve`; Trunk.toml has its hook",
        needs: &[CHROMIUM, CURL, NODE, PYTHON, WASM],
        run: usual::trunk,
    },
    Phase {
        name: "wasm-pack",
        budget_s: 900,
        about: "`wasm-pack test` for core and web",
        advice: "run the README's lines for `wasm-pack`",
        needs: &[CHROMEDRIVER, CHROMIUM, WASM],
        run: usual::wasm_pack,
    },
    Phase {
        name: "released",
        budget_s: 800,
        about: "the last release's documented examples compile, its stored data open, and a cluster rolls from it",
        advice: "the examples are in target/released-examples; for the upgrade, run the last `python` above with OTTLA_BIN and OTTLA_RELEASED",
        needs: &[PYTHON],
        run: released::phase,
    },
    Phase {
        name: "dependencies",
        budget_s: 400,
        about: "licences, sources and doubled versions by cargo-deny; the notices; the clients without optional features",
        advice: "deny.toml says what is allowed; `cargo tree --invert NAME` says what needs a crate",
        needs: &[CLIPPY],
        run: |given| {
            let mut deny = command([tools::cargo_deny()?]);
            deny.args("--workspace check licenses bans sources".split(' '));
            run(deny, given.limit)?;
            notices::write(&tools::host()?, &target())?;
            cargo("clippy --package ottla-kafka -- --deny warnings", given)
        },
    },
    Phase {
        name: "workflows",
        budget_s: 90,
        about: "actionlint on GitHub's workflows",
        advice: "mend what it says above",
        needs: &[GO, SHELLCHECK],
        run: |given| run(command([tools::actionlint()?]), given.limit),
    },
    Phase {
        name: "fuzz",
        budget_s: 900,
        about: "random bytes, then libFuzzer at every entry for bytes of others, each for its share of the time",
        advice: "run `cargo xtask fuzz ENTRY`; the input that failed is in target/fuzz/crashes",
        needs: &[],
        run: fuzz::phase,
    },
    Phase {
        name: "sim",
        budget_s: 900,
        about: "drawn worlds of every kind under faults, each kind for its share of the time",
        advice: "run the command that the failing seed has printed; `cargo xtask sim --seeds N --from S` runs a part",
        needs: &[],
        run: sim::drawn,
    },
];

fn clippy(given: &Given) -> Outcome {
    let mut clippy = command("cargo clippy --lib --bins --tests --examples".split(' '));
    clippy.args(["--features=drivers,loads,scale", "--", "--deny=warnings"]);
    // Lints are not cached, so the gigabytes of an incremental build would save little.
    clippy.env("CARGO_INCREMENTAL", "0");
    run(clippy, given.limit)
}

/// The tests of `core` and of the page's components: wasm-bindgen's runner opens Chromium.
/// A test keeps the tab busy, so each `webdriver.json` lifts the driver's 30 s for a script.
fn in_chromium(hashes: &str, given: &Given) -> Outcome {
    let mut test = Quality::Tested.cargo("test --test wasm --test page");
    // Unasked, the runner would prefer the driver of another browser.
    test.env(
        "CHROMEDRIVER",
        std::env::var_os("CHROMEDRIVER").unwrap_or_else(|| "chromedriver".into()),
    );
    test.env(
        "CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_RUNNER",
        tools::wasm_test_runner()?,
    );
    test.env(
        "WASM_BINDGEN_TEST_TIMEOUT",
        given.limit.as_secs().to_string(),
    );
    test.env("OTTLA_SIM_HASHES", hashes);
    run(test, given.limit)
}

/// Runs Cargo with these words.
fn cargo(words: &str, given: &Given) -> Outcome {
    run(
        command(["cargo"].into_iter().chain(words.split(' '))),
        given.limit,
    )
}

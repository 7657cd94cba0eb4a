//! `cargo xtask bench`: installs the peers of a benchmark in `bench/`, builds it, and runs it.

mod worker;

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::parts::connectors::debezium;
use crate::parts::operations::{beside_kafka, python_with, readers, with_stores};
use crate::repository::target;
use crate::shell::{Failure, Outcome, command, run};
use crate::suites::WHOLE;
use crate::system::{CHROMIUM, KCAT, POSTGRES, TIME, VALGRIND, require};
use crate::tools;

/// Each row of a table may wait 15 minutes for a JVM to warm up.
const BENCH_MAX: Duration = Duration::from_hours(5);

pub const HELP: &str = "Benchmarks:
  bench [--rounds N] [--records N]
                        throughput, CPU and memory beside Apache Kafka, as a table for docs/measured.md;
                        every bench measures OTTLA_BIN if that is set, and else a release build
  bench --before BINARY adds a column for an earlier build of Ottla, and --ottla-only leaves Kafka out; both
                        also go with --cluster, --instructions, --limit, --saturate, --tail and --latency
  bench --sides SIDE... chooses the columns of those: ottla, none (Ottla without syncs), kafka, flush (Kafka
                        with syncs), and for --saturate the limit with syncs
  bench --wide [--seed N] [--only PATTERN]
                        each feature through each interface at two sizes, the worst first; it needs `dist`
  bench --streams [--only stores] [--rounds N] [--records N] [--ottla-only | --kafka-only]
                        Streams in Java and in Rust
  bench --client [--rounds N] [--records N]
                        ottla-kafka beside librdkafka: records per CPU-second, and per second over 50 ms of delay
  bench --connect | --sql | --lake | --tiered
                        Connect beside Java's worker (alone: --worker, --connectors); SQL beside
                        DuckDB and Flink; the lake beside Iceberg's sink in Java's worker
  bench --cluster [--rounds N] [--only WORDS] [--override KEY=VALUE]
                        keyed records on three nodes with up to 3,000 partitions, beside Apache Kafka
  bench --capture       the WAL that a capture adds under pgbench
  bench --disks         a hung disk, compaction, and a start among many segments, beside Apache Kafka
  bench --first-record  from `ottla test` to a record consumed in a group, beside Apache Kafka
  bench --last-records  `ottla tail` on a small and a large topic
  bench --migrate       the last verification, and the CPU of `ottla migrate` beside Java's MirrorMaker
  bench --views         a change in a materialized view: among ten times the rows, and on TPC-H beside Flink
  bench --instructions  the instructions and allocations for one replicated record, by stage
  bench --limit [--rounds N] [--only 'one node'|'three replicas']
                        the CPU of writes, reads and replication as multiples of their system calls, with a chart
  bench --saturate [--rounds N] [--only WORDS]
                        all that a broker can take of requests that were encoded beforehand
  bench --tail [--rounds N]
                        a steady producer's latency beside a flood, a reader of old data and a deletion
  bench --latency [--rounds N] [--seconds N] [--rate N]
                        the time to an acknowledgement of three replicas at 20,000 records/s, with a plot
  bench --failover [--rounds N] [--only kills|restarts|hangs] [--ottla-only | --kafka-only]
                        how long the producers of four clients wait when a node of three is killed, stopped
                        or restarted, beside Apache Kafka (12 minutes)";

/// The options of `bench/broker`.
const BROKER_OPTIONS: &str = "--before --beside --client --cluster --failover --instructions \
    --kafka-only --latency --limit --only --ottla-only --override --rate --records --rounds \
    --saturate --seconds --sides --streams --tail";

pub fn bench(arguments: &[&str]) -> Outcome {
    let Some((first, rest)) = arguments.split_first() else {
        return broker(arguments);
    };
    let measure: fn(&Path, &[&str]) -> Outcome = match *first {
        "--capture" => |binary, _| {
            require(&[POSTGRES])?;
            run(python_with(binary, "env", "capture_bench")?, BENCH_MAX)
        },
        "--connect" => {
            |binary, rest| worker::bench(binary, rest).and_then(|()| connectors(binary, rest))
        }
        "--connectors" => connectors,
        "--disks" => |binary, _| run(beside_kafka("disks_bench", binary)?, BENCH_MAX),
        "--first-record" => |binary, _| run(beside_kafka("testing_bench", binary)?, BENCH_MAX),
        "--lake" => lake,
        "--last-records" => {
            |binary, _| run(python_with(binary, "env", "last_records_bench")?, BENCH_MAX)
        }
        "--migrate" => |binary, _| migrate(binary),
        "--sql" => sql,
        "--tiered" => |binary, _| {
            run(
                with_stores(python_with(binary, "env", "tiers_bench")?)?,
                BENCH_MAX,
            )
        },
        "--views" => views,
        "--wide" => wide,
        "--worker" => worker::bench,
        _ => return broker(arguments),
    };
    measure(&optimised()?, rest)
}

/// `cargo xtask scale`
pub fn scale(arguments: &[&str]) -> Outcome {
    build_optimised("--features scale --bin scale")?;
    let mut scale = command([target().join("release/scale")]);
    scale.args(arguments);
    run(scale, BENCH_MAX)
}

/// Returns the binary to measure. `OTTLA_BIN` spares the build.
pub fn optimised() -> Outcome<PathBuf> {
    if let Some(binary) = std::env::var_os("OTTLA_BIN") {
        return Ok(binary.into());
    }
    build_optimised("--bin ottla")?;
    Ok(target().join("release/ottla"))
}

/// Names the server's package too, so that all optimised programs share its libraries.
fn build_optimised(targets: &str) -> Outcome {
    // Profilers need the symbols.
    let build = format!(
        "cargo build --release --config profile.release.package.ottla-server.strip=false \
         -p ottla-server -p ottla-bench {targets}"
    );
    run(command(build.split(' ')), BENCH_MAX)
}

fn broker(arguments: &[&str]) -> Outcome {
    let is_known = |option: &str| BROKER_OPTIONS.split(' ').any(|known| known == option);
    if let Some(option) = arguments
        .iter()
        .find(|word| word.starts_with("--") && !is_known(word))
    {
        return Err(Failure::usage(format!(
            "bench: no `{option}`; `cargo xtask bench --help` lists the benchmarks"
        )));
    }

    if !arguments.contains(&"--client") && !arguments.contains(&"--instructions") {
        tools::kafka()?;
    }

    let binary = optimised()?;
    if !arguments.contains(&"--instructions") {
        build_optimised("--features loads --bin load-flood --bin load-limit --bin load-paced")?;
    }
    for option in arguments {
        match *option {
            "--client" => build_optimised("--features loads --bin load-client")?,
            "--cluster" | "--limit" => tools::franz_go("bench/loads/keyed.go")?,
            "--instructions" => require(&[VALGRIND])?,
            "--streams" => build_optimised("--features loads --bin load-streams")?,
            "--failover" => {
                tools::python()?;
                tools::franz_go("bench/loads/acknowledged.go")?;
            }
            _ => {}
        }
    }
    run_driver("bench-broker", &binary, arguments)
}

fn connectors(binary: &Path, arguments: &[&str]) -> Outcome {
    require(&[POSTGRES])?;
    debezium()?;
    tools::jars(
        "debezium-jdbc-3.2.0",
        "tests/fixtures/peers/debezium-jdbc.xml",
    )?;
    run_driver("bench-connectors", binary, arguments)
}

fn lake(binary: &Path, arguments: &[&str]) -> Outcome {
    tools::kafka()?;
    tools::jars("iceberg-sink", "tests/fixtures/peers/iceberg-sink.xml")?;
    run_driver("bench-lake", binary, arguments)
}

fn migrate(binary: &Path) -> Outcome {
    tools::jars("mirror", "tests/fixtures/peers/mirror.xml")?;
    let mut bench = python_with(binary, "env", "migrate_bench")?;
    bench.env("OTTLA_KAFKA", tools::folder().join("mirror/*"));
    run(bench, BENCH_MAX)
}

fn sql(binary: &Path, arguments: &[&str]) -> Outcome {
    require(&[KCAT, TIME])?;
    flink()?;
    let mut bench = python_with(binary, "env", "sql_bench")?;
    bench.arg(binary).args(arguments);
    run(bench, BENCH_MAX)
}

fn views(binary: &Path, arguments: &[&str]) -> Outcome {
    flink()?;
    readers()?;
    let mut bench = python_with(binary, "env", "views_bench")?;
    bench.args(arguments).env("OTTLA_ENGINES", tools::folder());
    run(bench, BENCH_MAX)
}

fn wide(binary: &Path, arguments: &[&str]) -> Outcome {
    require(&[CHROMIUM, KCAT, TIME])?;
    tools::npm()?;
    build_optimised("--features loads --bin load-client --bin load-streams")?;
    let mut bench = python_with(binary, "env", "wide")?;
    bench
        .args(arguments)
        .env("OTTLA_LOADS", target().join("release"));
    run(bench, BENCH_MAX)
}

fn flink() -> Outcome {
    tools::jars("flink-2.2.0", "tests/fixtures/peers/flink.xml")
}

fn run_driver(name: &str, binary: &Path, arguments: &[&str]) -> Outcome {
    let build =
        format!("cargo build {WHOLE} --example test_features --features drivers --bin {name}");
    run(command(build.split(' ')), BENCH_MAX)?;
    let mut driver = command([target().join("debug").join(name)]);
    driver.args(arguments).env("OTTLA_BIN", binary);
    run(driver, BENCH_MAX)
}

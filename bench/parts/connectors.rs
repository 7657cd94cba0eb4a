//! Rows a second and peak memory of a worker: a snapshot of PostgreSQL, its changes, and the JDBC
//! sink. Java's worker runs Debezium's connectors for both directions, and Ottla's runs its own
//! and then the same JARs.
//!
//! Each rate counts from the first row to the last, so the start of a JVM is not in it.

#[expect(dead_code, reason = "the suite uses the rest")]
#[path = "../../services/connectors/tests/databases/worker.rs"]
mod worker;

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use ottla_tests::databases::{PASSWORD, Postgres, USER};
use ottla_tests::part::Part;
use ottla_tests::peer::{self, Kind, Peer};
use ottla_tests::{program, tools};
use tempfile::TempDir;

use self::worker::Runtime;

const TABLE: &str = "CREATE TABLE orders (id bigint PRIMARY KEY, customer text, price numeric(9, 2), \
                     count int, paid boolean)";
/// Both write JSON without schemas, but for the sink's topic.
const WITHOUT_SCHEMAS: [(&str, &str); 4] = [
    (
        "key.converter",
        "org.apache.kafka.connect.json.JsonConverter",
    ),
    ("key.converter.schemas.enable", "false"),
    (
        "value.converter",
        "org.apache.kafka.connect.json.JsonConverter",
    ),
    ("value.converter.schemas.enable", "false"),
];
const STALL_MAX: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Java,
    Ottla,
    /// Ottla's worker with Debezium in its `plugin.path`.
    Jars,
}

fn main() {
    let rows = env::args()
        .nth(1)
        .and_then(|rows| rows.parse().ok())
        .unwrap_or(1_000_000);
    let broker = Peer::start(Kind::Ottla, &[]);
    let server = Postgres::start();
    let [java, ottla, jars] =
        [Side::Java, Side::Ottla, Side::Jars].map(|side| measure(side, rows, &broker, &server));
    println!(
        "| {rows} rows | Java, rows/s | peak MB | Ottla, rows/s | ratio | peak MB | JARs in Ottla, rows/s | ratio \
         |\n|---|--:|--:|--:|--:|--:|--:|--:|"
    );

    for (row, name) in ["snapshot", "changes", "JDBC sink"].iter().enumerate() {
        let [(java, java_mb), (ottla, ottla_mb), (jars, _)] = [java[row], ottla[row], jars[row]];
        let of_ottla = ottla / java;
        let of_jars = jars / java;
        println!(
            "| {name} | {java:.0} | {java_mb} | {ottla:.0} | {of_ottla:.2} | {ottla_mb} | {jars:.0} | {of_jars:.2} |"
        );
    }
}

/// Rate and peak memory for each of the three.
fn measure(side: Side, rows: i64, broker: &Peer, server: &Postgres) -> [(f64, u64); 3] {
    let name = format!("{side:?}").to_lowercase();
    let port = server.port().to_string();
    let offsets = TempDir::new().expect("a folder");
    let bootstrap = broker.bootstrap();
    let copy = format!("{name}_copy");
    let insert = |first: i64| {
        let transaction = |first: i64| {
            let last = first + 999;
            format!(
                "INSERT INTO orders SELECT n, 'customer ' || n, n % 9999, n % 7, true \
                 FROM generate_series({first}, {last}) n;"
            )
        };
        server.sql_in(
            &name,
            &(first..first + rows)
                .step_by(1000)
                .map(transaction)
                .collect::<String>(),
        );
    };

    server.sql(&format!("CREATE DATABASE {name}; CREATE DATABASE {copy}"));
    for database in [&name, &copy] {
        server.sql_in(database, TABLE);
    }

    let start = |jars| match side {
        Side::Java => worker::start(java(jars), &bootstrap, offsets.path()),
        Side::Ottla => worker::standalone(Runtime::Ottla, &bootstrap, offsets.path()),
        Side::Jars => worker::start(
            with_plugin(jars, offsets.path()),
            &bootstrap,
            offsets.path(),
        ),
    };
    let capture = |worker: &Part, prefix: &str, more: &[(&str, &str)]| {
        let settings = [
            (
                "connector.class",
                "io.debezium.connector.postgresql.PostgresConnector",
            ),
            ("database.hostname", "127.0.0.1"),
            ("database.port", &port),
            ("database.user", USER),
            ("database.password", PASSWORD),
            ("database.dbname", &name),
            ("plugin.name", "pgoutput"),
            ("slot.name", prefix),
            ("topic.prefix", prefix),
        ];
        worker::create(
            worker,
            prefix,
            settings.into_iter().chain(more.iter().copied()),
        );
    };

    let written = |prefix: &str| {
        worker::ends(&bootstrap, &format!("{prefix}.public.orders"))
            .values()
            .sum::<i64>()
    };

    insert(1);
    let mut worker = start(worker::DEBEZIUM);
    capture(&worker, &name, &WITHOUT_SCHEMAS);
    let snapshot = (rate(rows, || written(&name)), peak_megabytes(&worker));
    assert!(worker.stop());

    // The changes wait in the log, so the writer is not measured.
    insert(rows + 1001);
    let worker = start(worker::DEBEZIUM);
    let before = written(&name);
    capture(&worker, &name, &WITHOUT_SCHEMAS);
    let changes = (
        rate(rows, || written(&name) - before),
        peak_megabytes(&worker),
    );
    drop(worker);

    // Both sinks read the same rows, which Ottla's worker writes.
    let worker = worker::standalone(Runtime::Ottla, &bootstrap, offsets.path());
    let prefix = format!("{name}_rows");
    let query = format!("SELECT * FROM orders ORDER BY id LIMIT {rows}");
    let flat = [
        ("snapshot.mode", "initial_only"),
        ("snapshot.select.statement.overrides", "public.orders"),
        ("snapshot.select.statement.overrides.public.orders", &query),
        ("transforms", "unwrap"),
        (
            "transforms.unwrap.type",
            "io.debezium.transforms.ExtractNewRecordState",
        ),
    ];
    capture(&worker, &prefix, &flat);
    rate(rows, || written(&prefix));
    drop(worker);

    let worker = start("debezium-jdbc-3.2.0");
    let topic = format!("{prefix}.public.orders");
    let url = server.url(&copy);
    let [class, user, table, key_mode] = match side {
        Side::Ottla => [
            "io.confluent.connect.jdbc.JdbcSinkConnector",
            "connection.user",
            "table.name.format",
            "pk.mode",
        ],
        Side::Java | Side::Jars => [
            "io.debezium.connector.jdbc.JdbcSinkConnector",
            "connection.username",
            "collection.name.format",
            "primary.key.mode",
        ],
    };

    let settings = [
        ("connector.class", class),
        ("topics", &topic),
        ("connection.url", &url),
        (user, USER),
        ("connection.password", PASSWORD),
        (table, "orders"),
        (key_mode, "record_key"),
        ("insert.mode", "upsert"),
    ];
    worker::create(&worker, &copy, settings);

    let copied = || {
        server
            .sql_in(&copy, "SELECT coalesce(max(id), 0) FROM orders")
            .parse()
            .expect("a number")
    };
    let measured = [
        snapshot,
        changes,
        (rate(rows, copied), peak_megabytes(&worker)),
    ];
    println!("{side:?}: {measured:.0?}");
    measured
}

/// With the options of Kafka's own script.
fn java(jars: &str) -> Command {
    let logging = format!(
        "-Dlog4j2.configurationFile={}",
        ottla_tests::root()
            .join("tests/fixtures/peers/log4j2.properties")
            .display()
    );
    program::command(&[
        "java",
        "-Xms256M",
        "-Xmx2G",
        "-XX:+UseG1GC",
        &logging,
        "-cp",
        &worker::class_path(jars),
        worker::STANDALONE,
    ])
}

/// Ottla's worker, with a `plugin.path` in `folder` that has one plugin.
fn with_plugin(jars: &str, folder: &Path) -> Command {
    let plugins = folder.join(jars);
    if fs::create_dir(&plugins).is_ok() {
        symlink(tools().join(jars), plugins.join(jars)).expect("the folder can be written");
    }

    let mut worker =
        program::command(&[&peer::binary().display().to_string(), "connect-standalone"]);
    worker.arg(format!("--override=plugin.path={}", plugins.display()));
    worker.arg(format!(
        "--override=ottla.connect.kafka.libs={}",
        tools().join("kafka-4.3.1").display()
    ));

    // Java's worker has this collector too; on two cores a JVM may choose another.
    worker.env("KAFKA_HEAP_OPTS", "-Xms256M -Xmx2G -XX:+UseG1GC");
    worker
}

fn rate(rows: i64, done: impl Fn() -> i64) -> f64 {
    let mut first = None;
    let mut last = (Instant::now(), 0);
    while last.1 < rows {
        thread::sleep(Duration::from_millis(100));
        match done() {
            count if count > last.1 => {
                first.get_or_insert(if count < rows {
                    (Instant::now(), count)
                } else {
                    last
                });
                last = (Instant::now(), count);
            }
            count => assert!(
                last.0.elapsed() < STALL_MAX,
                "nothing has come after {count} rows"
            ),
        }
    }

    first.map_or(0.0, |first| {
        (last.1 - first.1) as f64 / (last.0 - first.0).as_secs_f64()
    })
}

fn peak_megabytes(worker: &Part) -> u64 {
    let status =
        fs::read_to_string(format!("/proc/{}/status", worker.process().pid())).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    line.and_then(|line| line.trim_end_matches("kB").trim().parse::<u64>().ok())
        .unwrap_or(0)
        / 1024
}

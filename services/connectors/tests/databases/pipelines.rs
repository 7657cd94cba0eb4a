//! The connectors in a worker, between brokers and servers that are killed.

use ottla_kafka::{Config, Producer, ProducerRecord};
use ottla_link::links::wait;
use ottla_tests::databases::{DATABASE, Postgres, S3};
use ottla_tests::part::{Part, eventually};
use ottla_tests::peer::{self, Kind, Peer};
use ottla_tests::recorded::{self, Source};
use tempfile::TempDir;

use crate::databases::s3;
use crate::databases::servers::{self, Database};
use crate::databases::worker::{self, Runtime};

const ORDERS: &str = "CREATE TABLE orders (id int PRIMARY KEY, name text, price numeric(9, 2), \
                      free numeric, day date, at timestamp, zoned timestamptz, doc jsonb, raw bytea, \
                      tags text[], usual int DEFAULT 5, span interval, until timestamp, due date)";

fn orders(first: i32, last: i32) -> String {
    format!(
        "INSERT INTO orders SELECT n, '주문 ' || n, n / 7.0, n + 0.125, date '2024-01-01' + n, timestamp '2024-01-01' + n * interval '1.000001 s',
             timestamptz '1969-01-01' + n * interval '1 h', jsonb_build_object('n', n), '\\x00ff', ARRAY['a\"b', NULL], NULL,
             n * interval '-1.5 s', 'infinity', '-infinity'
         FROM generate_series({first}, {last}) n;"
    )
}

fn start_copy(worker: &Part, server: &Postgres) {
    let unwrap = [
        ("transforms", "unwrap"),
        (
            "transforms.unwrap.type",
            "io.debezium.transforms.ExtractNewRecordState",
        ),
        (
            "transforms.unwrap.delete.tombstone.handling.mode",
            "tombstone",
        ),
        ("transforms.unwrap.replace.null.with.default", "false"),
    ];
    let sink = servers::jdbc("Sink", &server.url("copy"))
        .with(&unwrap)
        .with(&[
            ("topics", "shop.public.orders"),
            ("table.name.format", "orders"),
            ("insert.mode", "upsert"),
            ("pk.mode", "record_key"),
            ("delete.enabled", "true"),
            ("auto.evolve", "true"),
            ("replace.null.with.default", "false"),
            ("consumer.override.session.timeout.ms", "6000"),
        ]);

    worker::create(
        worker,
        "capture",
        servers::capture(server, DATABASE)
            .with(&[("max.batch.size", "50")])
            .pairs(),
    );
    eventually("the topic is there", || {
        worker
            .call("GET", "/connectors/capture/topics", "")
            .text
            .contains("orders")
            .then_some(())
    });
    worker::create(worker, "copy", sink.pairs());
}

fn await_equal_copy(server: &Postgres) {
    let digest = |database| {
        server.sql_in(
            database,
            "SELECT count(*), md5(string_agg(o::text, ',' ORDER BY id)) FROM orders o",
        )
    };
    let original = digest(DATABASE);
    eventually("the copy equals the original", || {
        (digest("copy") == original).then_some(())
    });
}

#[test]
#[ignore = "needs databases and Python"]
fn a_copy_equals_its_original_after_kills_of_the_worker_and_the_database() {
    for kind in peer::chosen() {
        let broker = Peer::start(kind, &[]);
        let mut server = Postgres::start();
        let offsets = TempDir::new().expect("a folder");
        server.sql(&format!(
            "CREATE DATABASE copy; {ORDERS}; {}",
            orders(1, 1500)
        ));
        server.sql_in("copy", ORDERS);

        let mut worker = worker::standalone(Runtime::Ottla, &broker.bootstrap(), offsets.path());
        start_copy(&worker, &server);
        worker.kill();
        server
            .sql("DELETE FROM orders WHERE id % 10 = 1; UPDATE orders SET id = -id WHERE id < 20");
        worker.restart();
        server.sql("UPDATE orders SET name = NULL WHERE id % 100 = 0");
        start_copy(&worker, &server);
        await_equal_copy(&server);

        server.sql(&format!(
            "{} ALTER TABLE orders ADD added text; UPDATE orders SET added = 'new' WHERE id % 7 = 0",
            orders(2001, 2300)
        ));
        server.restart();
        server.sql("DELETE FROM orders WHERE id % 10 = 2");
        await_equal_copy(&server);
    }
}

#[test]
#[ignore = "needs databases and Python"]
fn a_killed_s3_sink_leaves_each_offset_in_one_object() {
    const COUNT: usize = 700;
    for kind in peer::chosen() {
        let broker = Peer::start(kind, &[]);
        let server = S3::start();
        let offsets = TempDir::new().expect("a folder");
        let producer = Producer::new(&Config::new(&broker.bootstrap())).expect("a client");
        let settings = s3::settings(&server, "topics").with(&[
            ("topics", "numbers"),
            ("flush.size", "20"),
            (
                "value.converter",
                "org.apache.kafka.connect.json.JsonConverter",
            ),
            ("value.converter.schemas.enable", "false"),
            ("consumer.override.session.timeout.ms", "6000"),
        ]);

        let lines = || {
            String::from_utf8(
                s3::objects(&server, "topics")
                    .into_values()
                    .flatten()
                    .collect(),
            )
            .expect("text")
        };
        let mut worker = worker::standalone(Runtime::Ottla, &broker.bootstrap(), offsets.path());

        for numbers in [0..350, 350..COUNT] {
            for number in numbers.clone() {
                wait(producer.send(ProducerRecord::new("numbers", number.to_string())))
                    .expect("it is sent");
            }
            worker::create(&worker, "archive", settings.pairs());
            let wanted = if numbers.end == COUNT { COUNT } else { 1 };
            eventually("objects are written", || {
                (lines().lines().count() >= wanted).then_some(())
            });
            worker.restart();
        }

        assert_eq!(
            lines(),
            (0..COUNT)
                .map(|number| format!("{number}\n"))
                .collect::<String>()
        );
    }
}

/// Without Java, Ottla hands over to itself.
#[test]
#[ignore = "needs databases and Python"]
fn debezium_and_ottla_go_on_from_each_others_offsets() {
    let other = if recorded::source() == Source::Live {
        Runtime::Java
    } else {
        Runtime::Ottla
    };
    let broker = Peer::start(Kind::Ottla, &[]);
    let database = Database::postgres();
    let offsets = TempDir::new().expect("a folder");
    database.sql("CREATE TABLE items (id serial PRIMARY KEY); INSERT INTO items DEFAULT VALUES");

    let insert = || database.sql("INSERT INTO items SELECT FROM generate_series(1, 2)");
    let ids = || {
        let id = |key: &[u8]| {
            serde_json::from_slice::<serde_json::Value>(key).expect("JSON")["payload"]["id"]
                .as_i64()
        };
        worker::records(&broker.bootstrap(), "items")
            .iter()
            .filter_map(|record| id(record.key.as_ref()?))
            .collect::<Vec<_>>()
    };

    for (runtime, last) in [(other, 3), (Runtime::Ottla, 7), (other, 11)] {
        let mut worker = worker::standalone(runtime, &broker.bootstrap(), offsets.path());
        worker::create(&worker, "capture", database.capture().pairs());
        eventually("what was missed has come", || {
            ids().contains(&(last - 2)).then_some(())
        });
        insert();
        eventually("the changes have come", || {
            ids().contains(&last).then_some(())
        });
        assert!(worker.stop());
        insert();
    }

    assert_eq!(ids(), Vec::from_iter(1..=11));

    let mut worker = worker::standalone(Runtime::Ottla, &broker.bootstrap(), offsets.path());
    worker::create(
        &worker,
        "capture",
        database
            .capture()
            .with(&[("slot.drop.on.stop", "true")])
            .pairs(),
    );
    eventually("the last changes have come", || {
        ids().contains(&13).then_some(())
    });
    assert!(worker.stop());
    assert_eq!(
        database
            .sql("SELECT slot_name FROM pg_replication_slots WHERE database = current_database()"),
        ""
    );
}

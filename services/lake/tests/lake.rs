//! The lake against a real broker, read by PyIceberg.

mod faults;
mod panics;
mod rights;

use std::process::Command;

use ottla_kafka::{Admin, Config, TopicPartition};
use ottla_link::links::wait;
use ottla_tests::databases::S3;
use ottla_tests::part::Part;
use ottla_tests::peer::{Peer, binary, chosen};
use ottla_tests::program::run;
use serde_json::json;

use crate::scene::*;

/// Returns the tables that the key of `kafka.users` opens.
fn check_filled(lake: &Part) -> serde_json::Value {
    let names = [
        "kafka.shop_orders",
        "kafka.users",
        "kafka_errors.shop_orders",
        "kafka_errors.users",
    ];
    let filtered = "kafka.users?id > 2147483647";
    let found = read(lake, &[&names[..], &[filtered]].concat());
    assert_eq!(found["names"], json!(names));

    let orders = json!([
        [i64::MAX, {"이름": "김민준", "등급": null}, [{"n": 1, "선물": null}], null, null, 0, false],
        [-9_007_199_254_740_993_i64, {"이름": "이서연", "등급": 1.5}, [{"n": 2, "선물": true}], "문 앞", null, 2, false],
        // PyIceberg makes a null list of structs an empty one.
        [null, null, [], null, r#"{"id":"셋"}"#, 3, false],
        [null, null, [], null, null, 4, true],
    ]);
    let columns = [
        "/id",
        "/고객",
        "/items",
        "/배송 메모",
        "/_rest",
        "/_kafka/offset",
        "/_kafka/tombstone",
    ];

    assert_eq!(cells(&found[names[0]], &columns), orders);
    let headers = json!([{"key": "출처", "value": "앱"}, {"key": "none", "value": null}]);
    assert_eq!(
        cells(
            &found[names[0]],
            &["/_kafka/key", "/_kafka/headers", "/_kafka/timestamp"]
        )[0],
        json!(["열쇠", headers, "2024-01-02 03:04:05.006000+00:00"])
    );

    let users = json!([
        [1, 0.5, null, null, null],
        [
            4_294_967_296_i64,
            0.1,
            [["도시", "서울"]],
            "1970-01-02",
            "2.56"
        ]
    ]);
    assert_eq!(
        cells(
            &found[names[1]],
            &["/id", "/score", "/tags", "/born", "/due"]
        ),
        users
    );

    assert_eq!(cells(&found[filtered], &["/_kafka/offset"]), json!([[1]]));
    let reason = "not JSON: line 1, column 1: expected a value, but found 'n'";
    assert_eq!(
        cells(&found[names[2]], &["/value", "/error"]),
        json!([["not JSON", reason]])
    );

    let unknown = cells(&found[names[3]], &["/error"]).to_string();
    assert!(
        unknown.contains("The record's schema 99 cannot be fetched"),
        "{unknown}"
    );
    found[names[1]]["opens"].clone()
}

#[test]
#[ignore = "needs Python"]
fn tables_in_a_directory_grow_and_a_key_opens_only_its_own() {
    for kind in chosen() {
        let broker = Peer::start(kind, &[]);
        let config = Config::new(&broker.bootstrap());
        let mut registry = start_registry(&broker.bootstrap());
        let mut lake = start_lake(
            &broker.bootstrap(),
            &[("schema.registry.url", &registry.url)],
        );
        fill(&config, &lake, &registry);
        assert_eq!(
            check_filled(&lake),
            json!(["kafka.users", "kafka.users?id > 2147483647"])
        );

        assert_eq!(
            lake.call("GET", "/lake/kafka/users/metadata/version-hint.text", "")
                .status,
            403
        );
        assert_eq!(
            lake.call("DELETE", "/iceberg/v1/namespaces/kafka/tables/users", "")
                .status,
            403
        );

        let list = ask(&lake, "list").ok();
        let words: Vec<_> = list
            .lines()
            .nth(1)
            .unwrap_or_default()
            .split_whitespace()
            .take(6)
            .collect();
        assert_eq!(
            words,
            [
                "shop.orders",
                "kafka.shop_orders",
                "running",
                "json",
                "4",
                "1"
            ],
            "{list}"
        );

        assert!(
            lake.call("GET", "/metrics", "")
                .text
                .contains("ottla_lake_table_rows{topic=\"users\"} 2\n")
        );

        let offsets = wait(
            Admin::new(&config)
                .unwrap()
                .list_group_offsets("ottla-lake-users"),
        )
        .unwrap();
        assert_eq!(offsets[&TopicPartition::new("users", 0)].offset, 3);

        // A new process knows no schema.
        registry.kill();
        lake.restart();
        send(&config, [record("users", &b"\0\0\0\0\x01\x02\0\0\0\0"[..])]);
        let waiting = table_when(&lake, "users", |table| table["state"] == "waiting");
        assert_eq!(
            (&waiting["lag"], &waiting["error_rows"]),
            (&json!(1), &json!(1))
        );

        registry.restart();
        let table = caught_up(&lake, "users");
        assert_eq!(
            (&table["rows"], &table["last_error"]),
            (&json!(3), &json!(null))
        );
    }
}

#[test]
#[ignore = "needs Python"]
fn tables_on_s3_grow() {
    let broker = Peer::start(chosen()[0], &[]);
    let s3 = S3::start();
    let registry = start_registry(&broker.bootstrap());
    let lake = start_lake_on_s3(
        &broker.bootstrap(),
        &s3.url(),
        &[("schema.registry.url", &registry.url)],
    );
    fill(&Config::new(&broker.bootstrap()), &lake, &registry);
    check_filled(&lake);
    assert!(
        ask(&lake, "remove users --purge")
            .ok()
            .starts_with("kafka.users and its errors are deleted")
    );

    let listed = ottla_tests::part::call("GET", &format!("{}/{}", s3.url(), S3::BUCKET), &[], "")
        .unwrap()
        .text;
    assert!(
        listed.contains("tables/kafka/shop_orders/data/") && !listed.contains("/users/"),
        "{listed}"
    );
}

#[test]
#[ignore = "needs Python"]
fn a_table_outlives_its_topic_its_writer_and_a_store_that_is_away() {
    for kind in chosen() {
        let broker = Peer::start(kind, &[]);
        let config = Config::new(&broker.bootstrap());
        let mut admin = Admin::new(&config).unwrap();
        let lake = start_lake(&broker.bootstrap(), &[]);
        let send_lines = |count| {
            send(
                &config,
                (0..count).map(|_| record("log.a", "{}").with_partition(0)),
            );
        };
        assert_eq!(
            ask(&lake, "add log.a").err.trim(),
            "there is no topic log.a"
        );

        for topic in ["log.a", "Log.a"] {
            create_topic(&config, topic, 1);
        }
        send(&config, [record("log.a", "{}"), record("log.a", "oops")]);
        assert!(
            ask(&lake, "add log.a --errors stop")
                .err
                .contains("stopped after 1 row: partition 0, offset 1")
        );
        assert!(
            ask(&lake, "add log.a --mode raw")
                .err
                .contains("has the mode json")
        );

        assert!(
            ask(&lake, "add Log.a")
                .err
                .contains("would not be told apart")
        );
        assert!(
            ask(&lake, "add log.a --errors table --partition-by hour")
                .ok()
                .contains("has 1 bad record")
        );

        ask(&lake, "remove log.a").ok();
        send_lines(3);
        wait(admin.delete_records(&[(TopicPartition::new("log.a", 0), 4)])).unwrap();
        ask(&lake, "add log.a").ok();
        let table = caught_up(&lake, "log.a");
        assert_eq!((&table["rows"], &table["lost"]), (&json!(2), &json!(2)));

        // A file in the place of a folder makes every write fail.
        let folder = lake.directory().join("data-lake/kafka");
        let aside = lake.directory().join("aside");
        std::fs::rename(&folder, &aside)
            .and_then(|()| std::fs::write(&folder, ""))
            .unwrap();
        send_lines(1);
        table_when(&lake, "log.a", |table| table["state"] == "waiting");
        std::fs::remove_file(&folder)
            .and_then(|()| std::fs::rename(&aside, &folder))
            .unwrap();
        assert_eq!(caught_up(&lake, "log.a")["rows"], 3);

        wait(admin.delete_topic("log.a")).unwrap();
        create_topic(&config, "log.a", 1);
        send_lines(1);
        table_when(&lake, "log.a", |table| table["rows"] == 4);
        wait(admin.create_partitions("log.a", 2)).unwrap();
        send(&config, [record("log.a", "{}").with_partition(1)]);
        table_when(&lake, "log.a", |table| table["rows"] == 5);

        let places = cells(
            &read(&lake, &["kafka.log_a"])["kafka.log_a"],
            &["/_kafka/partition", "/_kafka/offset"],
        );
        assert_eq!(places, json!([[0, 0], [0, 0], [0, 4], [0, 5], [1, 0]]));
    }
}

#[test]
#[ignore = "needs Python"]
fn the_lambda_and_the_kappa_example_print_the_same_counts() {
    for kind in chosen() {
        let broker = Peer::start(kind, &[]);
        let brokers = broker.bootstrap();
        let cities = ["서울", "부산", "서울", "대구"];
        let config = Config::new(&brokers);
        let orders = |count| {
            let order = |id: usize| {
                record(
                    "orders",
                    json!({"id": id, "city": cities[id % 4]}).to_string(),
                )
            };
            send(
                &config,
                (0..count)
                    .map(|id| order(id).with_key(id.to_string()))
                    .chain([record("orders", "oops")]),
            );
        };

        create_topic(&config, "orders", 3);
        orders(40);
        let lake = start_lake(&brokers, &[("topics", "ord.*"), ("commit.ms", "3600000")]);
        caught_up(&lake, "orders");
        orders(7);

        let mut lambda = python("libs/lake/examples/lambda.py");
        lambda.args([
            "--bootstrap-server",
            &brokers,
            "--catalog",
            &format!("{}/iceberg", lake.url),
        ]);

        let lambda = run(lambda);
        assert!(
            lambda
                .err
                .contains("40 from the table, 7 from the topic's tail"),
            "{}",
            lambda.err
        );

        let mut kappa = Command::new(binary());
        kappa.args([
            "sql",
            "--bootstrap-server",
            &brokers,
            "--output",
            "csv",
            "--file",
            "../../libs/lake/examples/kappa.sql",
        ]);
        assert_eq!(lambda.out, "CITY,N\n대구,11\n부산,12\n서울,24\n");
        assert_eq!(run(kappa).ok(), lambda.out);
    }
}

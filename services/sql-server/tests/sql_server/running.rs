//! Queries that keep running lose no row: over backlogs, changed topics and other partitioners.

use ottla_kafka::{Producer, ProducerRecord, TopicPartition};
use ottla_link::links::wait;
use ottla_process::now_ms;
use ottla_tests::part::eventually;
use serde_json::{Value as Json, json};

use crate::site::{Running, Server, Site, assert_has, sites};

const EARLIEST: &str = "SET 'auto.offset.reset'='earliest';";

fn record(topic: &str, partition: i64, value: &Json) -> ProducerRecord {
    ProducerRecord {
        partition: Some(partition as i32),
        ..ProducerRecord::new(topic, value.to_string())
    }
}

/// `what` is a kind, a name and columns.
fn declare(site: &Site, server: &Server, what: &str, partitions: i32, with: &str) {
    let topic = what.split(' ').nth(1).unwrap();
    site.topic(topic, partitions, &[]);
    server.ksql(&format!(
        "CREATE {what} WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON'{with});"
    ));
}

fn until_told(server: &Server, statement: &str, words: &str) {
    eventually(words, || {
        server
            .ksql(statement)
            .to_string()
            .contains(words)
            .then_some(())
    });
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_backlog_is_counted_whole_and_a_late_record_is_reported() {
    for site in sites() {
        let server = site.server("backlog", &[]);
        let now = now_ms();
        declare(
            &site,
            &server,
            "STREAM hits (page INT, t BIGINT)",
            5,
            ", TIMESTAMP='t'",
        );

        let hit = |i: i64| {
            record(
                "hits",
                i % 4,
                &json!({"page": i % 3, "t": now - (2_000 - i) * 120_000}),
            )
        };

        // The records' own timestamps put one partition after the other, and the fifth is empty.
        (0..4).for_each(|first| site.write((first..2_000).step_by(4).map(hit)));
        let select = "SELECT page, COUNT(*) AS n FROM hits
            WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 30 DAYS, GRACE PERIOD 0 HOURS) GROUP BY page";
        server.ksql(&format!("CREATE TABLE hourly AS {select};"));
        server.until_rows("SELECT SUM(n) FROM hourly;", &json!([[2_000]]));
        assert!(
            server
                .try_rows(&format!("{select} EMIT CHANGES LIMIT 2000;"))
                .is_some()
        );
        assert_eq!(server.metric("ottla_sql_record_errors_total"), 0);

        site.write([hit(0)]);
        until_told(
            &server,
            "DESCRIBE hourly EXTENDED;",
            "late records of its tasks here: 1",
        );

        let logged = "SELECT COUNT(*) FROM backlogksql_processing_log
            WHERE message->recordProcessingError->errorMessage LIKE '%is late%';";
        server.until_rows(logged, &json!([[1]]));
        let metrics = server.0.call("GET", "/metrics", "").text;
        assert!(
            metrics
                .lines()
                .any(|it| it.starts_with("ottla_sql_task_late_records") && it.ends_with(" 1"))
        );
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_window_behind_another_query_counts_a_backlog_whole() {
    for site in sites() {
        let server = site.server("chained", &[]);
        let now = now_ms();
        declare(
            &site,
            &server,
            "STREAM taps (k STRING KEY, page INT, t BIGINT)",
            4,
            ", TIMESTAMP='t'",
        );

        let page = |i: i64| (i % 9 > 0).then_some(i % 7);
        site.write((0..2_000).map(|i| {
            record(
                "taps",
                i % 4,
                &json!({"page": page(i), "t": now - (2_000 - i) * 120_000}),
            )
            .with_key(format!("k{}", i % 20))
        }));

        for (name, rest) in [("kept", "WHERE t > 0"), ("moved", "PARTITION BY page")] {
            server.ksql(&format!(
                "CREATE STREAM {name} AS SELECT * FROM taps {rest};"
            ));
            server.until_rows(&format!("SELECT COUNT(*) FROM {name};"), &json!([[2_000]]));
            server.ksql(&format!(
                "CREATE TABLE of_{name} AS SELECT t % 7, COUNT(*) AS n FROM {name}
                 WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 30 DAYS, GRACE PERIOD 0 HOURS) GROUP BY t % 7;"
            ));
            server.until_rows(&format!("SELECT SUM(n) FROM of_{name};"), &json!([[2_000]]));
        }
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_windowed_table_has_its_old_windows_and_with_final_no_open_one() {
    for site in sites() {
        let server = site.server("windowed", &[]);
        let now = now_ms();
        declare(
            &site,
            &server,
            "STREAM ticks (page INT, t BIGINT)",
            1,
            ", TIMESTAMP='t'",
        );
        site.write((0..30).map(|i| {
            record(
                "ticks",
                0,
                &json!({"page": 1, "t": now - (29 - i) * 600_000}),
            )
        }));

        for (name, emit, count) in [("changing", "CHANGES", 30), ("closed", "FINAL", 29)] {
            server.ksql(&format!(
                "CREATE TABLE {name} AS SELECT page, COUNT(*) AS n FROM ticks
                 WINDOW TUMBLING (SIZE 10 MINUTES, GRACE PERIOD 0 HOURS) GROUP BY page EMIT {emit};"
            ));
            server.until_rows(
                &format!("SELECT SUM(n) FROM {name} WHERE page = 1;"),
                &json!([[count]]),
            );
        }
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_windowed_table_is_read_from_its_stores_once_only_markers_are_left_in_its_topic() {
    for site in sites() {
        let server = site.server("ancient", &[]);
        declare(
            &site,
            &server,
            "STREAM olds (page INT, t BIGINT)",
            1,
            ", TIMESTAMP='t'",
        );
        site.write((0..3).map(|i| {
            record(
                "olds",
                0,
                &json!({"page": 1, "t": 1_560_000_000_000_i64 + i}),
            )
        }));

        server.ksql(
            "CREATE TABLE often AS SELECT page, COUNT(*) AS n FROM olds
             WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY page HAVING COUNT(*) > 2;",
        );
        let select = "SELECT n FROM often;";
        server.until_rows(select, &json!([[3]]));

        // Retention would leave the same: the marker, without the row before it.
        wait(
            site.admin()
                .delete_records(&[(TopicPartition::new("OFTEN", 0), 1)]),
        )
        .unwrap();
        assert_eq!(server.try_rows(select), Some(json!([[3]])));
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_new_stream_takes_any_time_and_a_query_says_which_limit_stops_it() {
    for site in sites() {
        let server = site.server("ahead", &[]);
        declare(
            &site,
            &server,
            "STREAM locals (page INT, t BIGINT)",
            1,
            ", TIMESTAMP='t'",
        );

        let write = |hours: i64| {
            site.write([record(
                "locals",
                0,
                &json!({"page": hours, "t": now_ms() + hours * 3_600_000}),
            )]);
        };
        write(9);
        server.ksql("CREATE STREAM copied AS SELECT * FROM locals;");
        server.until_rows("SELECT page FROM copied;", &json!([[9]]));
        write(48);
        server.until_rows("SELECT page FROM copied;", &json!([[9], [48]]));

        declare(
            &site,
            &server,
            "STREAM punctual (page INT, t BIGINT)",
            1,
            "",
        );
        server.ksql(&format!(
            "{EARLIEST} INSERT INTO punctual SELECT * FROM locals;"
        ));
        until_told(
            &server,
            "SHOW QUERIES EXTENDED;",
            "message.timestamp.after.max.ms",
        );
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn added_partitions_and_a_recreated_topic_are_read_from_their_start() {
    for site in sites() {
        let server = site.server("growing", &[]);
        declare(
            &site,
            &server,
            "STREAM growing (k STRING KEY, a INT)",
            1,
            "",
        );

        let write = |a: i64, partitions: i64| {
            site.write((0..9).map(|i| record("growing", i % partitions, &json!({"a": a}))));
        };
        write(0, 1);
        server.ksql(
            "SET 'auto.offset.reset'='latest'; CREATE STREAM grown AS SELECT * FROM growing;
            CREATE TABLE by_a AS SELECT a, COUNT(*) AS n FROM growing WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY a;
            CREATE TABLE by_key AS SELECT k, COUNT(*) AS n FROM growing GROUP BY k;",
        );

        let mut push = server.open(
            "/query-stream",
            &json!({"sql": "SELECT COUNT(*) FROM growing EMIT CHANGES;"}),
        );
        push.until("columnNames");

        let mut all_have = |count: i64| {
            server.until_rows("SELECT COUNT(*) FROM grown;", &json!([[count]]));
            server.until_rows("SELECT SUM(n) FROM by_a;", &json!([[count]]));
            push.until(&format!("[{count}]"));
        };
        write(1, 1);
        all_have(9);

        let has_three = || {
            wait(site.admin().describe_topic("growing"))
                .ok()
                .filter(|it| it.partitions.len() == 3)
        };
        wait(site.admin().create_partitions("growing", 3)).unwrap();
        eventually("the topic has grown", has_three);
        write(2, 3);
        all_have(18);
        until_told(&server, "SHOW QUERIES EXTENDED;", "create it again");

        wait(site.admin().delete_topic("growing")).unwrap();
        site.topic("growing", 3, &[]);
        (0..4).for_each(|_| write(3, 2));
        all_have(54);
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_window_waits_for_partitions_that_were_just_added() {
    for site in sites() {
        let server = site.server("widened", &[]);
        let now = now_ms();
        declare(
            &site,
            &server,
            "STREAM wider (page INT, t BIGINT)",
            1,
            ", TIMESTAMP='t'",
        );
        server.ksql(
            "CREATE TABLE of_wider AS SELECT page, COUNT(*) AS n FROM wider
            WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 30 DAYS, GRACE PERIOD 0 HOURS) GROUP BY page;",
        );

        for (count, rows) in [(1, 0..500), (3, 500..1_000)] {
            if count > 1 {
                wait(site.admin().create_partitions("wider", count as i32)).unwrap();
            }

            let described = || wait(site.admin().describe_topic("wider")).ok();
            eventually("the topic has grown", || {
                described().filter(|it| it.partitions.len() as i64 == count)
            });
            let row = |i: i64| {
                record(
                    "wider",
                    i % count,
                    &json!({"page": i % 7, "t": now - (1_000 - i) * 120_000}),
                )
            };
            site.write(rows.clone().map(row));
            server.until_rows("SELECT SUM(n) FROM of_wider;", &json!([[rows.end]]));
        }
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_table_joins_whatever_its_partitions_or_the_query_says_why_not() {
    for site in sites() {
        let server = site.server("placed", &[]);
        declare(
            &site,
            &server,
            "TABLE owners (id STRING PRIMARY KEY, city STRING)",
            4,
            "",
        );
        declare(
            &site,
            &server,
            "STREAM pets (id STRING KEY, age INT)",
            3,
            "",
        );

        for (topic, partitions) in [("owners", 4), ("pets", 3)] {
            let value = json!({"city": "Bonn", "age": 1});
            site.write(
                (0..20).map(|i| record(topic, i % partitions, &value).with_key(format!("u{i}"))),
            );
        }

        let select = "SELECT p.id, city FROM pets p JOIN owners o ON p.id = o.id;";
        server.ksql(&format!("CREATE STREAM homes AS {select}"));
        server.until_rows("SELECT COUNT(*) FROM homes;", &json!([[20]]));
        server.ksql(&format!(
            "SET 'ottla.sql.join.copartitioned'='true'; CREATE STREAM vouched AS {select}"
        ));
        until_told(&server, "SHOW QUERIES EXTENDED;", "the partitioner murmur2");
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn properties_that_tune_are_taken_and_those_of_the_servers_identity_are_not() {
    for site in sites() {
        let server = site.server("tuned", &[]);
        let ask = |properties: Json| {
            server.post(
                "/ksql",
                &json!({"ksql": "SHOW STREAMS;", "streamsProperties": properties}),
            )
        };
        let taken = json!({
            "ksql.query.pull.range.scan.enabled": true,
            "ksql.streams.replication.factor": 1,
            "isolation.level": "read_committed",
            "ksql.streams.producer.linger.ms": 5,
        });
        assert_eq!(ask(taken).status, 200);

        for key in [
            "producer.bootstrap.servers",
            "sasl.jaas.config",
            "ksql.streams.state.dir",
            "application.id",
        ] {
            assert_has(
                &ask(json!({key: "1"})).text,
                &["no property that can be set"],
            );
        }
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn an_aborted_record_is_not_counted() {
    for site in sites() {
        let server = site.server("aborted", &[]);
        declare(&site, &server, "STREAM fees (k INT, n INT)", 1, "");
        let producer = Producer::new(&site.config.clone().set("transactional.id", "fees")).unwrap();
        wait(producer.init_transactions()).unwrap();
        wait(producer.begin_transaction()).unwrap();
        wait(producer.send(record("fees", 0, &json!({"k": 1, "n": 10})))).unwrap();
        wait(producer.abort_transaction()).unwrap();
        site.write([record("fees", 0, &json!({"k": 1, "n": 5}))]);
        server.ksql("CREATE TABLE fee_sums AS SELECT k, SUM(n) AS n FROM fees GROUP BY k;");
        server.until_rows("SELECT n FROM fee_sums;", &json!([[5]]));
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_fast_clock_in_a_backlog_makes_no_record_of_a_push_query_late() {
    for site in sites() {
        let server = site.server("hasty", &[]);
        declare(
            &site,
            &server,
            "STREAM hasty (page INT, t BIGINT)",
            2,
            ", TIMESTAMP='t'",
        );

        let time = |i: i64| if i == 5 { 3_600_000 } else { i * 1_000 };
        site.write((0..60).map(|i| record("hasty", i % 2, &json!({"page": 1, "t": time(i)}))));
        let select = "SELECT COUNT(*) FROM hasty WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY page EMIT FINAL LIMIT 1;";
        assert_eq!(server.try_rows(select), Some(json!([[59]])));
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_paused_query_gets_a_copy_of_its_offsets_and_does_not_start_without_any() {
    for site in sites() {
        // The first server keeps no copy, as those of earlier versions do not.
        let mut old = site.server("idle", &[("ksql.streams.ottla.offsets.topic", "false")]);
        declare(&site, &old, "STREAM idle (n INT)", 1, "");
        old.ksql("SET 'auto.offset.reset'='latest';
            CREATE STREAM saved AS SELECT * FROM idle; CREATE STREAM expired AS SELECT * FROM idle;");
        site.write([record("idle", 0, &json!({"n": 1}))]);
        old.until_rows(
            "SELECT n FROM saved UNION ALL SELECT n FROM expired;",
            &json!([[1], [1]]),
        );
        old.ksql("PAUSE ALL;");
        old.0.stop();

        let expire = |id: &str| {
            wait(
                site.admin()
                    .delete_group(&format!("_ottla-sql-idlequery_{id}")),
            )
            .unwrap();
        };
        expire("CSAS_EXPIRED_2");

        let server = site.server("idle", &[]);
        server.until_rows(
            "SELECT COUNT(*) FROM `_ottla-sql-idlequery_CSAS_SAVED_1-offsets`;",
            &json!([[1]]),
        );
        expire("CSAS_SAVED_1");
        site.write([record("idle", 0, &json!({"n": 2}))]);
        server.ksql("RESUME ALL;");
        server.until_rows("SELECT n FROM saved;", &json!([[1], [2]]));
        until_told(
            &server,
            "EXPLAIN CSAS_EXPIRED_2;",
            "its offset in idle-0 has expired",
        );
        assert_eq!(
            server.try_rows("SELECT n FROM expired;"),
            Some(json!([[1]]))
        );
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_lookup_in_a_windowed_table_follows_its_changes_and_deletions() {
    for site in sites() {
        let server = site.server("visits", &[]);
        let start = now_ms() - 3_600_000;
        declare(
            &site,
            &server,
            "STREAM visits (name STRING, t BIGINT)",
            2,
            ", TIMESTAMP='t'",
        );
        server.ksql(
            "CREATE TABLE stays AS SELECT name, COUNT(*) AS n FROM visits
             WINDOW SESSION (1 MINUTE, GRACE PERIOD 0 SECONDS) GROUP BY name;",
        );

        for (seconds, rows) in [
            (0, json!([[1]])),
            (30, json!([[2]])),
            (600, json!([[2], [1]])),
        ] {
            site.write(["a", "ab"].map(|name| {
                record(
                    "visits",
                    0,
                    &json!({"name": name, "t": start + seconds * 1_000}),
                )
            }));
            server.until_rows("SELECT n FROM stays WHERE name = 'a';", &rows);
        }

        server.until_rows(
            "SELECT SUM(n) FROM stays WHERE name IN ('a', 'ab', 'c');",
            &json!([[6]]),
        );
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_query_goes_on_when_the_topic_of_its_table_is_created_again() {
    for site in sites() {
        let server = site.server("reborn", &[]);
        declare(
            &site,
            &server,
            "TABLE reborn (id STRING PRIMARY KEY, k INT)",
            1,
            "",
        );
        server.ksql("CREATE TABLE of_reborn AS SELECT k, COUNT(*) AS n FROM reborn GROUP BY k;");
        site.write([record("reborn", 0, &json!({"k": 1})).with_key("a")]);
        server.until_rows("SELECT n FROM of_reborn;", &json!([[1]]));
        wait(site.admin().delete_topic("reborn")).unwrap();
        site.topic("reborn", 1, &[]);
        until_told(
            &server,
            "SHOW QUERIES EXTENDED;",
            "the topic reborn was created again",
        );
        site.write(["a", "b"].map(|id| record("reborn", 0, &json!({"k": 1})).with_key(id)));
        server.until_rows("SELECT n FROM of_reborn;", &json!([[2]]));
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_stream_that_two_queries_have_written_is_counted_whole_after_their_end() {
    for site in sites() {
        let server = site.server("backfill", &[]);
        let start = now_ms() - 7_200_000;
        for name in ["fill", "filled"] {
            declare(
                &site,
                &server,
                &format!("STREAM {name} (page INT, t BIGINT)"),
                1,
                ", TIMESTAMP='t'",
            );
        }

        site.write(
            (0..50).map(|i| record("fill", 0, &json!({"page": 1, "t": start + i * 60_000}))),
        );
        for count in [50, 100] {
            server.ksql(&format!(
                "{EARLIEST} INSERT INTO filled SELECT * FROM fill;"
            ));
            server.until_rows("SELECT COUNT(*) FROM filled;", &json!([[count]]));
        }

        let select = "SELECT page, COUNT(*) AS n FROM filled WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY page EMIT FINAL";
        server.ksql(&format!(
            "TERMINATE ALL; CREATE TABLE of_filled AS {select};"
        ));
        server.until_rows("SELECT SUM(n) FROM of_filled;", &json!([[98]]));
        assert_eq!(
            server.try_rows(&format!("{select} LIMIT 49;")),
            Some(json!(vec![[1, 2]; 49]))
        );
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_record_from_the_future_holds_up_no_join_of_a_push_query() {
    for site in sites() {
        let server = site.server("rates", &[]);
        let future = now_ms() + 1_800_000;
        declare(
            &site,
            &server,
            "TABLE rates (id STRING PRIMARY KEY, t BIGINT)",
            1,
            ", TIMESTAMP='t'",
        );
        declare(
            &site,
            &server,
            "STREAM trades (id STRING KEY, t BIGINT)",
            1,
            ", TIMESTAMP='t'",
        );

        let rows = [
            ("rates", "x", future),
            ("rates", "a", 1),
            ("rates", "a", 3),
            ("trades", "y", future),
            ("trades", "a", 2),
        ];
        site.write(
            rows.map(|(topic, id, time)| record(topic, 0, &json!({"t": time})).with_key(id)),
        );

        let select =
            "SELECT r.t FROM trades s LEFT JOIN rates r ON s.id = r.id EMIT CHANGES LIMIT 2;";
        assert_eq!(server.try_rows(select), Some(json!([[null], [1]])));
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_push_query_waits_for_the_query_that_fills_its_table() {
    for site in sites() {
        let server = site.server("gated", &[]);
        declare(&site, &server, "STREAM gated (k INT)", 2, "");
        server.ksql("SET 'commit.interval.ms'='3000'; CREATE TABLE seen AS SELECT k, MAX(k) AS m FROM gated GROUP BY k;");
        let select = "SELECT m, 0 FROM gated g LEFT JOIN seen s ON g.k = s.k EMIT CHANGES;";
        let mut push = server.open("/query-stream", &json!({"sql": select}));
        push.until("columnNames");
        for k in 0..3 {
            site.write([record("gated", k % 2, &json!({"k": k}))]);
            assert_eq!(push.until(",0]"), format!("[{k},0]"));
        }

        let script = "SET 'auto.offset.reset'='earliest'; \
            SELECT m, 0 FROM gated g LEFT JOIN seen s ON g.k = s.k EMIT CHANGES;";
        let start_shell = || {
            Running::start(site.sql_command(&["--service-id", "gated", "--output", "csv", script]))
        };
        let mut shell = start_shell();
        shell.until("2,0");
        site.write([record("gated", 0, &json!({"k": 3}))]);
        assert_eq!(shell.until(",0"), "3,0");

        server.ksql("PAUSE ALL;");
        // A paused query that has no unread input holds nothing up.
        start_shell().until("3,0");
        site.write([record("gated", 0, &json!({"k": 4}))]);
        shell.until("is paused");
        let current = format!(
            "SET 'ottla.join.table.rows'='current'; {}",
            script.replace("CHANGES", "CHANGES LIMIT 5")
        );
        site.sql(&["--service-id", "gated", &current]).ok();
        server.ksql("RESUME ALL;");
        assert_eq!(shell.until(",0"), "4,0");
        assert_eq!([push.until(",0]"), push.until(",0]")], ["[3,0]", "[4,0]"]);

        server.ksql("TERMINATE ALL;");
        site.write([record("gated", 0, &json!({"k": 1}))]);
        assert_eq!(shell.until(",0"), "1,0");
    }
}

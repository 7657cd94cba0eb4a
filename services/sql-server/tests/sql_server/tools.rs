//! `ottla sql`, `ksql` and `ksql-print-statements`.

use std::io::Read as _;
use std::process::Stdio;

use ottla_kafka::{Producer, ProducerRecord};
use ottla_link::links::wait;
use ottla_tests::peer::configured::{Folder, own};
use ottla_tests::peer::free_ports;
use ottla_tests::program::{command, run, run_with};

use crate::site::{Running, assert_has, sites};

const PEOPLE: &[&str] = &[
    r#"{"name":"김민준","city":"서울","id":9007199254740993}"#,
    r#"{"name":"=cmd()","city":"부산","id":2}"#,
    "not JSON",
    r#"{"name":"\u001b[2J","city":"서울","id":3}"#,
];

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_topic_is_asked_with_nothing_set_up() {
    for site in sites() {
        site.topic("exam-topic", 1, PEOPLE);
        let counted = site
            .sql(&["SELECT city, COUNT(*) AS n FROM `exam-topic` GROUP BY city ORDER BY n DESC"]);
        assert_has(&counted.err, &["1 record could not be read", "offset 2"]);
        assert_eq!(
            counted.ok(),
            " CITY | N\n------+---\n 서울 | 2\n 부산 | 1\n(2 rows)\n"
        );

        let names = "SELECT name, id FROM `EXAM-TOPIC`";
        assert_eq!(
            site.csv(names),
            "NAME,ID\n김민준,9007199254740993\n'=cmd(),2\n\u{1b}[2J,3\n"
        );
        assert_has(
            &site.sql(&["--output", "json", names]).ok(),
            &["{\"NAME\":\"김민준\",\"ID\":9007199254740993}\n"],
        );
        assert_has(&site.sql(&[names]).ok(), &[r" \u001b[2J |"]);
        assert_has(
            &site.sql(&["DESCRIBE `exam-topic`"]).ok(),
            &["CITY", "CREATE STREAM EXAM_TOPIC"],
        );

        assert_eq!(
            site.csv("EXPLAIN SELECT id FROM `exam-topic`"),
            "Field,Type\nID,BIGINT\n"
        );
        assert_has(&site.csv("SHOW TOPICS"), &["exam-topic,1,1\n"]);
        assert_has(
            &site.csv("PRINT 'exam-topic' FROM BEGINNING LIMIT 3"),
            &["key: <null>, value: not JSON, partition: 0"],
        );
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_refusal_shows_its_place_and_has_an_exit_code() {
    for site in sites() {
        site.topic("refusals", 1, &[r#"{"city":"a"}"#]);
        let refusal = |arguments: &[&str]| {
            let ended = site.sql(arguments);
            assert_eq!((ended.code, &*ended.out), (Some(1), ""), "{}", ended.err);
            ended.err
        };
        assert_has(
            &refusal(&["SELECT citi FROM refusals"]),
            &["line 1:8", "Did you mean CITY?", "^^^^"],
        );
        assert_has(
            &refusal(&["SELECT * FROM refusal"]),
            &["Did you mean `refusals`?"],
        );

        assert_has(
            &refusal(&["--memory", "0", "SELECT * FROM refusals ORDER BY city"]),
            &["--memory"],
        );
        assert_has(
            &refusal(&["CREATE STREAM copy AS SELECT * FROM refusals"]),
            &["needs a server"],
        );

        let create = "CREATE STREAM s (a INT) WITH (KAFKA_TOPIC='refusal', VALUE_FORMAT='JSON', PARTITIONS=1)";
        assert_has(&refusal(&[create]), &["creates none"]);
        assert!(
            !site
                .topics()
                .iter()
                .any(|topic| topic.eq_ignore_ascii_case("refusal"))
        );
        assert_eq!(site.sql(&["--output", "xml"]).code, Some(2));
    }

    let [port] = free_ports();
    let nobody = run(own(&[
        "sql",
        "--bootstrap-server",
        &format!("127.0.0.1:{port}"),
        "SHOW TOPICS",
    ]));
    assert_has(&nobody.err, &["No Kafka broker can be reached"]);
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_scan_reads_committed_records_up_to_the_end() {
    for site in sites() {
        site.topic("ledger", 3, &[]);
        let producer =
            Producer::new(&site.config.clone().set("transactional.id", "ledger")).unwrap();
        for (round, commits) in [true, false, true, false].into_iter().enumerate() {
            wait(producer.begin_transaction()).unwrap();
            for n in 0..1_500 {
                drop(
                    producer.send(
                        ProducerRecord::new("ledger", format!(r#"{{"round":{round}}}"#))
                            .with_key(n.to_string()),
                    ),
                );
            }

            wait(producer.flush()).unwrap();
            if commits {
                wait(producer.commit_transaction())
            } else {
                wait(producer.abort_transaction())
            }
            .unwrap();
        }

        wait(producer.begin_transaction()).unwrap();
        wait(producer.send(ProducerRecord::new("ledger", r#"{"round":4}"#))).unwrap();
        let rounds =
            site.csv("SELECT round, COUNT(*) AS n FROM ledger GROUP BY round ORDER BY round");
        assert_eq!(rounds, "ROUND,N\n0,1500\n2,1500\n");

        let some = site.csv(
            "SELECT ROWOFFSET FROM ledger WHERE ROWPARTITION = 1 AND ROWOFFSET BETWEEN 3 AND 4",
        );
        assert_eq!(some, "ROWOFFSET\n3\n4\n");
        assert_eq!(
            site.csv("SELECT COUNT(*) AS n FROM ledger WHERE ROWTIME > 9000000000000"),
            "N\n0\n"
        );

        // More rows than a pipe holds, of which one byte is read.
        let mut head = site.sql_command(&[
            "--output",
            "json",
            "SELECT *, RPAD('x', 99, 'x') AS x FROM ledger",
        ]);
        let mut head = head
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        head.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        let ended = head.wait_with_output().unwrap();
        assert_eq!((ended.status.code(), &*ended.stderr), (Some(0), &[][..]));
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_script_runs_as_it_was_saved_until_its_first_failure() {
    for site in sites() {
        site.topic("scripted", 1, &["1,김", "2,이"]);
        let script = "-- 주석\r\nDEFINE least = '2';\r\n\
            CREATE STREAM s (n INT, name STRING) WITH (KAFKA_TOPIC='${topic}', VALUE_FORMAT='DELIMITED');\r\n\
            SELECT name FROM s WHERE n >= ${least};\r\nSELECT nam FROM s;\r\nSELECT 'never';";
        let folder = Folder::create();
        let utf16: Vec<u8> = format!("\u{feff}{script}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        std::fs::write(folder.path("a.sql"), utf16).unwrap();

        std::fs::write(folder.path("b.sql"), b"SELECT 1 AS a, -- \xc7\xd1\n2 AS b;").unwrap();
        let commented = site.sql(&["--output=csv", "--file", &folder.path("b.sql")]);
        assert_eq!(commented.out, "A,B\n1,2\n", "{commented:?}");

        let options = ["--output=csv", "--define", "topic=scripted"];
        let from_file = site.sql(&[&options[..], &["--file", &folder.path("a.sql")]].concat());
        for ended in [from_file, run_with(site.sql_command(&options), script)] {
            assert!(
                ended.code == Some(1) && ended.out.ends_with("NAME\n이\n"),
                "{ended:?}"
            );
            assert_has(&ended.err, &["line 5:8"]);
        }
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_push_query_says_why_it_prints_nothing() {
    for site in sites() {
        site.topic("quiet", 2, &[r#"{"n":1}"#]);
        let server = site.server("quiet", &[]);
        let options = [
            "--query-timeout=180000",
            "--output=json",
            "-e",
            "SELECT n FROM quiet EMIT CHANGES LIMIT 1;",
        ];
        for command in [site.sql_command(&options), server.cli_command(&options)] {
            let mut query = Running::start(command);
            query.until("lie before this query's start");
            let in_order = |value: &'static str| ProducerRecord::new("quiet", value).with_key("k");
            site.write(["?", r#"{"n":2}"#].map(in_order));
            assert_has(&query.rest().join("\n"), &["Skipped quiet-", r#"{"N":2}"#]);
        }

        let windows = "SET 'auto.offset.reset'='earliest'; \
            SELECT n, COUNT(*) FROM quiet WINDOW TUMBLING (SIZE 9999 DAYS, GRACE PERIOD 0 DAYS) GROUP BY n EMIT FINAL;";
        Running::start(server.cli_command(&["--query-timeout=180000", "-e", windows]))
            .until("window closes");
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn ksql_runs_scripts_on_a_server_and_ottla_sql_knows_their_tables() {
    for site in sites() {
        let server = site.server("cli", &[]);
        let folder = Folder::create();
        let script = folder.write(
            "riders.sql",
            "CREATE TYPE place AS STRUCT<city STRING>;
            CREATE TABLE riders (id STRING PRIMARY KEY, home place, fare DECIMAL(22, 2))
              WITH (KAFKA_TOPIC='${topic}', VALUE_FORMAT='JSON', PARTITIONS=2);
            INSERT INTO riders VALUES ('a', STRUCT(city := '부산'), 1);
            INSERT INTO riders VALUES ('a', STRUCT(city := '서울'), 12345678901234567890.10);",
        );
        assert_has(
            &server
                .cli(&[
                    "-d",
                    "topic=riders",
                    "-e",
                    &format!("RUN SCRIPT '{script}';"),
                ])
                .ok(),
            &["Table created"],
        );

        let expected =
            "{\"ID\":\"a\",\"HOME\":{\"CITY\":\"서울\"},\"FARE\":12345678901234567890.10}\n";
        assert_eq!(
            server
                .cli(&["--output", "JSON", "-e", "SELECT * FROM riders"])
                .ok(),
            expected
        );
        assert_eq!(
            site.sql(&["--service-id=cli", "--output=json", "SELECT * FROM riders"])
                .ok(),
            expected
        );

        let shown = server
            .cli(&[
                "-e",
                "SHOW TABLES; SHOW TYPES; DESCRIBE riders EXTENDED; DESCRIBE FUNCTION abs;",
            ])
            .ok();
        assert_has(
            &shown,
            &[
                "Table Name",
                "STRUCT<CITY VARCHAR(STRING)>",
                "(primary key)",
                "DECIMAL(22, 2)",
                "ABS(",
            ],
        );

        let failed = server.cli(&["--file", &folder.write("bad.sql", "\n\nDESCRIBE ridrs;")]);
        assert_eq!(failed.code, Some(1));
        assert_has(&failed.err, &["bad.sql: line 3:10", "RIDERS?"]);
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn the_prompt_completes_names_and_remembers_statements() {
    for site in sites() {
        site.topic("prompted-topic", 1, &[r#"{"n":41}"#]);
        let sql = site.sql_command(&[]);
        let home = Folder::create();
        let mut terminal = command(&["python3", "tests/fixtures/clients/sql/terminal.py"]);
        terminal
            .arg(sql.get_program())
            .args(sql.get_args())
            .env("HOME", home.path(""))
            .env("TERM", "xterm");
        run(terminal).ok();
        assert_has(
            &home.read(".ottla_sql_history"),
            &["FROM `prompted-topic`;"],
        );
        assert!(!home.read(".ottla_sql_history").contains("tulip"));
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn the_statements_of_ksqldb_are_printed_with_their_properties() {
    for site in sites() {
        let commands = [
            r#"{"statement":"CREATE STREAM A AS SELECT * FROM B;","streamsProperties":{"auto.offset.reset":"earliest"},"plan":{}}"#,
            r#"{"statement":"DROP STREAM A;","streamsProperties":{}}"#,
        ];
        site.topic("_confluent-ksql-old__command_topic", 1, &commands);

        let printed = run(own(&[
            "ksql-print-statements",
            "--bootstrap-server",
            &site.bootstrap,
            "--service-id",
            "old_",
        ]));
        let expected = "SET 'auto.offset.reset' = 'earliest';\nCREATE STREAM A AS SELECT * FROM B;\n\n\
            UNSET 'auto.offset.reset';\nDROP STREAM A;\n\n";
        assert_eq!(printed.ok(), expected);
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_misspelt_function_fails_the_test_runner_unless_a_flag_skips_it() {
    let test = |function: &str| {
        let source = "CREATE STREAM s (v STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');";
        let query = format!("CREATE STREAM o AS SELECT {function}(v) AS r FROM s;");
        serde_json::json!({"name": function, "statements": [source, query]})
    };
    let folder = Folder::create();
    let tests = serde_json::json!({"tests": [test("UCASE"), test("UCAES")]});
    let file = folder.write("tests.json", &tests.to_string());
    let failed = run(own(&["ksql-test-runner", &file]));
    assert_eq!(failed.code, Some(1));
    assert_has(&failed.err, &["1 passed, 0 failed, 1 refused, 0 skipped"]);

    let skipped = run(own(&[
        "ksql-test-runner",
        "--skip-unknown-functions",
        &file,
    ]))
    .ok();
    assert_has(
        &skipped,
        &[
            "Did you mean UCASE?",
            "1 passed, 0 failed, 0 refused, 1 skipped",
        ],
    );
}

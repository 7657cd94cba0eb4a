//! A panic fails its query, and nothing else. One in the server's own work ends the process.

use ottla_tests::part::eventually;
use ottla_tests::peer::configured::{Folder, own};
use ottla_tests::program::run;
use serde_json::json;

use crate::site::{assert_has, sites};

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_persistent_query_shows_its_panic_and_resumes_at_its_last_commit() {
    for site in sites() {
        site.topic("fragile", 1, &[r#"{"n":1}"#, "no JSON", r#"{"n":2}"#]);
        let mut server = site.server(
            "fragile",
            &[("ksql.streams.processing.guarantee", "exactly_once_v2")],
        );
        server.0.restart_with_failpoints("query:CSAS_BROKEN_1");
        server.ksql(
            "SET 'auto.offset.reset'='earliest';
             CREATE STREAM fragile (n INT) WITH (KAFKA_TOPIC='fragile', VALUE_FORMAT='JSON');
             CREATE STREAM broken AS SELECT * FROM fragile;
             CREATE STREAM unbroken AS SELECT * FROM fragile;",
        );

        let errors = |id| {
            server.ksql(&format!("EXPLAIN {id};"))[0]["queryDescription"]["queryErrors"].clone()
        };
        let error = eventually("the query fails", || {
            errors("CSAS_BROKEN_1").get(0).cloned()
        });
        assert_has(
            &error.to_string(),
            &["panicked: the failpoint query:CSAS_BROKEN_1"],
        );

        for stream in ["unbroken", "broken"] {
            server.until_rows(&format!("SELECT n FROM {stream};"), &json!([[1], [2]]));
        }
        assert_eq!(errors("CSAS_UNBROKEN_2"), json!([]));
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_select_ends_with_its_panic_and_can_be_repeated() {
    for site in sites() {
        site.topic("brittle", 1, &[r#"{"n":1}"#]);
        let mut server = site.server("brittle", &[]);
        server
            .0
            .restart_with_failpoints("select:bounded,select:response,select:push,select:pull");

        let ask = |query: &str| {
            let body = json!({"sql": query, "properties": {"auto.offset.reset": "earliest"}});
            server.post("/query-stream", &body).text
        };
        server.ksql(
            "SET 'auto.offset.reset'='earliest';
             CREATE STREAM brittle (n INT) WITH (KAFKA_TOPIC='brittle', VALUE_FORMAT='JSON');
             CREATE TABLE shards AS SELECT n, COUNT(*) AS c FROM brittle GROUP BY n;",
        );

        let bounded = "SELECT n FROM brittle;";
        let push = "SELECT n FROM brittle EMIT CHANGES LIMIT 1;";
        for (name, query) in [("bounded", bounded), ("response", bounded), ("push", push)] {
            assert_has(
                &ask(query),
                &[&format!("panicked: the failpoint select:{name}")],
            );
        }

        // Before the table's query runs, a read of its stores is given up, with its panic unseen.
        server.until_rows("SELECT c FROM shards EMIT CHANGES LIMIT 1;", &json!([[1]]));
        let pull = "SELECT c FROM shards WHERE n = 1;";
        assert_has(&ask(pull), &["panicked: the failpoint select:pull"]);
        for query in [bounded, push, pull] {
            server.until_rows(query, &json!([[1]]));
        }
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_panic_in_the_reader_of_the_command_topic_ends_the_server() {
    for site in sites() {
        let folder = Folder::create();
        let brokers = format!("--override=bootstrap.servers={}", site.bootstrap);
        let state = format!("--override=ksql.streams.state.dir={}", folder.path("state"));
        let mut server = own(&[
            "ksql-server-start",
            "--override=listeners=http://127.0.0.1:0",
            &brokers,
            &state,
        ]);
        server.env("OTTLA_FAILPOINTS", "process:state-topic");

        let ended = run(server);
        assert_eq!(ended.code, Some(70), "{ended:?}");
        assert_has(&ended.err, &["the failpoint process:state-topic"]);
    }
}

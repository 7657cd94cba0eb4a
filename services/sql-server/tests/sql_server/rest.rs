//! The REST API of one server.

use ottla_kafka::ProducerRecord;
use ottla_link::links::wait;
use ottla_tests::part::eventually;
use ottla_tests::program::{command, run};
use serde_json::{Value as Json, json};

use crate::site::{assert_has, sites};

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_persistent_query_lives_from_its_statement_until_it_is_dropped() {
    for site in sites() {
        let mut server = site.server(
            "life",
            &[("ksql.logging.processing.stream.auto.create", "true")],
        );
        let created = server.ksql(
            "CREATE STREAM clicks (page STRING, ms INT) WITH (KAFKA_TOPIC='clicks', VALUE_FORMAT='JSON', PARTITIONS=2);
            INSERT INTO clicks VALUES ('a', 10);
            CREATE TABLE pages AS SELECT page, COUNT(*) AS n, SUM(ms) AS ms FROM clicks GROUP BY page;
            INSERT INTO clicks VALUES ('a', 20); INSERT INTO clicks VALUES ('b', 5);",
        );
        assert_eq!(
            (&created[1]["@type"], &created[1]["commandId"]),
            (&json!("currentStatus"), &json!("table/`PAGES`/create"))
        );

        let id = created[1]["commandStatus"]["queryId"].as_str().unwrap();
        server.until_rows(
            "SELECT * FROM pages ORDER BY page;",
            &json!([["a", 2, 30], ["b", 1, 5]]),
        );
        assert_eq!(
            server.try_rows("SELECT n FROM pages WHERE page = 'b';"),
            Some(json!([[1]]))
        );
        assert_eq!(
            server
                .0
                .call("GET", "/status/table/PAGES/create", "")
                .json()["queryId"],
            id
        );

        assert_has(
            &server.ksql(&format!("EXPLAIN {id};")).to_string(),
            &["Sub-topology", r#""sinks":["PAGES"]"#],
        );

        site.write([ProducerRecord::new("clicks", "{")]);
        server.until_rows(
            "SELECT message->deserializationError->`topic` FROM ksql_processing_log;",
            &json!([["clicks"]]),
        );
        assert_eq!(server.metric("ottla_sql_record_errors_total"), 1);

        let state = |statements: &str| {
            server.ksql(statements).as_array().unwrap().last().unwrap()["queries"][0]["state"]
                .clone()
        };
        assert_eq!(
            state(&format!(
                "PAUSE {id}; INSERT INTO clicks VALUES ('b', 1); SHOW QUERIES;"
            )),
            "PAUSED"
        );
        assert_eq!(
            server.try_rows("SELECT n FROM pages WHERE page = 'b';"),
            Some(json!([[1]]))
        );

        assert_eq!(state(&format!("RESUME {id}; SHOW QUERIES;")), "RUNNING");
        assert!(server.0.stop());
        server.0.restart();
        server.until_rows(
            "SELECT * FROM pages ORDER BY page;",
            &json!([["a", 2, 30], ["b", 2, 6]]),
        );

        assert_eq!(
            server
                .post("/ksql", &json!({"ksql": "DROP STREAM clicks;"}))
                .status,
            400
        );

        server.ksql("DROP TABLE pages DELETE TOPIC;");
        let is_left = |name: &String| name.contains("PAGES");
        eventually("its topics are gone", || {
            (!site.topics().iter().any(is_left)).then_some(())
        });
        assert!(
            !wait(site.admin().list_groups())
                .unwrap()
                .iter()
                .any(|group| is_left(&group.group_id))
        );
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn errors_have_the_codes_of_ksqldb() {
    for site in sites() {
        let server = site.server("codes", &[]);
        let code = |path: &str, body: Json| {
            let answer = server.post(path, &body);
            let status = |error: &Json| error["error_code"].as_u64().unwrap() / 100;
            assert_eq!(
                u64::from(answer.status),
                status(&answer.json()),
                "{}",
                answer.text
            );
            answer.json()["error_code"].clone()
        };
        assert_eq!(
            code(
                "/ksql",
                json!({"ksql": "CREATE TYPE a AS INT; SHOW STREMS;"})
            ),
            40001
        );

        assert_eq!(server.ksql("SHOW TYPES;")[0]["types"], json!({}));
        assert_eq!(code("/ksql", json!({"ksql": "SELECT * FROM a;"})), 40002);
        assert_eq!(
            code(
                "/ksql",
                json!({"ksql": "SHOW TYPES;", "streamsProperties": {"bootstrap.servers": "a"}})
            ),
            40000
        );
        assert_eq!(
            code(
                "/ksql",
                json!({"ksql": "ASSERT TOPIC none TIMEOUT 1 MILLISECOND;"})
            ),
            41700
        );

        assert_eq!(
            code("/query", json!({"ksql": "SELECT * FROM nothing;"})),
            40001
        );
        assert_eq!(code("/query-stream", json!([])), 40000);
        assert_eq!(
            code(
                "/query-stream",
                json!({"sql": format!("SELECT {};", "(".repeat(100_000))})
            ),
            40001
        );

        assert_eq!(code("/close-query", json!({"queryId": "none"})), 40000);
        assert_eq!(code("/nowhere", json!({})), 40400);
        let onto_commands =
            "CREATE STREAM c (a INT) WITH (KAFKA_TOPIC='_ottla-sql-codes_commands', VALUE_FORMAT='JSON');
            INSERT INTO c VALUES (1);";
        let refused = server.post("/ksql", &json!({"ksql": onto_commands})).json();
        assert_has(
            &refused.to_string(),
            &["statement_error", "is internal", "Stream created"],
        );

        let get = |path| server.0.call("GET", path, "").json();
        assert_eq!(get("/info")["KsqlServerInfo"]["ksqlServiceId"], "codes");
        assert_eq!(get("/healthcheck")["isHealthy"], true);
        assert_eq!(get("/v1/metadata")["clusterId"], get("/v1/metadata/id"));
        assert_eq!(
            get("/status")["commandStatuses"],
            json!({"stream/`C`/create": "SUCCESS"})
        );
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_push_query_has_its_place_until_it_is_closed_or_left() {
    for site in sites() {
        let server = site.server("push", &[("ksql.max.push.queries", "1")]);
        server.ksql("CREATE TABLE stock (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='stock', VALUE_FORMAT='JSON', PARTITIONS=1);");
        let request = json!({"ksql": "SELECT * FROM stock EMIT CHANGES;"});
        let mut query = server.open("/query", &request);
        query.until("header");
        server.ksql("INSERT INTO stock VALUES (7, 1);");
        assert_eq!(query.until("row"), r#"{"row":{"columns":[7,1]}},"#);

        let mut deletion = ProducerRecord::new("stock", "").with_key(7_i32.to_be_bytes().to_vec());
        deletion.value = None;
        site.write([deletion]);
        assert_eq!(
            query.until("row"),
            r#"{"row":{"columns":[7,null],"tombstone":true}},"#
        );
        assert_eq!(server.post("/query", &request).json()["error_code"], 40003);

        let id = &server.ksql("SHOW QUERIES;")[0]["queries"][0]["id"];
        let explained = server.ksql(&format!("EXPLAIN {};", id.as_str().unwrap()));
        assert_eq!(explained[0]["queryDescription"]["queryType"], "PUSH");
        assert_eq!(
            server.post("/close-query", &json!({"queryId": id})).status,
            200
        );
        assert_eq!(query.rest(), [r#"{"finalMessage":"Query Completed"}]"#]);

        server.open("/query-stream", &request).until("columnNames");
        eventually("the query of a caller that has gone ends", || {
            (server.metric("ottla_sql_push_queries") == 0).then_some(())
        });
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn inserted_rows_are_acknowledged_up_to_the_first_bad_one() {
    for site in sites() {
        let server = site.server("inserts", &[]);
        server.ksql(
            "CREATE STREAM fed (n BIGINT) WITH (KAFKA_TOPIC='fed', VALUE_FORMAT='JSON', PARTITIONS=1);",
        );
        let body = "{\"target\":\"fed\"}\n{\"n\":9007199254740993}\n{\"n\":\"many\"}\n{\"n\":3}";
        let acks = server.0.call("POST", "/inserts-stream", body).text;
        let acks: Vec<Json> = acks
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert_eq!(acks[0], json!({"status": "ok", "seq": 0}));
        assert_eq!(
            (acks.len(), &acks[1]["status"], &acks[1]["seq"]),
            (2, &json!("error"), &json!(1))
        );
        assert_eq!(
            server.try_rows("SELECT * FROM fed;"),
            Some(json!([[9_007_199_254_740_993_i64]]))
        );
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn the_client_of_npm_speaks_http_2() {
    for site in sites() {
        let server = site.server("npm", &[]);
        run(command(&[
            "node",
            "tests/fixtures/clients/sql/ksqldb_client.cjs",
            &server.0.url,
        ]))
        .ok();
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_pull_query_marks_a_tables_key_and_the_end_of_a_stream() {
    for site in sites() {
        let server = site.server("pulled", &[]);
        let with = "WITH (KAFKA_TOPIC='pulled', VALUE_FORMAT='JSON', PARTITIONS=1)";
        server.ksql(&format!(
            "CREATE TABLE t (id INT PRIMARY KEY, n INT) {with}; CREATE STREAM s (n INT) {with};"
        ));

        let pull = |name| {
            server
                .post("/query", &json!({"ksql": format!("SELECT * FROM {name};")}))
                .json()
        };
        assert_eq!(
            pull("t")[0]["header"]["schema"],
            "`ID` INTEGER KEY, `N` INTEGER"
        );
        assert_eq!(pull("s")[1], json!({"finalMessage": "Query Completed"}));
    }
}

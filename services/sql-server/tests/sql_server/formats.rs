//! SQL with the other parts: the schema registry, and Connect.

use ottla_tests::part::{Part, eventually};
use serde_json::json;

use crate::site::{assert_has, sites};

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn the_registry_gives_a_topic_its_columns() {
    for site in sites() {
        let registry = Part::start(
            &["schema-registry-start"],
            &[("kafkastore.bootstrap.servers", &site.bootstrap)],
        );
        let server = site.server("formats", &[("ksql.schema.registry.url", &registry.url)]);
        for format in ["AVRO", "PROTOBUF", "JSON_SR"] {
            server.ksql(&format!(
                "CREATE STREAM in_{format} (k STRING KEY, city STRING, n BIGINT)
                  WITH (KAFKA_TOPIC='t-{format}', VALUE_FORMAT='{format}', PARTITIONS=1);
                CREATE STREAM out_{format} AS SELECT k, n + 1 AS n FROM in_{format};
                INSERT INTO in_{format} VALUES ('a', '서울', 7); ASSERT SCHEMA SUBJECT `t-{format}-value`;"
            ));

            let ask = |query: &str| {
                site.sql(&["--schema-registry", &registry.url, "--output=csv", query])
                    .ok()
            };
            assert_eq!(
                ask(&format!("SELECT * FROM `t-{format}`")),
                "ROWKEY,CITY,N\na,서울,7\n"
            );
            assert_has(
                &ask(&format!("PRINT 't-{format}' FROM BEGINNING LIMIT 1")),
                &[&format!("format: {format}"), "서울"],
            );
            server.until_rows(&format!("SELECT * FROM out_{format};"), &json!([["a", 8]]));
        }

        server.ksql(
            "DROP STREAM out_avro DELETE TOPIC; ASSERT NOT EXISTS SCHEMA SUBJECT `OUT_AVRO-value`;",
        );
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn connectors_are_made_by_statements() {
    for site in sites() {
        let connect = Part::start(
            &["connect-distributed"],
            &[("bootstrap.servers", &site.bootstrap)],
        );
        let server = site.server("connectors", &[("ksql.connect.url", &connect.url)]);
        let file = connect.directory().join("lines.txt");
        std::fs::write(&file, "첫 줄\n").unwrap();

        let create = format!(
            "CREATE SOURCE CONNECTOR IF NOT EXISTS `my lines` WITH ('file'='{}', 'topic'='lines', 'tasks.max'=1,
              'connector.class'='org.apache.kafka.connect.file.FileStreamSourceConnector',
              'value.converter'='org.apache.kafka.connect.storage.StringConverter');",
            file.display()
        );
        let created = server.ksql(&format!("{create} SHOW CONNECTORS;"));
        assert_eq!(
            [
                &created[0]["info"]["name"],
                &created[1]["connectors"][0]["name"]
            ],
            ["my lines"; 2]
        );

        assert_eq!(server.ksql(&create)[0]["@type"], "warning_entity");
        server.until_rows("SELECT ROWVAL FROM lines;", &json!([["첫 줄"]]));
        let show = || {
            server
                .cli(&["-e", "SHOW CONNECTORS; DESCRIBE CONNECTOR `my lines`;"])
                .ok()
        };
        eventually("it runs", || {
            show().contains("RUNNING (1/1 tasks RUNNING)").then_some(())
        });
        assert_eq!(
            server.ksql("SHOW SINK CONNECTORS;")[0]["connectors"],
            json!([])
        );

        assert_eq!(
            server.ksql("DROP CONNECTOR `my lines`;")[0]["connectorName"],
            "my lines"
        );
        assert_eq!(
            server
                .post("/ksql", &json!({"ksql": "DROP CONNECTOR `my lines`;"}))
                .status,
            400
        );
    }
}

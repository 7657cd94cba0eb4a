//! Two servers of one service.

use ottla_kafka::ProducerRecord;
use ottla_tests::part::eventually;
use serde_json::json;

use crate::site::{Server, sites};

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn two_servers_share_a_table_and_answer_for_each_other() {
    for site in sites() {
        site.topic("votes", 4, &[]);
        let start = || site.server("pair", &[]);
        let first = start();
        let mut second = start();

        // Both race for the same name, and exactly one has it.
        let create = json!({"ksql": "CREATE STREAM votes (k STRING KEY, n INT) WITH (KAFKA_TOPIC='votes', VALUE_FORMAT='JSON');"});
        let statuses = std::thread::scope(|scope| {
            [&first, &second]
                .map(|server| scope.spawn(|| server.post("/ksql", &create).status))
                .map(|it| it.join().unwrap())
        });
        assert!(matches!(statuses, [200, 400] | [400, 200]), "{statuses:?}");

        second.ksql("CREATE TABLE tally AS SELECT k, SUM(n) AS n FROM votes GROUP BY k;");
        let vote =
            || {
                site.write((0..40).map(|key| {
                    ProducerRecord::new("votes", r#"{"n":1}"#).with_key(format!("k{key}"))
                }));
            };
        vote();

        let share = |server: &Server| {
            let listed = &server.ksql("SHOW QUERIES;")[0]["queries"][0];
            let request =
                json!({"id": listed["id"], "revision": 1, "select": "SELECT * FROM tally"});
            let lines = server
                .0
                .try_call("POST", "/ottla/v1/share", &[], &request.to_string());
            lines.map_or(0, |lines| lines.text.matches("Record").count())
        };
        eventually("each has a part of the keys", || {
            matches!((share(&first), share(&second)), (a @ 1.., b @ 1..) if a + b == 40)
                .then_some(())
        });

        for server in [&first, &second] {
            server.until_rows("SELECT COUNT(*), SUM(n) FROM tally;", &json!([[40, 40]]));
            (0..8).for_each(|key| {
                server.until_rows(
                    &format!("SELECT n FROM tally WHERE k = 'k{key}';"),
                    &json!([[1]]),
                );
            });

            let hosts = || {
                server
                    .0
                    .call("GET", "/clusterStatus", "")
                    .text
                    .matches(r#""hostAlive":true"#)
                    .count()
            };
            eventually("it knows the other", || (hosts() == 2).then_some(()));
        }

        site.topic("few", 1, &[r#"{"g":1}"#]);
        first.ksql("CREATE TABLE small AS SELECT g, COUNT(*) FROM few GROUP BY g;");
        // One of the two has no partition of it.
        for server in [&first, &second].repeat(20) {
            server.until_rows("SELECT * FROM small;", &json!([[1, 1]]));
        }

        second.0.kill();
        first.until_rows("SELECT COUNT(*), SUM(n) FROM tally;", &json!([[40, 40]]));
        vote();
        first.until_rows("SELECT COUNT(*), SUM(n) FROM tally;", &json!([[40, 80]]));
    }
}

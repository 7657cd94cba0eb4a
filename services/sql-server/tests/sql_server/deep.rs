//! The tests that need Java, or minutes.

use std::thread::sleep;
use std::time::{Duration, Instant};

use ottla_kafka::{Producer, ProducerRecord};
use ottla_link::links::wait;
use ottla_tests::part::eventually;
use ottla_tests::peer::chosen;
use ottla_tests::peer::cluster::{Cluster, Roles};
use ottla_tests::program::{java_with, run};
use ottla_tests::tools;
use serde_json::json;

use crate::postgres::with_all_types;
use crate::site::{QUICK, Site, sites};

const REPLICATED: &[(&str, &str)] = &[
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
    ("offsets.topic.replication.factor", "3"),
    ("transaction.state.log.replication.factor", "3"),
];
const TOTALS: &str =
    "SELECT account, COUNT(*) AS n, SUM(amount) AS total FROM payments GROUP BY account";

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn jdbc_lists_columns_prepares_statements_and_fetches_in_portions() {
    for site in sites() {
        let (_server, port) = with_all_types(&site, "of_java", "postgres");
        let driver = format!("{}/*", tools().join("postgres-jdbc").display());
        run(java_with(
            &driver,
            "tests/fixtures/clients/sql/Jdbc.java",
            &[&port],
        ))
        .ok();
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_table_equals_the_query_over_its_source_while_servers_and_brokers_are_killed() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let seconds = number("OTTLA_JEPSEN_SECONDS", 30);
    let seed = number("OTTLA_JEPSEN_SEED", 0);
    for kind in chosen() {
        let mut rng = ottla_base::rng::Rng::from_seed(seed);
        let mut cluster = Cluster::start(&[kind; 3], Roles::Both, &[QUICK, REPLICATED].concat());
        cluster.until_brokers_know_each_other();
        let site = Site::new(cluster.brokers());
        site.topic("payments", 4, &[]);

        let start = || {
            site.server(
                "kills",
                &[("ksql.streams.processing.guarantee", "exactly_once_v2")],
            )
        };
        let mut servers = [start(), start()];
        servers[0].ksql(&format!(
            "CREATE STREAM payments (account INT, amount BIGINT) WITH (KAFKA_TOPIC='payments', VALUE_FORMAT='JSON');
            CREATE TABLE totals AS {TOTALS};"
        ));

        let producer =
            Producer::new(&site.config.clone().set("delivery.timeout.ms", "600000")).unwrap();
        let mut deliveries = Vec::new();
        let mut kills = [0; 2];
        let started = Instant::now();
        let mut feed = |tenths: u64| {
            for _ in 0..tenths * 10 {
                let n = deliveries.len();
                let value = format!(r#"{{"account":{},"amount":{n}}}"#, n % 37);
                deliveries.push(
                    producer.send(ProducerRecord::new("payments", value).with_key(n.to_string())),
                );
                sleep(Duration::from_millis(10));
            }
        };

        while started.elapsed().as_secs() < seconds {
            feed(30 + rng.below(60));
            let victim = rng.below(7) as usize;
            let down = rng.below(80);
            if let Some(server) = servers.get_mut(victim / 2) {
                server.0.kill();
                if victim.is_multiple_of(2) && down.is_multiple_of(2) {
                    std::fs::remove_dir_all(server.0.directory().join("state")).unwrap();
                }
                feed(down);
                server.0.restart();
            } else {
                cluster.kill(victim - 3);
                feed(down);
                cluster.restart(victim - 3);
            }
            kills[usize::from(victim > 3)] += 1;
        }

        let written = deliveries.len();
        for delivery in deliveries {
            wait(delivery).unwrap();
        }
        println!(
            "{kind:?}, seed {seed}: {written} records, {} servers and {} brokers killed",
            kills[0], kills[1]
        );

        servers[0].until_rows("SELECT COUNT(*) FROM payments;", &json!([[written]]));
        let expected = eventually("the source is read", || {
            servers[0].try_rows(&format!("{TOTALS} ORDER BY account;"))
        });
        servers.iter().for_each(|server| {
            server.until_rows("SELECT * FROM totals ORDER BY account;", &expected);
        });

        // Without a server the table is read from its topic.
        let ask = |query: &str| {
            site.sql(&["--service-id=kills", &format!("{query} ORDER BY account")])
                .ok()
        };
        eventually("the table's topic has the same", || {
            (ask("SELECT * FROM totals") == ask(TOTALS)).then_some(())
        });
    }
}

//! Topics that are large enough to be read by several threads, or only from near their end.

use ottla_kafka::{Producer, ProducerRecord};
use ottla_link::links::wait;

use crate::site::{Site, sites};

const RECORDS: i64 = 24_000;
const START_MS: i64 = 1_700_000_000_000;

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_large_scan_keeps_each_partitions_order_and_finds_the_newest_records_anywhere() {
    for (site, partitions) in
        sites().flat_map(|site| [(Site::new(site.bootstrap.clone()), 1), (site, 3)])
    {
        let topic = format!("large_{partitions}");
        site.topic(&topic, partitions, &[]);
        site.write((0..RECORDS).map(|id| {
            let value = match id {
                7_000 => "not JSON".to_owned(),
                _ => format!(r#"{{"id":{id},"k":{},"pad":"{:300}"}}"#, id % 4, ""),
            };

            // One record far from the end has the newest time.
            let time = START_MS + if id == 20_000 { 2 * RECORDS } else { id };
            let record = ProducerRecord::new(&topic, value)
                .with_partition((id % i64::from(partitions)) as i32);
            ProducerRecord {
                timestamp: Some(time),
                ..record
            }
        }));

        let ask = |query: &str| site.sql(&["--output", "csv", &query.replace('$', &topic)]);

        let grouped = ask("SELECT k, COUNT(*) n, SUM(id) total FROM $ GROUP BY k ORDER BY k");
        assert!(
            grouped.err.starts_with("1 record could not be read"),
            "{}",
            grouped.err
        );
        assert_eq!(
            grouped.ok(),
            "K,N,TOTAL\n0,5999,71981000\n1,6000,71994000\n2,6000,72000000\n3,6000,72006000\n"
        );

        let listed = ask("SELECT id FROM $").ok();
        let ids: Vec<i64> = listed
            .lines()
            .skip(1)
            .map(|line| line.parse().unwrap())
            .collect();
        assert_eq!(ids.len() as i64, RECORDS - 1);

        for partition in 0..i64::from(partitions) {
            assert!(
                ids.iter()
                    .filter(|id| *id % i64::from(partitions) == partition)
                    .is_sorted()
            );
        }

        // The unreadable record is not met, so there is no warning.
        let newest = ask("SELECT id FROM $ WHERE k <> 3 ORDER BY ROWTIME DESC LIMIT 3");
        assert_eq!(
            (&*newest.out, &*newest.err),
            ("ID\n20000\n23998\n23997\n", "")
        );
        assert_eq!(
            ask("SELECT id FROM $ WHERE id < 9 ORDER BY ROWTIME DESC LIMIT 1").ok(),
            "ID\n8\n"
        );
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_large_scan_reads_compressed_and_committed_records_with_their_headers_up_to_its_last_offset() {
    for site in sites() {
        site.topic("packed", 1, &[]);
        let config = site
            .config
            .clone()
            .set("transactional.id", "packed")
            .set("compression.type", "lz4");
        let producer = Producer::new(&config).unwrap();
        wait(producer.init_transactions()).unwrap();

        for round in 0..3 {
            wait(producer.begin_transaction()).unwrap();
            for id in 0..RECORDS / 2 {
                let value = format!(r#"{{"round":{round},"id":{id},"pad":"{:300}"}}"#, "");
                let mut record = ProducerRecord::new("packed", value);
                if id % 2 == 0 {
                    record.headers.push(("even".into(), Some("yes".into())));
                }
                drop(producer.send(record));
            }

            wait(producer.flush()).unwrap();
            if round == 1 {
                wait(producer.abort_transaction()).unwrap();
            } else {
                wait(producer.commit_transaction()).unwrap();
            }
        }

        // Each transaction ends with a marker, so the last one begins at offset 24002.
        let rows = site.csv(
            "CREATE STREAM p (round INT, id INT, even BYTES HEADER('even'))
             WITH (KAFKA_TOPIC='packed', VALUE_FORMAT='JSON');
             SELECT round, COUNT(*) n, COUNT(even) e, MAX(id) m FROM p WHERE ROWOFFSET < 30003 GROUP BY round",
        );
        assert!(
            rows.ends_with("ROUND,N,E,M\n0,12000,6000,11999\n2,6001,3001,6000\n"),
            "{rows}"
        );
    }
}

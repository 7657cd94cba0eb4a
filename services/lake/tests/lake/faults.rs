//! Two instances are killed and paused around their commits, while transactions commit and abort.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use ottla_base::rng::Rng;
use ottla_kafka::{Config, Consumer, Offset, Producer, ProducerRecord, TopicPartition};
use ottla_link::links::wait;
use ottla_tests::part::eventually;
use ottla_tests::peer::configured::Folder;
use ottla_tests::peer::{Peer, chosen};
use serde_json::{Value as Json, json};

use crate::scene::*;

const TOPICS: [&str; 2] = ["left", "right"];
const PARTITIONS: i32 = 3;
/// Longer than a session, so the other instance takes the tables of a paused one.
const LONG_PAUSE: Duration = Duration::from_secs(4);

#[test]
#[ignore = "needs Python"]
fn table_and_errors_are_what_a_consumer_of_committed_records_reads() {
    let number =
        |name, default| env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let seconds = number("OTTLA_LAKE_SECONDS", 6);
    let seed = number("OTTLA_JEPSEN_SEED", 1);
    for kind in chosen() {
        let broker = Peer::start(kind, &[("group.min.session.timeout.ms", "1000")]);
        let folder = Folder::create();
        let config = Config::new(&broker.bootstrap());
        let warehouse = folder.path("warehouse");
        for topic in TOPICS {
            create_topic(&config, topic, PARTITIONS);
        }

        let settings = [
            ("warehouse", &*warehouse),
            ("topics", &TOPICS.join(",")),
            ("mode", "json"),
            ("commit.ms", "500"),
            ("snapshot.retention.ms", "1000"),
            ("session.timeout.ms", "2000"),
            ("heartbeat.interval.ms", "300"),
        ];
        let mut lakes = [(); 2].map(|()| start_lake(&broker.bootstrap(), &settings));
        for topic in TOPICS {
            _ = caught_up(&lakes[0], topic);
        }

        let is_over = AtomicBool::new(false);
        let mut rng = Rng::from_seed(seed);
        let mut faults = [0; 3];
        thread::scope(|scope| {
            scope.spawn(|| wait(produce(&config, Rng::from_seed(seed), &is_over)));
            let started = Instant::now();
            while started.elapsed().as_secs() < seconds {
                let namespace = ["kafka", "kafka_errors"][rng.below(2) as usize];
                until_changed(&format!(
                    "{warehouse}/{namespace}/{}/metadata",
                    TOPICS[rng.below(2) as usize]
                ));
                thread::sleep(Duration::from_millis(rng.below(60)));

                let lake = &mut lakes[rng.below(2) as usize];
                let fault = faults.iter().sum::<usize>() % 3;
                if fault == 0 {
                    lake.spawn();
                } else {
                    lake.process().signal("-STOP");
                    thread::sleep(if fault == 1 {
                        LONG_PAUSE
                    } else {
                        Duration::from_millis(rng.below(500))
                    });
                    lake.process().signal("-CONT");
                }
                faults[fault] += 1;
                thread::sleep(Duration::from_millis(rng.below(1_500)));
            }
            is_over.store(true, Ordering::Relaxed);
        });

        let output = lakes.iter().map(|lake| lake.output()).collect::<String>();
        let conflicts = output.matches("another writer has committed").count();
        println!(
            "{kind:?}, seed {seed}: kills, long and short pauses {faults:?}; {conflicts} commits refused"
        );

        lakes[1].kill();
        lakes[0].restart();
        for topic in TOPICS {
            // Every snapshot but the last has expired, and its files are gone.
            let on_disk = || {
                fs::read_dir(format!("{warehouse}/kafka/{topic}/data"))
                    .unwrap()
                    .count()
            };
            table_when(&lakes[0], topic, |it| {
                it["lag"] == 0 && it["snapshots"] == 1 && it["files"] == on_disk()
            });

            let names = [format!("kafka.{topic}"), format!("kafka_errors.{topic}")];
            let found = read(&lakes[0], &[&names[0], &names[1]]);
            let [good, bad] = committed(&config, topic);
            let files = &caught_up(&lakes[0], topic)["files"];
            println!(
                "{topic}: {} rows in {files} files, {} errors",
                good.len(),
                bad.len()
            );
            assert!(!good.is_empty() && files.as_u64() < Some(40));
            assert_eq!(
                cells(
                    &found[&names[0]],
                    &["/_kafka/partition", "/_kafka/offset", "/n"]
                ),
                json!(good)
            );

            assert_eq!(
                cells(
                    &found[&names[1]],
                    &["/_kafka/partition", "/_kafka/offset", "/value"]
                ),
                json!(bad)
            );
        }
    }
}

/// A commit begins with a manifest. A table may have no writer for a while.
fn until_changed(folder: &str) {
    let changed = || fs::metadata(folder).and_then(|it| it.modified()).ok();
    let before = changed();
    let started = Instant::now();
    while changed() == before && started.elapsed() < Duration::from_secs(2) {
        thread::sleep(Duration::from_millis(3));
    }
}

async fn produce(config: &Config, mut rng: Rng, is_over: &AtomicBool) {
    let producer = Producer::new(&config.clone().set("transactional.id", "shop")).unwrap();
    producer.init_transactions().await.unwrap();
    let mut count = 0_u64;
    while !is_over.load(Ordering::Relaxed) {
        producer.begin_transaction().await.unwrap();
        for n in count..count + 20 {
            let value = match rng.below(10) {
                0 => format!("bad {n}"),
                _ => json!({"n": n, "more": {format!("f{}", n / 1_000): true}}).to_string(),
            };
            drop(
                producer.send(
                    ProducerRecord::new(TOPICS[n as usize % 2], value).with_key(n.to_string()),
                ),
            );
        }

        count += 20;
        producer.flush().await.unwrap();
        if rng.chance(1, 3) {
            producer.abort_transaction().await
        } else {
            producer.commit_transaction().await
        }
        .unwrap();
        thread::sleep(Duration::from_millis(150));
    }
}

/// The good and the bad records of a topic, each with its place.
fn committed(config: &Config, topic: &str) -> [Vec<Json>; 2] {
    let mut consumer =
        Consumer::new(&config.clone().set("isolation.level", "read_committed")).unwrap();
    let mut found = [Vec::new(), Vec::new()];
    for partition in (0..PARTITIONS).map(|index| TopicPartition::new(topic, index)) {
        consumer
            .assign(&[(partition.clone(), Offset::Beginning)])
            .unwrap();
        let end = wait(consumer.watermarks(&partition)).unwrap().end;
        eventually("the partition is read", || {
            let pause = Duration::from_millis(50);
            while let Ok(records) =
                wait(async { tokio::time::timeout(pause, consumer.poll()).await })
            {
                for record in records.unwrap() {
                    let text = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
                    let number = serde_json::from_str::<Json>(&text)
                        .ok()
                        .map(|it| it["n"].clone());
                    found[usize::from(number.is_none())].push(json!([
                        record.partition,
                        record.offset,
                        number.unwrap_or(text.into())
                    ]));
                }
            }
            (wait(consumer.position(&partition)).unwrap() >= end).then_some(())
        });
    }
    found
}

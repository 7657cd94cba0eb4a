//! A standalone worker, Java's or Ottla's, and what it has written to the topics.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::pin::pin;
use std::process::Command;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use ottla_kafka::admin::OffsetSpec;
use ottla_kafka::{Admin, Config, Consumer, ConsumerRecord, Offset, TopicPartition};
use ottla_link::links::wait;
use ottla_tests::part::Part;
use ottla_tests::{peer, program};
use serde_json::json;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runtime {
    Java,
    Ottla,
}

pub const DEBEZIUM: &str = "debezium-postgres-3.7.1";
pub const STANDALONE: &str = "org.apache.kafka.connect.cli.ConnectStandalone";

/// Kafka's JARs, and those of a folder of the tools.
pub fn class_path(jars: &str) -> String {
    format!(
        "{}:{}/{jars}/*",
        program::previous_class_path(),
        ottla_tests::tools().display()
    )
}

/// JSON with schemas and with nulls as they are. The offsets are in `folder`.
pub fn standalone(runtime: Runtime, bootstrap: &str, folder: &Path) -> Part {
    let command = match runtime {
        Runtime::Java => program::java_with(&class_path(DEBEZIUM), STANDALONE, &[]),
        Runtime::Ottla => {
            program::command(&[&peer::binary().display().to_string(), "connect-standalone"])
        }
    };
    start(command, bootstrap, folder)
}

/// Starts a worker with any command that takes a worker's properties file.
pub fn start(mut command: Command, bootstrap: &str, folder: &Path) -> Part {
    Part::start_command(|url, directory| {
        let converters = ["key", "value"].map(|role| {
            format!("{role}.converter=org.apache.kafka.connect.json.JsonConverter\n{role}.converter.replace.null.with.default=false\n")
        });
        let settings = format!(
            "bootstrap.servers={bootstrap}\nlisteners={url}\noffset.storage.file.filename={}/offsets\n\
             offset.flush.interval.ms=500\nplugin.discovery=service_load\n{}",
            folder.display(),
            converters.concat(),
        );
        fs::write(directory.join("worker.properties"), settings)
            .expect("the folder can be written");
        command
            .arg("worker.properties")
            .env("AWS_EC2_METADATA_DISABLED", "true");
        command
    })
}

#[track_caller]
pub fn create<'a>(
    worker: &Part,
    name: &str,
    settings: impl IntoIterator<Item = (&'a str, &'a str)>,
) {
    let body = json!({"name": name, "config": BTreeMap::from_iter(settings)});
    let answer = worker.call("POST", "/connectors", &body.to_string());
    assert_eq!(answer.status, 201, "{}", answer.text);
}

/// The end of the first partition of each topic that has this in its name. A topic that is being
/// created may be missing.
pub fn ends(bootstrap: &str, part_of_name: &str) -> BTreeMap<TopicPartition, i64> {
    let mut admin = Admin::new(&Config::new(bootstrap)).expect("a client");
    let topics = wait(admin.topics())
        .unwrap_or_default()
        .into_iter()
        .filter(|(name, _)| name.contains(part_of_name));
    let asked: Vec<_> = topics
        .map(|(name, _)| (TopicPartition::new(name, 0), OffsetSpec::Latest))
        .collect();
    let ends = wait(admin.list_offsets(&asked)).unwrap_or_default();
    ends.into_iter()
        .map(|(partition, listed)| (partition, listed.offset))
        .collect()
}

/// All records of those partitions, as far as they reach now.
pub fn records(bootstrap: &str, part_of_name: &str) -> Vec<ConsumerRecord> {
    let ends = ends(bootstrap, part_of_name);
    let mut consumer = Consumer::new(&Config::new(bootstrap)).expect("a client");
    let beginnings: Vec<_> = ends
        .keys()
        .map(|partition| (partition.clone(), Offset::Beginning))
        .collect();
    consumer.assign(&beginnings).expect("partitions");

    // A transaction's marker has an offset, but ends no poll. So the positions tell the end.
    let mut records = Vec::new();
    let mut context = Context::from_waker(Waker::noop());
    while ends
        .iter()
        .any(|(partition, end)| wait(consumer.position(partition)).expect("a position") < *end)
    {
        let is_wanted = |record: &ConsumerRecord| {
            record.offset < ends[&TopicPartition::new(record.topic.clone(), 0)]
        };
        match pin!(consumer.poll()).poll(&mut context) {
            Poll::Ready(polled) => {
                records.extend(polled.expect("records").into_iter().filter(is_wanted));
            }
            Poll::Pending => thread::sleep(Duration::from_millis(10)),
        }
    }
    records
}

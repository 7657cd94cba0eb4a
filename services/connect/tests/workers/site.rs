//! A broker's address with a folder, in which workers of either kind are started.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_tests::part::{Answer, Part, eventually};
use ottla_tests::peer::configured::{Folder, own};
use ottla_tests::peer::{Kind, Peer};
use ottla_tests::program::{java_with, previous_class_path, run};
use serde_json::{Value, json};

pub const STRINGS: &str = "org.apache.kafka.connect.storage.StringConverter";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Standalone,
    Distributed,
}

pub struct Site {
    /// The group id, and the prefix of the topics' names.
    pub name: String,
    pub folder: Folder,
    pub bootstrap: String,
}

impl Site {
    pub fn new(bootstrap: String) -> Self {
        static SITES: AtomicUsize = AtomicUsize::new(0);
        Self {
            name: format!("site{}", SITES.fetch_add(1, Ordering::Relaxed)),
            folder: Folder::create(),
            bootstrap,
        }
    }

    /// On the broker that the tests share.
    pub fn shared(kind: Kind) -> Self {
        Self::new(Peer::shared(kind).bootstrap())
    }

    /// The lines of a worker's file that both kinds take.
    pub fn properties(&self, mode: Mode) -> String {
        let Self {
            name, bootstrap, ..
        } = self;
        let mut lines = format!(
            "bootstrap.servers={bootstrap}\nkey.converter={STRINGS}\nvalue.converter={STRINGS}\n\
             offset.flush.interval.ms=200\nplugin.discovery=service_load\n"
        );

        match mode {
            Mode::Standalone => {
                lines += &format!(
                    "offset.storage.file.filename={}\n",
                    self.folder.path("offsets")
                );
            }
            Mode::Distributed => {
                lines += &format!(
                    "group.id={name}\noffset.storage.partitions=3\nscheduled.rebalance.max.delay.ms=0\n"
                );
                for store in ["config", "offset", "status"] {
                    lines += &format!(
                        "{store}.storage.topic={name}-{store}\n{store}.storage.replication.factor=-1\n"
                    );
                }
            }
        }
        lines
    }

    /// `more` are further lines of its file, and `files` those of connectors.
    pub fn worker(&self, kind: Kind, mode: Mode, more: &str, files: &[&str]) -> Part {
        Part::start_command(|url, directory| {
            let file = directory.join("worker.properties").display().to_string();
            std::fs::write(
                &file,
                format!("{}listeners={url}\n{more}", self.properties(mode)),
            )
            .unwrap();

            let arguments = [&[&*file], files].concat();
            match (kind, mode) {
                (Kind::Kafka, _) => java_with(
                    &previous_class_path(),
                    &format!("org.apache.kafka.connect.cli.Connect{mode:?}"),
                    &arguments,
                ),
                (Kind::Ottla, Mode::Standalone) => {
                    own(&[&["connect-standalone"], &*arguments].concat())
                }
                (Kind::Ottla, Mode::Distributed) => {
                    own(&[&["connect-distributed"], &*arguments].concat())
                }
            }
        })
    }

    pub fn topic(&self, name: &str) -> String {
        format!("{}-{name}", self.name)
    }

    /// From the file `NAME.in` to the topic `NAME`.
    pub fn source(&self, name: &str) -> Value {
        let file = self.folder.path(&format!("{name}.in"));
        json!({ "connector.class": "FileStreamSource", "file": file, "topic": self.topic(name) })
    }

    /// From the topic `NAME` to the file `NAME.out`, in a group of this site.
    pub fn sink(&self, name: &str) -> Value {
        json!({
            "connector.class": "FileStreamSink",
            "file": self.folder.path(&format!("{name}.out")),
            "topics": self.topic(name),
            "consumer.override.group.id": self.topic(name),
            "consumer.override.isolation.level": "read_committed",
        })
    }

    /// Appends a line for each number to `NAME.in`.
    pub fn append(&self, name: &str, numbers: Range<usize>) {
        self.append_text(name, &lines(numbers));
    }

    pub fn append_text(&self, name: &str, text: &str) {
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.folder.path(&format!("{name}.in")));
        file.unwrap().write_all(text.as_bytes()).unwrap();
    }

    /// `NAME.out`, once it ends with the line of the number before `end`.
    pub fn output(&self, name: &str, end: usize) -> String {
        let read = || {
            Some(self.folder.read(&format!("{name}.out")))
                .filter(|text| text.ends_with(&lines(end - 1..end)))
        };
        eventually(&format!("{name}.out has line {}", end - 1), read)
    }

    /// One of Kafka's tools, on this broker.
    pub fn tool(&self, tool: &str, arguments: &[&str]) -> String {
        run(own(&[
            &[tool, "--bootstrap-server", &self.bootstrap],
            arguments,
        ]
        .concat()))
        .ok()
    }

    /// The first records of a topic, with their headers.
    pub fn consume(&self, topic: &str, count: usize) -> String {
        let count = count.to_string();
        let arguments = [
            "--topic",
            topic,
            "--from-beginning",
            "--max-messages",
            &count,
            "--property",
            "print.headers=true",
        ];
        self.tool("kafka-console-consumer", &arguments)
    }
}

pub fn lines(numbers: Range<usize>) -> String {
    numbers.map(|number| format!("line {number}\n")).collect()
}

/// A configuration with further keys.
pub fn with(mut config: Value, more: Value) -> Value {
    config
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    config
}

/// Java's worker refuses a request that meets a rebalance.
pub fn call(worker: &Part, method: &str, path: &str, body: &str) -> Answer {
    let is_busy =
        |answer: &Answer| answer.text.contains("momentarily") || answer.text.contains("rebalance");
    eventually("the worker takes a request", || {
        Some(worker.call(method, path, body)).filter(|answer| !is_busy(answer))
    })
}

#[track_caller]
pub fn put(worker: &Part, name: &str, config: &Value) {
    let answer = call(
        worker,
        "PUT",
        &format!("/connectors/{name}/config"),
        &config.to_string(),
    );
    assert!(answer.status < 300, "{answer:?}");
}

/// A connector's status, once it has these tasks and all are in this state.
#[track_caller]
pub fn until_tasks(worker: &Part, name: &str, count: usize, state: &str) -> Value {
    eventually(
        &format!("{name} has {count} tasks that are {state}"),
        || {
            let status = worker
                .call("GET", &format!("/connectors/{name}/status"), "")
                .json();
            let tasks = status["tasks"].as_array()?;
            (tasks.len() == count && tasks.iter().all(|task| task["state"] == state))
                .then_some(status)
        },
    )
}

/// Waits until a connector's only offset has this number.
#[track_caller]
pub fn until_offset(worker: &Part, name: &str, field: &str, number: usize) {
    eventually(&format!("{name} has saved {field} {number}"), || {
        let offsets = worker
            .call("GET", &format!("/connectors/{name}/offsets"), "")
            .json();
        (offsets["offsets"][0]["offset"][field] == number).then_some(())
    });
}

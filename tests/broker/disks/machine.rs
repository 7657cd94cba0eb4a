//! A node whose directories a test changes between its starts.

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_tests::batch::Batch;
use ottla_tests::load::Client;
use ottla_tests::peer::configured::{Folder, Node, beside, own};
use ottla_tests::peer::free_ports;
use ottla_tests::program::{self, Ended};

use crate::disks::writer::TOPIC;

pub const PARTITIONS: i32 = 4;
const CLUSTER_ID: &str = "Vt6ZAsSRQzKTlHsmVVl1bw";
const STARTED: &str = "Kafka Server started";
const FILE: &str = "server.properties";

pub struct Machine {
    /// The process, while it runs.
    node: Option<Node>,
    /// The working directory, to which all paths are relative.
    folder: Folder,
    /// The contents of `server.properties`.
    pub settings: BTreeMap<&'static str, String>,
    /// `ulimit -n`.
    pub open_files_max: Option<u32>,
    pub address: SocketAddr,
    /// Records that each partition has acknowledged.
    pub written: i64,
}

impl Machine {
    /// A lone node that has not run yet.
    pub fn new(log_dirs: &str) -> Self {
        let [port, controller] = free_ports();
        let settings = [
            ("process.roles", "broker,controller".to_owned()),
            ("node.id", "1".to_owned()),
            (
                "controller.quorum.voters",
                format!("1@127.0.0.1:{controller}"),
            ),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            (
                "listeners",
                format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"),
            ),
            ("log.dirs", log_dirs.to_owned()),
            ("ottla.http.listeners", String::new()),
            ("ottla.log.reserve.bytes", "0".to_owned()),
        ];

        let folder = Folder::create();
        let address = (Ipv4Addr::LOCALHOST, port).into();
        Self {
            node: None,
            folder,
            settings: settings.into(),
            open_files_max: None,
            address,
            written: 0,
        }
    }

    /// One that has stopped, with partitions in `a` and `b`, and its metadata in `a`.
    pub fn used() -> Self {
        let mut machine = Self::new("a,b");
        machine.format().ok();
        machine.start().fill().stop();
        machine
    }

    /// The first partition in a directory.
    pub fn first_in(&self, directory: &str) -> i32 {
        let is_there = |partition: &i32| {
            self.path(&format!("{directory}/{TOPIC}-{partition}"))
                .exists()
        };
        (0..PARTITIONS).find(is_there).expect("a partition")
    }

    /// A controller, and a broker of its cluster. Both are formatted.
    pub fn apart(log_dirs: &str) -> (Self, Self) {
        let mut controller = Self::new("metadata");
        let listeners = controller.settings["listeners"].clone();
        let (_, own) = listeners.split_once(',').expect("two listeners");
        controller
            .set("process.roles", "controller")
            .set("listeners", own)
            .format()
            .ok();
        let broker = controller.broker(2, log_dirs);
        (controller, broker)
    }

    /// A formatted broker of this controller's cluster.
    pub fn broker(&self, id: i32, log_dirs: &str) -> Self {
        let mut broker = Self::new(log_dirs);
        let listener = format!("PLAINTEXT://{}", broker.address);
        broker
            .set("process.roles", "broker")
            .set("node.id", &id.to_string())
            .set("listeners", &listener);
        broker
            .set(
                "controller.quorum.voters",
                &self.settings["controller.quorum.voters"],
            )
            .format()
            .ok();
        broker
    }

    pub fn set(&mut self, key: &'static str, value: &str) -> &mut Self {
        self.settings.insert(key, value.to_owned());
        self
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path(name).into()
    }

    /// Runs commands in the working directory, and returns their output.
    pub fn shell(&self, commands: &str) -> String {
        let mut shell = Command::new("bash");
        shell.args(["-ec", commands]).current_dir(self.path(""));
        program::run(shell).ok()
    }

    /// The `directory.id` of a directory.
    pub fn id_of(&self, directory: &str) -> String {
        self.shell(&format!(
            "sed -n 's/^directory.id=//p' {directory}/meta.properties"
        ))
        .trim()
        .to_owned()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let lines = self
            .settings
            .iter()
            .map(|(key, value)| format!("{key}={value}\n"));
        self.folder.write(FILE, &lines.collect::<String>());

        let mut command = own(arguments);
        if let Some(max) = self.open_files_max {
            let server = std::mem::replace(&mut command, Command::new("prlimit"));
            command
                .arg(format!("--nofile={max}"))
                .arg(server.get_program())
                .args(arguments);
        }
        command.current_dir(self.path(""));
        command
    }

    /// As a container's script formats before every start.
    pub fn format(&self) -> Ended {
        program::run(self.command(&[
            "kafka-storage",
            "format",
            "--ignore-formatted",
            "-t",
            CLUSTER_ID,
            "-c",
            FILE,
        ]))
    }

    pub fn start(&mut self) -> &mut Self {
        self.launch().until_said(STARTED, 1);
        self
    }

    /// Starts it without waiting.
    pub fn launch(&mut self) -> &Node {
        self.node = None;
        let node = beside(self.command(&["server", FILE]));
        self.node.insert(node)
    }

    pub fn node(&self) -> &Node {
        self.node.as_ref().expect("it runs")
    }

    pub fn stop(&mut self) -> &mut Self {
        self.node.take().expect("it runs").stop();
        self
    }

    pub fn kill(&mut self) -> &mut Self {
        self.node = None;
        self
    }

    /// A start is refused with these words, and changes nothing.
    #[track_caller]
    pub fn assert_refused(&mut self, words: &[&str]) {
        let before = self.files();
        let node = self.launch();
        node.until("it starts or refuses", || {
            node.output().contains(STARTED) || !runs(node)
        });
        assert!(!runs(node), "it has started");
        assert_says(&node.output(), words);
        assert_eq!(self.kill().files(), before);
    }

    /// Asserts that formatting fails with these words, and changes no file.
    #[track_caller]
    pub fn assert_format_refused(&self, words: &[&str]) {
        let before = self.files();
        let ended = self.format();
        assert_eq!(ended.code, Some(1), "{}", ended.out);
        assert_says(&ended.err, words);
        assert_eq!(self.files(), before);
    }

    /// Every name below the working directory, with its size and the time of its last change.
    fn files(&self) -> String {
        self.shell(&format!(
            "find . -mindepth 1 ! -name {FILE} -printf '%p %s %T@\\n' | sort"
        ))
    }

    pub fn client(&self) -> Client {
        Client::new(self.address)
    }

    /// Creates the topic, and writes to it.
    pub fn fill(&mut self) -> &mut Self {
        self.client().create_topic(TOPIC, PARTITIONS, &[]);
        self.write()
    }

    /// Every partition takes one more record, at the offset that follows the last.
    pub fn write(&mut self) -> &mut Self {
        let mut client = self.client();
        for partition in 0..PARTITIONS {
            // A leader may change just after a start, and the retry must not be appended again.
            let batch = Batch {
                producer_id: self.written,
                producer_epoch: 0,
                base_sequence: 0,
                records: vec![(None, Some(value(partition, self.written)))],
                ..Batch::default()
            };
            assert_eq!(
                client.produce(TOPIC, partition, &batch.encode()),
                self.written
            );
        }
        self.written += 1;
        self
    }

    /// Every acknowledged record is there, and every partition takes more.
    pub fn assert_whole(&mut self) -> &mut Self {
        self.write();
        for partition in 0..PARTITIONS {
            let read = self.client().read_from(TOPIC, partition, 0);
            let values: Vec<_> = read.into_iter().filter_map(|record| record.value).collect();
            assert_eq!(
                values,
                (0..self.written)
                    .map(|offset| value(partition, offset))
                    .collect::<Vec<_>>()
            );
        }
        self
    }

    /// A partition takes no record, and the log says why.
    pub fn assert_offline(&self, partition: i32, words: &[&str]) {
        self.node()
            .until_said(&format!("{TOPIC}-{partition} does not serve"), 1);
        assert_says(&self.node().output(), words);
        let answer = self
            .client()
            .try_produce(TOPIC, partition, &record(0, 0))
            .expect("an answer");
        assert!(
            matches!(
                answer,
                Err(ErrorCode::KafkaStorageError | ErrorCode::NotLeaderOrFollower)
            ),
            "{answer:?}"
        );
    }

    /// The offset that a partition gives to one more record.
    pub fn next_offset(&self, partition: i32) -> i64 {
        self.client().produce(TOPIC, partition, &record(0, 0))
    }
}

fn runs(node: &Node) -> bool {
    fs::read_to_string(format!("/proc/{}/stat", node.pid())).is_ok_and(|stat| !stat.contains(") Z"))
}

#[track_caller]
fn assert_says(output: &str, words: &[&str]) {
    for words in words {
        assert!(output.contains(words), "{words:?} is not in: {output}");
    }
}

fn value(partition: i32, offset: i64) -> Bytes {
    format!("{partition}:{offset}").into()
}

pub fn record(partition: i32, offset: i64) -> Bytes {
    Batch {
        records: vec![(None, Some(value(partition, offset)))],
        ..Batch::default()
    }
    .encode()
}

//! A broker with the servers that tell its lag, and the clients that make some.

use std::io::{BufRead as _, BufReader, Read as _};
use std::net::{SocketAddr, TcpStream};

use ottla_process::now_ms;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest};
use ottla_tests::batch::Batch;
use ottla_tests::load::Client;
use ottla_tests::part::{Answer, Part, call, eventually};
use ottla_tests::peer::configured::own;
use ottla_tests::peer::{Kind, Peer};
use ottla_tests::program::{Ended, command, run};
use serde_json::Value;

/// With a retention time, a commit is stored in the format that Burrow 1.2 reads.
const RETENTION_MS: i64 = 86_400_000;

pub struct Site {
    /// The URLs of `ottla console`, and of the broker itself if that is Ottla.
    pub urls: Vec<String>,
    pub client: Client,
    _console: Part,
    pub broker: Peer,
}

impl Site {
    /// `of_lag` are keys for all its servers.
    pub fn start(kind: Kind, of_broker: &[(&str, &str)], of_lag: &[(&str, &str)]) -> Self {
        let broker = Peer::start(kind, &[of_broker, of_lag].concat());
        let console = Part::start(
            &["console", "--bootstrap-server", &broker.bootstrap()],
            of_lag,
        );
        let urls = [console.url.clone()]
            .into_iter()
            .chain((kind == Kind::Ottla).then(|| broker.page()));
        Self {
            urls: urls.collect(),
            client: Client::new(broker.address()),
            _console: console,
            broker,
        }
    }

    /// Appends records that are so many seconds old.
    pub fn write(&mut self, topic: &str, partition: i32, records: usize, age_s: i64) {
        self.client.produce(
            topic,
            partition,
            &Batch::of(records).at(now_ms() - age_s * 1_000).encode(),
        );
    }

    /// As a consumer that only assigns partitions does.
    pub fn commit(
        &mut self,
        group: &str,
        (topic, partition_index): (&str, i32),
        committed_offset: i64,
    ) {
        let partition = OffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            ..Default::default()
        };
        let topics = vec![OffsetCommitRequestTopic {
            name: topic.into(),
            partitions: vec![partition],
            ..Default::default()
        }];
        let request = OffsetCommitRequest {
            group_id: group.into(),
            retention_time_ms: RETENTION_MS,
            topics,
            ..Default::default()
        };

        self.client.until("a commit", |client| {
            if client.ask(&request, 3).ok()?.topics[0].partitions[0].error_code == 0 {
                return Some(());
            }

            // This creates the topic of offsets.
            client
                .ask(
                    &FindCoordinatorRequest {
                        key: group.into(),
                        ..Default::default()
                    },
                    1,
                )
                .ok()
                .and(None)
        });
    }

    /// One of our commands, against the broker.
    pub fn run(&self, arguments: &[&str]) -> Ended {
        run(own(&[
            arguments,
            &["--bootstrap-server", &self.broker.bootstrap()],
        ]
        .concat()))
    }

    /// Waits until every server has a group with these members, and returns the last one's.
    #[track_caller]
    pub fn until(&self, group: &str, expected: &Value) -> Value {
        let seen = self
            .urls
            .iter()
            .map(|url| until(&format!("{url}/console/api/group?name={group}"), expected));
        seen.reduce(|_, last| last).expect("a server")
    }
}

pub fn get(url: &str) -> Answer {
    call("GET", url, &[], "").unwrap_or_else(|error| panic!("{url}: {error}"))
}

/// Waits until the JSON at a URL has all that `expected` has.
#[track_caller]
pub fn until(url: &str, expected: &Value) -> Value {
    let mut last = Value::Null;
    eventually(&format!("{url} has {expected}"), || {
        let seen = call("GET", url, &[], "").ok()?.json();
        if seen != last {
            println!("{url}: {seen}");
            last = seen.clone();
        }
        has(&seen, expected).then_some(seen)
    })
}

/// Objects may have further members.
pub fn has(seen: &Value, expected: &Value) -> bool {
    match (seen, expected) {
        (Value::Object(seen), Value::Object(expected)) => expected
            .iter()
            .all(|(key, value)| seen.get(key).is_some_and(|seen| has(seen, value))),
        (Value::Array(seen), Value::Array(expected)) => {
            seen.len() == expected.len()
                && seen
                    .iter()
                    .zip(expected)
                    .all(|(seen, value)| has(seen, value))
        }
        _ => seen == expected,
    }
}

/// The status, and the body behind it.
pub fn curl(url: &str, options: &[&str]) -> String {
    let words = [
        "curl",
        "--silent",
        "--noproxy",
        "*",
        "--path-as-is",
        "--write-out",
        "%{http_code}",
        url,
    ];
    let said = run(command(&[&words, options].concat())).out;
    let (body, status) = said.split_at(said.len() - 3);
    format!("{status} {}", body.trim_end())
}

/// The head of the request on a connection, in lower case, and its body.
pub fn read_request(stream: &TcpStream) -> (String, String) {
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while reader.read_line(&mut head).is_ok_and(|bytes| bytes > 2) {}
    let head = head.to_lowercase();
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = String::new();
    reader
        .take(length.unwrap_or(0))
        .read_to_string(&mut body)
        .expect("a body");
    (head, body)
}

pub fn address(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

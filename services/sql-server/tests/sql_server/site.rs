//! A cluster with the ways to ask it: producers, `ottla sql`, and servers.

use std::io::{BufRead as _, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::OnceLock;

use ottla_kafka::{Admin, Config, Producer, ProducerRecord};
use ottla_link::links::wait;
use ottla_tests::part::{Answer, Part, eventually};
use ottla_tests::peer::configured::own;
use ottla_tests::peer::{Kind, Peer, chosen};
use ottla_tests::program::{Ended, command, run};
use serde_json::{Value as Json, json};

/// Groups form and notice a death at once.
pub const QUICK: &[(&str, &str)] = &[
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.min.heartbeat.interval.ms", "200"),
    ("group.streams.heartbeat.interval.ms", "200"),
    ("group.streams.min.session.timeout.ms", "3000"),
    ("group.streams.session.timeout.ms", "6000"),
    ("transaction.state.log.num.partitions", "2"),
];

pub struct Site {
    pub bootstrap: String,
    pub config: Config,
}

/// One for each kind of broker. The tests share them, each with topics of its own.
pub fn sites() -> impl Iterator<Item = Site> {
    static PEERS: [OnceLock<Peer>; 2] = [OnceLock::new(), OnceLock::new()];
    let peer = |kind| {
        PEERS[usize::from(kind == Kind::Kafka)].get_or_init(|| Peer::start_shared(kind, QUICK))
    };
    chosen()
        .into_iter()
        .map(move |kind| Site::new(peer(kind).bootstrap()))
}

impl Site {
    pub fn new(bootstrap: String) -> Self {
        Self {
            config: Config::new(&bootstrap),
            bootstrap,
        }
    }

    pub fn admin(&self) -> Admin {
        Admin::new(&self.config).unwrap()
    }

    pub fn topics(&self) -> Vec<String> {
        wait(self.admin().list_topics())
            .unwrap()
            .into_iter()
            .map(|topic| topic.name)
            .collect()
    }

    /// Creates a topic with records that have no key.
    pub fn topic(&self, name: &str, partitions: i32, values: &[&str]) {
        wait(self.admin().create_topic(name, partitions, -1)).unwrap();
        eventually("the topic is known", || {
            self.topics().contains(&name.to_owned()).then_some(())
        });
        self.write(
            values
                .iter()
                .map(|value| ProducerRecord::new(name, value.to_string())),
        );
    }

    pub fn write(&self, records: impl IntoIterator<Item = ProducerRecord>) {
        let producer = Producer::new(&self.config).unwrap();
        let deliveries: Vec<_> = records
            .into_iter()
            .map(|record| producer.send(record))
            .collect();
        deliveries
            .into_iter()
            .for_each(|delivery| _ = wait(delivery).unwrap());
    }

    pub fn sql_command(&self, arguments: &[&str]) -> Command {
        own(&[&["sql", "--bootstrap-server", &self.bootstrap], arguments].concat())
    }

    pub fn sql(&self, arguments: &[&str]) -> Ended {
        run(self.sql_command(arguments))
    }

    pub fn csv(&self, query: &str) -> String {
        self.sql(&["--output", "csv", query]).ok()
    }

    /// A server whose state lies in its own directory.
    pub fn server(&self, service_id: &str, overrides: &[(&str, &str)]) -> Server {
        let common = [
            ("bootstrap.servers", &*self.bootstrap),
            ("ksql.service.id", service_id),
            ("ksql.streams.state.dir", "state"),
            ("ksql.streams.commit.interval.ms", "100"),
        ];
        Server(Part::start(
            &["ksql-server-start"],
            &[&common, overrides].concat(),
        ))
    }
}

pub struct Server(pub Part);

impl Server {
    pub fn post(&self, path: &str, body: &Json) -> Answer {
        self.0.call("POST", path, &body.to_string())
    }

    /// The entities of statements that succeed.
    #[track_caller]
    pub fn ksql(&self, statements: &str) -> Json {
        let answer = self.post("/ksql", &json!({"ksql": statements}));
        assert_eq!(answer.status, 200, "{}", answer.text);
        answer.json()
    }

    /// The rows of a query that ends; `None` if it fails.
    pub fn try_rows(&self, query: &str) -> Option<Json> {
        let body =
            json!({"sql": query, "properties": {"auto.offset.reset": "earliest"}}).to_string();
        let answer = self
            .0
            .try_call("POST", "/query-stream", &[], &body)
            .ok()
            .filter(|it| it.status == 200)?;
        let rows = answer
            .text
            .lines()
            .skip(1)
            .map(|line| serde_json::from_str::<Json>(line).unwrap());
        rows.map(|row| row.is_array().then_some(row))
            .collect::<Option<Vec<_>>>()
            .map(Json::from)
    }

    #[track_caller]
    pub fn until_rows(&self, query: &str, expected: &Json) {
        eventually(&format!("{query} gives {expected}"), || {
            self.try_rows(query).filter(|rows| rows == expected)
        });
    }

    pub fn cli_command(&self, arguments: &[&str]) -> Command {
        own(&[&["ksql", &self.0.url], arguments].concat())
    }

    pub fn cli(&self, arguments: &[&str]) -> Ended {
        run(self.cli_command(arguments))
    }

    /// A response that is read while it comes.
    pub fn open(&self, path: &str, body: &Json) -> Running {
        let url = format!("{}{path}", self.0.url);
        let body = body.to_string();
        Running::start(command(&[
            "curl",
            "-sN",
            "--noproxy",
            "*",
            "--max-time",
            "180",
            &url,
            "-d",
            &body,
        ]))
    }

    pub fn metric(&self, name: &str) -> u64 {
        let metrics = self.0.call("GET", "/metrics", "").text;
        metrics
            .lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
            .expect(name)
    }
}

/// A program whose two outputs are read as one, line by line. It is killed when this is dropped.
pub struct Running {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Running {
    pub fn start(program: Command) -> Self {
        let mut shell = command(&["sh", "-c", r#"exec "$0" "$@" 2>&1"#]);
        shell.arg(program.get_program()).args(program.get_args());
        let mut child = shell
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        Self {
            lines: BufReader::new(child.stdout.take().unwrap()).lines(),
            child,
        }
    }

    /// The next line that has these words.
    #[track_caller]
    pub fn until(&mut self, words: &str) -> String {
        let mut lines = self
            .lines
            .by_ref()
            .map(Result::unwrap)
            .inspect(|line| println!("{line}"));
        lines.find(|line| line.contains(words)).expect(words)
    }

    pub fn rest(&mut self) -> Vec<String> {
        self.lines.by_ref().map(Result::unwrap).collect()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

#[track_caller]
pub fn assert_has(text: &str, words: &[&str]) {
    words
        .iter()
        .for_each(|words| assert!(text.contains(words), "no {words:?} in:\n{text}"));
}

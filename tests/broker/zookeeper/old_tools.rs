//! Apache Kafka 2.0's own tools, which write into ZooKeeper: against a broker of then with Apache
//! ZooKeeper, and against Ottla. They say the same, and leave the same znodes.

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::Child;
use std::time::Duration;

use ottla_tests::peer::Kind;
use ottla_tests::program::{command, from_base64, java_with, run_with};
use ottla_tests::wait::Wait;
use serde_json::Value;

use crate::zookeeper::client::Client;
use crate::zookeeper::peer::{ZooKeeper, jars, java};

/// How long a broker of then may take to register, and its znodes to come to rest, on a busy
/// machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// Classes of `kafka`, and what they are given: `ZK` and `KAFKA` are addresses, `PLAN` is a file.
const HISTORY: &str = "\
admin.TopicCommand --create --zookeeper ZK --replication-factor 1 --partitions 2 --topic exam-topic --config retention.ms=100000
admin.TopicCommand --create --zookeeper ZK --replication-factor 1 --partitions 1 --topic gone
admin.TopicCommand --create --zookeeper ZK --replication-factor 1 --partitions 1 --topic exam-topic
admin.TopicCommand --create --zookeeper ZK --replication-factor 2 --partitions 1 --topic too-many
admin.TopicCommand --list --zookeeper ZK
admin.TopicCommand --alter --zookeeper ZK --partitions 3 --topic exam-topic
admin.TopicCommand --delete --zookeeper ZK --topic gone
admin.ConfigCommand --zookeeper ZK --alter --entity-type topics --entity-name exam-topic --add-config max.message.bytes=200000
admin.ConfigCommand --zookeeper ZK --alter --entity-type topics --entity-name exam-topic --delete-config retention.ms
admin.ConfigCommand --zookeeper ZK --describe --entity-type topics --entity-name exam-topic
admin.ConfigCommand --zookeeper ZK --alter --entity-type users --entity-name me --add-config producer_byte_rate=1024
admin.ConfigCommand --zookeeper ZK --alter --entity-type users --entity-name me --entity-type clients --entity-name c --add-config consumer_byte_rate=2048
admin.ConfigCommand --zookeeper ZK --describe --entity-type users --entity-name me
admin.ConfigCommand --zookeeper ZK --alter --entity-type users --entity-name me --add-config SCRAM-SHA-256=[iterations=8192,password=x],SCRAM-SHA-512=[password=x],request_percentage=50
admin.ConfigCommand --zookeeper ZK --alter --entity-type users --entity-name me --delete-config SCRAM-SHA-512
admin.ConfigCommand --zookeeper ZK --alter --entity-type users --entity-name you --add-config SCRAM-SHA-512=[password=y]
admin.ReassignPartitionsCommand --zookeeper ZK --reassignment-json-file PLAN --execute
admin.ReassignPartitionsCommand --zookeeper ZK --reassignment-json-file PLAN --verify
admin.PreferredReplicaLeaderElectionCommand --zookeeper ZK
admin.AclCommand --authorizer-properties zookeeper.connect=ZK --add --allow-principal User:Bob --operation Read --topic exam-topic
admin.AclCommand --authorizer-properties zookeeper.connect=ZK --list
tools.ConsoleConsumer --bootstrap-server KAFKA --topic exam-topic --from-beginning --max-messages 2 --group exam
admin.ConsumerGroupCommand --bootstrap-server KAFKA --list
admin.ConsumerGroupCommand --bootstrap-server KAFKA --describe --group exam
tools.ZooKeeperMainWrapper -server ZK ls /brokers/topics
admin.TopicCommand --describe --zookeeper ZK --topic exam-topic
";

const PLAN: &str = r#"{"version":1,"partitions":[{"topic":"exam-topic","partition":0,"replicas":[1],"log_dirs":["any"]}]}"#;

/// Znodes that only one of them has, and why.
const KNOWN: [(&str, &str); 2] = [
    (
        "/config/brokers/<default>",
        "min.insync.replicas is the cluster's since there are eligible leader replicas",
    ),
    (
        "/latest_producer_id_block",
        "which producer ids are given out is the controller's own affair",
    ),
];

/// A cluster with its ZooKeeper.
struct Old {
    zookeeper: ZooKeeper,
    kafka: SocketAddr,
    /// The shell that ends a broker of then.
    broker: Option<Child>,
}

impl Old {
    fn start(kind: Kind) -> Self {
        let zookeeper = ZooKeeper::start(kind);
        if let Some(peer) = &zookeeper.ottla {
            let kafka = peer.address();
            return Self {
                zookeeper,
                kafka,
                broker: None,
            };
        }

        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let kafka = port.local_addr().expect("it is bound");
        drop(port);
        let directory = std::env::temp_dir().join(format!("ottla-test-old-{}", std::process::id()));
        let properties = format!(
            "broker.id=1\nlisteners=PLAINTEXT://{kafka}\nzookeeper.connect={}\nlog.dirs={}/data\n\
             offsets.topic.num.partitions=4\noffsets.topic.replication.factor=1\ngroup.initial.rebalance.delay.ms=0\n",
            zookeeper.address,
            directory.display()
        );
        let broker = Some(java(
            &directory,
            &jars("kafka-2.0.0"),
            "kafka.Kafka",
            &properties,
        ));

        Self {
            zookeeper,
            kafka,
            broker,
        }
    }

    /// Waits until the znodes are as they are to be.
    fn wait(&self, is_there: impl Fn(&BTreeMap<String, Option<Vec<u8>>>) -> bool) {
        let mut client = Client::new(self.zookeeper.address);
        let has_come = Wait::up_to(PATIENCE)
            .every_ms(50)
            .until(|| is_there(&client.tree()));
        assert!(has_come, "{:?}", client.tree().keys());
    }

    /// Runs the tools in turn. Returns their output without the cluster-specific parts.
    fn run(&self, plan: &str) -> Vec<String> {
        self.wait(|tree| tree.contains_key("/brokers/ids/1") && tree.contains_key("/controller"));
        let zookeeper = self.zookeeper.address.to_string();
        let kafka = self.kafka.to_string();
        let class_path = jars("kafka-2.0.0");
        let mut said = Vec::new();
        let history = Vec::from_iter(HISTORY.lines());
        let is_consumer = |line: &str| line.starts_with("tools.ConsoleConsumer");
        let first_consumer = HISTORY.lines().find(|line| is_consumer(line));

        for lines in
            history.chunk_by(|_, next| Some(*next) != first_consumer && !next.ends_with("--verify"))
        {
            self.wait(|tree| !tree.contains_key("/admin/reassign_partitions"));
            if is_consumer(lines[0]) {
                let keys = [
                    "--property",
                    "parse.key=true",
                    "--property",
                    "key.separator=:",
                ];
                let arguments = [
                    &["--broker-list", &kafka, "--topic", "exam-topic"],
                    &keys[..],
                ]
                .concat();
                let producer = java_with(&class_path, "kafka.tools.ConsoleProducer", &arguments);
                run_with(producer, "a:동기화\nb:hello\n").ok();
            }

            let lines = lines
                .join("\n")
                .replace("ZK", &zookeeper)
                .replace("KAFKA", &kafka)
                .replace("PLAN", plan);
            let lines: String = lines
                .lines()
                .map(|line| format!("kafka.{}\n", line.replace(' ', "\t")))
                .collect();
            let answers = run_with(
                java_with(&class_path, "tests/fixtures/clients/java/Tools.java", &[]),
                &lines,
            )
            .ok();
            said.extend(answers.lines().map(|answer| {
                let mut words = answer.split(' ');
                let code = words.next();
                let out = words.next();
                let err = words.next();
                let text = |word: Option<&str>| {
                    from_base64(word.unwrap_or_default().trim_start_matches('.'))
                };
                let all = format!("{}\n{}{}", code.unwrap_or_default(), text(out), text(err));
                all.replace(&zookeeper, "ZK").replace(&kafka, "KAFKA")
            }));
        }
        said
    }
}

impl Drop for Old {
    fn drop(&mut self) {
        if let Some(mut shell) = self.broker.take() {
            drop(shell.stdin.take());
            let _ = shell.wait();
        }
    }
}

#[test]
#[ignore = "needs Java and Python"]
fn tools_of_then_say_the_same_and_leave_the_same_znodes() {
    let plan = std::env::temp_dir().join(format!("ottla-test-plan-{}.json", std::process::id()));
    fs::write(&plan, PLAN).expect("the temporary folder can be written");
    let clusters = [Kind::Kafka, Kind::Ottla].map(Old::start);
    let plan = plan.display().to_string();
    let [theirs, ours] = clusters.each_ref().map(|cluster| cluster.run(&plan));
    assert!(
        !theirs
            .iter()
            .any(|said| said.contains("NoClassDefFoundError")),
        "{theirs:?}"
    );

    let mut differences = Vec::new();
    for ((line, theirs), ours) in HISTORY.lines().zip(&theirs).zip(&ours) {
        if comparable(theirs) != comparable(ours) {
            differences.push(format!(
                "{line}\n--- Apache Kafka 2.0\n{theirs}\n--- Ottla\n{ours}"
            ));
        }
    }

    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
    let [theirs, ours] = clusters.each_ref().map(|cluster| {
        cluster.wait(|tree| {
            ![
                "/admin/reassign_partitions",
                "/admin/preferred_replica_election",
                "/brokers/topics/gone",
            ]
            .iter()
            .any(|path| tree.contains_key(*path))
        });

        let tree = Client::new(cluster.zookeeper.address).tree();
        let address = cluster.kafka.port().to_string();
        let text = |data: Option<Vec<u8>>| {
            data.map(|data| String::from_utf8_lossy(&data).replace(&address, "1"))
        };
        tree.into_iter()
            .map(|(path, data)| (path, text(data).map(|data| masked(&data))))
            .collect::<BTreeMap<_, _>>()
    });

    let is_known = |path: &str| KNOWN.iter().any(|(known, _)| *known == path);
    let paths = theirs
        .keys()
        .chain(ours.keys())
        .collect::<std::collections::BTreeSet<_>>();
    let differing = paths
        .into_iter()
        .filter(|path| theirs.get(*path) != ours.get(*path) && !is_known(path));
    let differing: Vec<String> = differing
        .map(|path| format!("{path}\n  {:?}\n  {:?}", theirs.get(path), ours.get(path)))
        .collect();
    assert!(
        differing.is_empty(),
        "znodes of Apache Kafka 2.0, then of Ottla:\n{}",
        differing.join("\n")
    );
}

/// Commands of ZooKeeper's own shell, to it and to ours. A first word that is a path is the chroot.
const SHELL: &str = "\
create /shell 동기화
create /shell x
create -s /shell/n- x
create -e /shell/e x
ls /shell
ls -s /shell
ls -R /shell
get /shell
get -s /shell
stat /shell
set -s /shell y
set -v 7 /shell z
getAcl /shell
setAcl /shell/n-0000000000 world:anyone:cdr
getAcl /shell/n-0000000000
ls shell
/shell create /below x
/shell ls /
/shell get /below
/shell ls /shell
get /shell/below
delete /shell
delete -v 5 /shell/n-0000000000
deleteall /shell
ls /shell
";

#[test]
#[ignore = "needs Java and Python"]
fn the_shell_says_what_zookeepers_says() {
    let server = ZooKeeper::start(Kind::Ottla);
    let aimed = |line: &'static str| {
        let (chroot, line) = match line.split_once(' ') {
            Some(words) if line.starts_with('/') => words,
            _ => ("", line),
        };
        (format!("{}{chroot}", server.address), line)
    };
    let plain = |out: &str, err: &str| {
        // ZooKeeper 3.5 does not end the line before a stat.
        let out = out.replace("]cZxid", "]\ncZxid");
        // That it is connected ZooKeeper's shell says from another thread, maybe while it does what
        // comes next.
        let is_own = |line: &&str| {
            let own = [
                "cZxid",
                "mZxid",
                "pZxid",
                "ctime",
                "mtime",
                "SLF4J",
                "WATCHER::",
                "WatchedEvent",
            ];
            !own.iter().any(|own| line.starts_with(own))
        };
        let lines = out
            .lines()
            .chain(err.lines())
            .filter(|line| !line.is_empty())
            .filter(is_own);
        let mut lines: Vec<String> = lines.map(str::to_owned).collect();
        lines.sort_unstable();
        lines
    };

    let ours = SHELL.lines().map(aimed).map(|(address, line)| {
        let binary = ottla_tests::peer::binary().display().to_string();
        let words: Vec<&str> = [&binary, "zookeeper-shell", &address]
            .into_iter()
            .chain(line.split(' '))
            .collect();
        let ended = run_with(command(&words), "");
        plain(&ended.out, &ended.err)
    });
    let ours: Vec<_> = ours.collect();
    let shell = |(address, line)| {
        format!(
            "kafka.tools.ZooKeeperMainWrapper\t-server\t{address}\t{}\n",
            str::replace(line, " ", "\t")
        )
    };

    let lines: String = SHELL.lines().map(aimed).map(shell).collect();
    let answers = run_with(
        java_with(
            &jars("kafka-2.0.0"),
            "tests/fixtures/clients/java/Tools.java",
            &[],
        ),
        &lines,
    )
    .ok();
    let theirs = answers.lines().map(|answer| {
        let texts: Vec<String> = answer
            .split(' ')
            .skip(1)
            .map(|word| from_base64(word.trim_start_matches('.')))
            .collect();
        plain(&texts[0], &texts[1])
    });

    let both = SHELL
        .lines()
        .zip(theirs.zip(ours))
        .filter(|(_, (theirs, ours))| theirs != ours);
    let differences: Vec<_> = both.collect();
    assert!(
        differences.is_empty(),
        "ZooKeeper's, then ours: {differences:#?}"
    );
}

/// The lines, in any order: maps of Scala's have none.
fn comparable(said: &str) -> Vec<String> {
    let mut lines: Vec<String> = said
        .lines()
        .filter(|line| !line.starts_with("SLF4J"))
        .map(masked)
        .collect();
    lines.sort_unstable();
    lines
}

/// JSON with its members and objects in order, without ids and times.
fn masked(data: &str) -> String {
    fn mask(json: Value) -> Value {
        match json {
            Value::Object(members) => {
                let mask = |(name, value): (String, Value)| match &*name {
                    "timestamp" | "id" | "leader_epoch" => (name, "…".into()),
                    _ => (name, mask(value)),
                };
                members.into_iter().map(mask).collect()
            }
            Value::Array(items) => {
                let mut items: Vec<Value> = items.into_iter().map(mask).collect();
                if items.iter().all(Value::is_object) {
                    items.sort_unstable_by_key(Value::to_string);
                }
                items.into()
            }
            // A credential has a salt of its own.
            Value::String(text) if text.starts_with("salt=") => text.rsplit(',').next().into(),
            other => other,
        }
    }
    serde_json::from_str(data).map_or_else(|_| data.to_owned(), |json| mask(json).to_string())
}

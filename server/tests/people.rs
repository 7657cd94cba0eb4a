//! Tests with users' real inputs: files, bytes, environments, and ZooKeeper-era brokers.

use std::io::Write as _;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use crate::ports::free_port;
use crate::process::{Server, executable, spawn};
use crate::wait::Wait;

const STARTED: &str = "Kafka Server started";
const OTHER_CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qk";

fn wait() -> Wait {
    Wait::up_to(Duration::from_secs(120)).every_ms(20)
}

fn said(directory: &Path, name: &str) -> String {
    std::fs::read_to_string(directory.join(format!("{name}.out"))).unwrap_or_default()
}

fn await_said(directory: &Path, name: &str, expected: &str) {
    assert!(
        wait().until(|| said(directory, name).contains(expected)),
        "{}",
        said(directory, name)
    );
}

fn await_port(port: u16) {
    assert!(
        wait().until(|| TcpStream::connect(("127.0.0.1", port)).is_ok()),
        "nobody listens at {port}"
    );
}

/// Runs a tool until it succeeds: a cluster may still begin.
fn tool(arguments: &[&str]) -> String {
    let mut complaint = String::new();
    let printed = wait().find(|| {
        let Output {
            status,
            stdout,
            stderr,
        } = Command::new(executable())
            .args(arguments)
            .output()
            .expect("it runs");
        let said = String::from_utf8_lossy(&stdout).into_owned();
        complaint = format!("{said}{}", String::from_utf8_lossy(&stderr));
        status.success().then_some(said)
    });
    printed.unwrap_or_else(|| panic!("{complaint}"))
}

fn start_zookeeper(directory: &Path, port: u16) -> Server {
    let started = start_zookeeper_with(directory, port, "");
    await_port(port);
    started
}

fn start_zookeeper_with(directory: &Path, port: u16, java_options: &str) -> Server {
    let text =
        format!("dataDir=zk\nclientPort={port}\nclientPortAddress=127.0.0.1\nmaxClientCnxns=0\n");
    std::fs::write(directory.join("zk.properties"), text).expect("written");
    let mut command = Command::new(executable());
    command
        .args(["zookeeper-server-start", "zk.properties"])
        .env("KAFKA_OPTS", java_options);
    spawn(directory, "zookeeper", &mut command)
}

fn start_broker(directory: &Path, name: &str, port: u16, more: &str) -> Server {
    let text = format!(
        "listeners=PLAINTEXT://127.0.0.1:{port}\nlog.dirs={name}\nottla.http.listeners=\n{more}\n"
    );
    let file = format!("{name}.properties");
    std::fs::write(directory.join(&file), text).expect("written");
    spawn(
        directory,
        name,
        Command::new(executable()).args(["kafka-server-start", &file]),
    )
}

/// The exit code of a server that ends by itself.
fn ended(server: &mut Server) -> Option<i32> {
    wait()
        .find(|| server.0.try_wait().expect("a child can be waited for"))
        .expect("the server ends")
        .code()
}

#[test]
fn bytes_go_through_the_console_tools_as_they_are() {
    let directory = tempfile::tempdir().expect("directory");
    let port = free_port();
    let listener = format!("listeners=PLAINTEXT://127.0.0.1:{port}");
    let arguments = [
        "server",
        "--override",
        &listener,
        "--override",
        "ottla.http.listeners=",
    ];
    let _broker = spawn(
        directory.path(),
        "broker",
        Command::new(executable()).args(arguments),
    );

    await_port(port);
    let at = format!("127.0.0.1:{port}");
    let value = b"\x00\x01\xff\xfe\xb0\xa1\x80 end";
    let line = [b"\xfe\t", &value[..], b"\n"].concat();
    let mut producer = Command::new(executable())
        .args([
            "kafka-console-producer",
            "--topic",
            "t",
            "--bootstrap-server",
            &at,
        ])
        .args(["--reader-property", "parse.key=true"])
        .stdin(Stdio::piped())
        .spawn()
        .expect("the tool runs");

    producer
        .stdin
        .take()
        .expect("piped")
        .write_all(&line)
        .expect("written");
    assert!(producer.wait().expect("it ends").success());

    let consume = |more: &[&str]| {
        let output = Command::new(executable())
            .args([
                "kafka-console-consumer",
                "--bootstrap-server",
                &at,
                "--from-beginning",
            ])
            .args(["--max-messages", "1", "--timeout-ms", "15000"])
            .args(more)
            .output();
        output.expect("the tool runs").stdout
    };

    let group = [
        "--topic",
        "t",
        "--group",
        "billing",
        "--formatter-property",
        "print.key=true",
    ];
    assert_eq!(consume(&group), line);

    let formatter = "org.apache.kafka.tools.consumer.OffsetsMessageFormatter";
    let commits = consume(&[
        "--topic",
        "__consumer_offsets",
        "--formatter",
        formatter,
        "--max-messages",
        "9",
        "--timeout-ms",
        "8000",
    ]);
    let commits = String::from_utf8(commits).expect("text");
    let commit = r#"{"key":{"type":1,"data":{"group":"billing","topic":"t","partition":0}},"value":{"version":"#;
    assert!(
        commits.contains(commit) && commits.contains(r#""data":{"offset":1,"#),
        "{commits}"
    );
}

#[test]
fn a_second_cluster_and_a_second_broker_of_one_number_are_told_so() {
    let directory = tempfile::tempdir().expect("directory");
    let zookeeper = free_port();
    let first = free_port();
    let second = free_port();
    let _zookeeper = start_zookeeper(directory.path(), zookeeper);
    let connect = |chroot: &str| format!("zookeeper.connect=127.0.0.1:{zookeeper}{chroot}");
    let _first = start_broker(
        directory.path(),
        "first",
        first,
        &format!("broker.id=0\n{}", connect("/kafka")),
    );

    await_port(first);
    tool(&[
        "kafka-topics",
        "--bootstrap-server",
        &format!("127.0.0.1:{first}"),
        "--create",
        "--topic",
        "t",
    ]);

    // Clients that know the chroot find the cluster below it, others where it was before.
    for path in ["/kafka/brokers/ids", "/brokers/ids"] {
        let listed = tool(&[
            "zookeeper-shell",
            &format!("127.0.0.1:{zookeeper}"),
            "ls",
            path,
        ]);
        assert!(listed.contains("[0]"), "{path}: {listed}");
    }

    let other = format!("broker.id=1\n{}", connect("/other"));
    let mut elsewhere = start_broker(directory.path(), "elsewhere", second, &other);
    assert_eq!(ended(&mut elsewhere), Some(1));
    let sentence = said(directory.path(), "elsewhere");
    assert!(
        sentence.contains("the chroot /kafka") && sentence.contains("/other"),
        "{sentence}"
    );

    let taken = format!("broker.id=0\n{}", connect("/kafka"));
    let mut twin = start_broker(directory.path(), "twin", second, &taken);
    assert_eq!(ended(&mut twin), Some(1));
    let sentence = said(directory.path(), "twin");
    assert!(
        sentence.contains(&format!(
            "broker.id=0 is taken: the broker at 127.0.0.1:{first}"
        )),
        "{sentence}"
    );

    // A broker without an id gets one, and keeps it across restarts.
    for _ in 0..2 {
        let _numbered = start_broker(directory.path(), "numbered", second, &connect("/kafka"));
        await_port(second);
        let list = || {
            tool(&[
                "zookeeper-shell",
                &format!("127.0.0.1:{zookeeper}"),
                "ls",
                "/brokers/ids",
            ])
        };
        assert!(wait().until(|| list().contains("[0, 1001]")), "{}", list());
    }
}

#[test]
fn a_containers_variables_configure_its_broker() {
    let directory = tempfile::tempdir().expect("directory");
    let zookeeper = free_port();
    let port = free_port();
    let _zookeeper = start_zookeeper(directory.path(), zookeeper);
    let mut command = Command::new(executable());
    command
        .args([
            "entrypoint",
            "kafka-server-start.sh",
            "config/server.properties",
        ])
        .envs([
            ("KAFKA_BROKER_ID", "3"),
            ("KAFKA_ZOOKEEPER_CONNECT", &format!("127.0.0.1:{zookeeper}")),
            (
                "KAFKA_LISTENERS",
                &format!("PLAINTEXT_HOST://127.0.0.1:{port}"),
            ),
            (
                "KAFKA_ADVERTISED_LISTENERS",
                &format!("PLAINTEXT_HOST://127.0.0.1:{port}"),
            ),
            (
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
                "PLAINTEXT_HOST:PLAINTEXT",
            ),
            ("KAFKA_INTER_BROKER_LISTENER_NAME", "PLAINTEXT_HOST"),
            ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
            ("KAFKA_CREATE_TOPICS", "orders:3:1"),
            ("KAFKA_LOG_DIRS", "data"),
            ("KAFKA_OTTLA_HTTP_LISTENERS", ""),
            ("KAFKA_HEAP_OPTS", "-Xmx1g"),
            ("KAFKA_NUM_PARTITION", "2"),
        ]);

    command.env("TMPDIR", directory.path());
    let _broker = spawn(directory.path(), "broker", &mut command);
    await_port(port);
    let describe = [
        "kafka-topics",
        "--bootstrap-server",
        &format!("127.0.0.1:{port}"),
        "--describe",
    ];
    let described = wait().find(|| {
        let topics = tool(&describe);
        topics.contains("Topic: orders").then_some(topics)
    });
    let described = described.unwrap_or_else(|| panic!("{}", said(directory.path(), "broker")));
    assert!(
        described.contains("PartitionCount: 3") && described.contains("Leader: 3"),
        "{described}"
    );
    assert!(said(directory.path(), "broker").contains("KAFKA_NUM_PARTITION has no effect"));
}

#[test]
fn a_topic_that_cannot_be_created_is_in_the_log() {
    let directory = tempfile::tempdir().expect("directory");
    let port = free_port();
    let file = directory.path().join("server.properties");

    // A Korean Windows has saved the comment, and a variable says where the broker is.
    let text = format!(
        "listeners=PLAINTEXT://127.0.0.1:{port}\nlog.dirs=data\nottla.http.listeners=\nconfig.providers=env\n\
         config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\nbroker.rack=${{env:ZONE}}\n"
    );
    std::fs::write(&file, [b"# \xc7\xd1\xb1\xdb\n", text.as_bytes()].concat()).expect("written");

    let format = Command::new(executable())
        .current_dir(directory.path())
        .args(["format", "--config", "server.properties"])
        .output();
    assert!(format.expect("it runs").status.success());

    let mut command = Command::new(executable());
    command
        .args(["server", "server.properties"])
        .env("ZONE", "seoul-1");
    let _broker = spawn(directory.path(), "broker", &mut command);
    await_port(port);
    assert!(!said(directory.path(), "broker").contains("config.providers"));

    let at = format!("127.0.0.1:{port}");
    tool(&[
        "kafka-topics",
        "--bootstrap-server",
        &at,
        "--create",
        "--topic",
        "t",
        "--replication-factor",
        "1",
    ]);

    let racks = tool(&[
        "kafka-configs",
        "--bootstrap-server",
        &at,
        "--broker",
        "1",
        "--all",
        "--describe",
    ]);
    assert!(racks.contains("broker.rack=seoul-1"), "{racks}");

    let mut consumer = Command::new(executable())
        .args([
            "kafka-console-consumer",
            "--topic",
            "t",
            "--group",
            "g",
            "--bootstrap-server",
            &at,
        ])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("the tool runs");

    let expected =
        "Auto topic creation failed for __consumer_offsets with error 'INVALID_REPLICATION_FACTOR'";
    await_said(directory.path(), "broker", expected);
    consumer
        .kill()
        .and_then(|()| consumer.wait())
        .expect("it ends");
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(
        said(directory.path(), "broker").matches(expected).count(),
        1
    );
}

/// A container of a cluster without ZooKeeper: a broker, unless `more` says otherwise.
fn start_container(directory: &Path, name: &str, more: &[(&str, &str)]) -> Server {
    let home = directory.join(name);
    std::fs::create_dir_all(&home).expect("directory");
    let mut command = Command::new(executable());
    command
        .arg("entrypoint")
        .env("TMPDIR", &home)
        .env("KAFKA_LOG_DIRS", home.join("data"))
        .envs([
            ("KAFKA_PROCESS_ROLES", "broker"),
            ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
            ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0"),
            ("KAFKA_OTTLA_HTTP_LISTENERS", ""),
        ]);
    spawn(directory, name, command.envs(more.iter().copied()))
}

/// Starts a combined broker and controller, named after its node id.
fn start_voter(directory: &Path, id: &str, port: u16, more: &[(&str, &str)]) -> Server {
    let listeners = format!(
        "PLAINTEXT://127.0.0.1:{},CONTROLLER://127.0.0.1:{port}",
        free_port()
    );
    let own = [
        ("KAFKA_NODE_ID", id),
        ("KAFKA_PROCESS_ROLES", "broker,controller"),
        ("KAFKA_LISTENERS", &listeners),
    ];
    start_container(directory, id, &[&own, more].concat())
}

#[test]
fn a_broker_without_controllers_says_where_it_looks_for_them() {
    let directory = tempfile::tempdir().expect("directory");
    let voters = format!("2@127.0.0.1:{}", free_port());
    let _broker = start_container(
        directory.path(),
        "broker",
        &[("KAFKA_CONTROLLER_QUORUM_VOTERS", &voters)],
    );
    await_said(
        directory.path(),
        "broker",
        &format!("controller.quorum.voters={voters}"),
    );
}

#[test]
fn a_broker_that_the_controllers_refuse_says_why() {
    let directory = tempfile::tempdir().expect("directory");
    let port = free_port();
    let directory = directory.path();
    let voters = format!("1@127.0.0.1:{port}");
    let voters = ("KAFKA_CONTROLLER_QUORUM_VOTERS", voters.as_str());
    let _voter = start_voter(directory, "1", port, &[voters]);
    let broker =
        |name, more| start_container(directory, name, &[voters, ("KAFKA_NODE_ID", "2"), more]);
    let address = format!("127.0.0.1:{}", free_port());
    let listeners = format!("PLAINTEXT://{address}");
    let _first = broker("first", ("KAFKA_LISTENERS", &listeners));
    await_said(directory, "first", STARTED);

    let mut twin = broker(
        "twin",
        ("KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS", "200"),
    );
    await_said(
        directory,
        "twin",
        &format!("node.id=2 is taken: the broker at {address} has it"),
    );
    assert_eq!(ended(&mut twin), Some(70));

    let _stranger = broker("stranger", ("CLUSTER_ID", OTHER_CLUSTER));
    await_said(
        directory,
        "stranger",
        "meta.properties: a controller has another cluster.id",
    );
}

#[test]
fn controllers_of_one_bootstrap_list_begin_one_cluster_or_none() {
    let directory = tempfile::tempdir().expect("directory");
    let [one, two] = [free_port(), free_port()];
    let directory = directory.path();
    let servers = format!("127.0.0.1:{one},127.0.0.1:{two}");
    let servers = (
        "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS",
        servers.as_str(),
    );
    assert_eq!(
        ended(&mut start_voter(directory, "1", one, &[servers])),
        Some(1)
    );

    assert!(said(directory, "1").contains("KAFKA_INITIAL_CONTROLLERS="));

    let voters = format!(
        "1@127.0.0.1:{one}:JEXY6aqzQY-32P5TStzaFg,2@127.0.0.1:{two}:MvDxzVmcRsaTz33bUuRU6A"
    );
    let more = [
        servers,
        ("KAFKA_INITIAL_CONTROLLERS", &voters),
        ("KAFKA_CREATE_TOPICS", "both:1:2"),
    ];
    let _voters = [
        start_voter(directory, "1", one, &more),
        start_voter(directory, "2", two, &more[..2]),
    ];
    await_said(directory, "1", "Created topic both.");
}

#[test]
fn a_containers_topic_waits_for_the_brokers_of_its_replicas() {
    let directory = tempfile::tempdir().expect("directory");
    let port = free_port();
    let directory = directory.path();
    let voters = format!("1@127.0.0.1:{port}");
    let voters = ("KAFKA_CONTROLLER_QUORUM_VOTERS", voters.as_str());
    let _first = start_voter(
        directory,
        "1",
        port,
        &[voters, ("KAFKA_CREATE_TOPICS", "both:1:2,one:1:1")],
    );
    await_said(directory, "1", "Created topic one.");
    let _second = start_container(directory, "2", &[voters, ("KAFKA_NODE_ID", "2")]);
    await_said(directory, "1", "Created topic both.");
}

#[test]
fn cluster_and_topics_are_heard_beside_a_file_and_a_volume_keeps_its_cluster() {
    let directory = tempfile::tempdir().expect("directory");
    let directory = directory.path();
    let text = format!(
        "listeners=PLAINTEXT://127.0.0.1:{}\nlog.dirs=data\nottla.http.listeners=\n",
        free_port()
    );
    std::fs::write(directory.join("own.properties"), text).expect("written");

    for (name, value, expected) in [
        ("CLUSTER_ID", OTHER_CLUSTER, STARTED),
        ("KAFKA_CREATE_TOPICS", "t:1:1", "Created topic t."),
    ] {
        let mut command = Command::new(executable());
        command
            .args(["entrypoint", "kafka-server-start.sh", "own.properties"])
            .env(name, value);
        let _broker = spawn(directory, "broker", &mut command);
        await_said(directory, "broker", expected);
        let stored =
            std::fs::read_to_string(directory.join("data/meta.properties")).expect("formatted");
        assert!(stored.contains(OTHER_CLUSTER), "{stored}");
    }
}

#[test]
fn a_broker_whose_zookeeper_has_lost_its_data_is_told_so() {
    let directory = tempfile::tempdir().expect("directory");
    let port = free_port();
    let directory = directory.path();
    let start = || {
        start_broker(
            directory,
            "broker",
            0,
            &format!("broker.id=0\nzookeeper.connect=127.0.0.1:{port}"),
        )
    };
    let first_life = (start_zookeeper(directory, port), start());
    await_said(directory, "broker", STARTED);
    drop(first_life);

    std::fs::remove_dir_all(directory.join("zk")).expect("removed");
    std::fs::create_dir_all(directory.join("zk/version-2")).expect("directory");
    let _zookeeper = start_zookeeper(directory, port);
    await_said(
        directory,
        "zookeeper",
        "Apache ZooKeeper's data are left as they are",
    );
    tool(&[
        "zookeeper-shell",
        &format!("127.0.0.1:{port}"),
        "get",
        "/cluster/id",
    ]);
    assert_eq!(ended(&mut start()), Some(1));
    assert!(said(directory, "broker").contains("is not the cluster at zookeeper.connect"));
}

#[test]
fn zookeeper_hears_its_keys_among_the_options_of_java() {
    let directory = tempfile::tempdir().expect("directory");
    let port = free_port();
    let directory = directory.path();
    let mut closed = start_zookeeper_with(
        directory,
        port,
        "-Dzookeeper.sessionRequireClientSASLAuth=true",
    );
    assert_eq!(ended(&mut closed), Some(1));
    assert!(
        said(directory, "zookeeper")
            .starts_with("KAFKA_OPTS: sessionRequireClientSASLAuth=true asks")
    );

    let options = "-Xmx1g -Dzookeeper.authProvider.1=Sasl -Dzookeeper.4lw.commands.whitelist=ruok";
    let _zookeeper = start_zookeeper_with(directory, port, options);
    await_said(directory, "zookeeper", STARTED);
    assert!(said(directory, "zookeeper").contains("authProvider.1 has no effect"));
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("connected");
    stream.write_all(b"ruok").expect("written");
    assert_eq!(std::io::read_to_string(stream).expect("an answer"), "imok");
}

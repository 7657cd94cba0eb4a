//! The binary as an operator meets it: messages, exit codes, signals, links.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use crate::process::{Server, executable};
use crate::wait::Wait;

fn run(arguments: &[&str]) -> Output {
    Command::new(executable())
        .args(arguments)
        .output()
        .expect("the binary runs")
}

/// Starts a server and returns it with the address of its Kafka listener.
fn start(directory: &Path) -> (Child, String) {
    let data = format!("log.dirs={}", directory.display());
    let mut child = Command::new(executable())
        .args([
            "server",
            "--override",
            &data,
            "--override",
            "listeners=PLAINTEXT://127.0.0.1:0",
        ])
        .args([
            "--override=ottla.http.listeners=127.0.0.1:0",
            "--log",
            "warn",
        ])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let stdout = BufReader::new(child.stdout.as_mut().expect("piped"));
    let mut block = stdout.lines().map(|line| line.expect("text"));
    let address = block.find_map(|line| Some(line.split_once("PLAINTEXT://")?.1.to_owned()));
    (child, address.expect("the block names the listener"))
}

fn signal(child: &Child, name: &str) {
    kill(name, &child.id().to_string());
}

/// Uses the shell's own `kill`, since a small system lacks the program.
fn kill(signal: &str, pid: &str) {
    let sent = Command::new("sh")
        .args(["-c", &format!("kill {signal} {pid}")])
        .status();
    assert!(sent.expect("a shell runs").success());
}

/// Its exit code, and what it said on standard error.
fn end(mut child: Child) -> (Option<i32>, String) {
    let wait = Wait::up_to(Duration::from_secs(30)).every_ms(10);
    let Some(status) = wait.find(|| child.try_wait().expect("a child can be waited for")) else {
        child.kill().expect("killed");
        panic!("the server does not end");
    };
    let mut said = String::new();
    child
        .stderr
        .take()
        .expect("piped")
        .read_to_string(&mut said)
        .expect("text");
    (status.code(), said)
}

#[test]
fn the_manual_has_the_keys_of_this_binary() {
    let tables = String::from_utf8(run(&["config", "--markdown"]).stdout).expect("text");
    assert!(tables.contains("\n| `ottla.shards` | "), "{tables}");
    let manual = include_str!("../../docs/configuration.md");
    assert!(
        manual.starts_with("# Configuration\n\nThese are all keys"),
        "the title or the introduction is lost"
    );
    assert!(
        manual.ends_with(&tables),
        "put the output of `ottla config --markdown` below the introduction of docs/configuration.md"
    );
}

#[test]
fn up_runs_a_node_until_it_is_interrupted() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut child = up(
        directory.path(),
        &["--without", "registry,connect,sql,lake"],
    );
    let mut lines = BufReader::new(child.stdout.as_mut().expect("piped")).lines();
    assert!(lines.any(|line| line.expect("text").contains("Kafka Server started")));
    signal(&child, "-INT");
    assert_eq!(end(child).0, Some(0));
    assert!(directory.path().join("data/meta.properties").is_file());
}

#[test]
#[cfg(all(feature = "registry", feature = "sql"))]
fn the_parts_of_up_come_back_and_end_with_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let of_sql = format!(
        "--override=sql.listeners=http://{}",
        taken.local_addr().expect("bound")
    );
    let options = [
        "--without=connect,lake",
        &of_sql,
        "--override=registry.listeners=http://127.0.0.1:0",
    ];

    for name in ["-INT", "-KILL"] {
        let mut child = up(directory.path(), &options);
        let mut lines = BufReader::new(child.stderr.take().expect("piped"))
            .lines()
            .map_while(Result::ok);
        assert!(lines.any(|line| line.starts_with("The service sql is skipped: ")));
        assert!(lines.any(|line| line.contains("the schema registry is ready")));

        let parent = child.id().to_string();
        for process in std::fs::read_dir("/proc")
            .expect("Linux lists its processes")
            .flatten()
        {
            let status = std::fs::read_to_string(process.path().join("status")).unwrap_or_default();
            if status.contains(&format!("\nPPid:\t{parent}\n")) {
                kill("-KILL", &process.file_name().to_string_lossy());
            }
        }

        assert!(lines.any(|line| line.starts_with("The service registry has ended")));
        assert!(lines.any(|line| line.contains("the schema registry is ready")));
        signal(&child, name);

        // The output ends once the registry has ended too.
        assert!(lines.all(|line| !line.contains("has ended")));
        assert_eq!(child.wait().expect("it ends").success(), name == "-INT");
    }
}

fn up(directory: &Path, options: &[&str]) -> Child {
    let mut up = Command::new(executable());
    up.args([
        "up",
        "--override",
        "broker.listeners=PLAINTEXT://127.0.0.1:0",
    ])
    .args(options);
    up.args(["--override", "ottla.http.listeners=127.0.0.1:0"])
        .current_dir(directory);
    up.stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs")
}

#[test]
fn the_page_says_how_it_is_built() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut server = Command::new(executable());
    server
        .args(["server", "--override=log.dirs=data"])
        .arg("--override=listeners=PLAINTEXT://127.0.0.1:0")
        .arg("--override=ottla.http.listeners=127.0.0.1:0")
        // Cargo names `dist`, which may have been built.
        .env("OTTLA_PAGE", "")
        .current_dir(directory.path())
        .stdout(Stdio::piped());
    let mut server = Server(server.spawn().expect("the binary runs"));
    let block = BufReader::new(server.0.stdout.as_mut().expect("piped")).lines();
    let address = block.map_while(Result::ok).find_map(|line| {
        let (_, rest) = line.split_once("http://")?;
        Some(rest.split(['/', ' ']).next()?.to_owned())
    });

    let address = address.expect("the block names the listener");
    let get = |path: &str| {
        let mut stream = std::net::TcpStream::connect(&address).expect("it listens");
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n"
        )
        .expect("sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        response
    };
    let page = get("/topics");
    for part in ["200 OK", "text/html", "cargo xtask dist"] {
        assert!(page.contains(part), "{page}");
    }
    assert!(get("/app.js").starts_with("HTTP/1.1 404"));
}

#[test]
fn keys_can_be_looked_up() {
    let say = |arguments: &[&str]| String::from_utf8(run(arguments).stdout).expect("text");
    let said = say(&["config", "log.segment", "bytes"]);
    assert!(
        said.contains("\nlog.segment.bytes (broker)\n") && said.contains("default 1073741824"),
        "{said}"
    );
    assert!(!said.contains("log.segment.delete.delay.ms"), "{said}");
    assert!(
        say(&["config", "--status", "not-built", "principal.builder.class"])
            .contains("not built yet")
    );
    assert!(
        say(&["config", "--scope", "topic", "cleanup.policy"])
            .starts_with("cleanup.policy (topic)\n")
    );
    assert!(!say(&["config"]).is_empty());
}

#[test]
fn mistakes_are_one_sentence() {
    for (arguments, named) in [
        (
            &["server", "--override", "num.partitions=many"][..],
            "num.partitions",
        ),
        (
            &["server", "--override", "listeners=SSL://:9092"],
            "PLAINTEXT",
        ),
        (
            &["server", "/nowhere/server.properties"],
            "/nowhere/server.properties",
        ),
        (&["serve"], "serve"),
        (&["config", "--scope", "shelf"], "shelf"),
        (&["config", "no.such.key.at.all"], "ottla config"),
        (&[], "ottla server"),
    ] {
        let output = run(arguments);
        let said = String::from_utf8(output.stderr).expect("text");
        assert_eq!(output.status.code(), Some(1), "{arguments:?}");
        assert_eq!(said.lines().count(), 1, "{said}");
        assert!(said.contains(named), "{said}");
    }

    assert!(
        String::from_utf8(run(&["--version"]).stdout)
            .expect("text")
            .starts_with("ottla ")
    );
}

#[test]
fn a_life_with_a_clean_end_and_one_without() {
    let directory = tempfile::tempdir().expect("directory");
    let clean = directory.path().join(".kafka_cleanshutdown");

    let (child, address) = start(directory.path());
    let second = run(&[
        "server",
        "--override",
        &format!("log.dirs={}", directory.path().display()),
    ]);
    assert_eq!(second.status.code(), Some(1));
    assert!(
        String::from_utf8(second.stderr)
            .expect("text")
            .contains("another process")
    );

    // A link with a tool's name is the tool.
    let link = directory.path().join("kafka-topics.sh");
    std::os::unix::fs::symlink(executable(), &link).expect("linked");
    let topics = |arguments: &[&str], address: &str| {
        let mut command = Command::new(&link);
        command
            .args(["--bootstrap-server", address])
            .args(arguments)
            .output()
            .expect("the tool runs")
    };
    assert!(
        topics(&["--create", "--topic", "t", "--partitions", "1"], &address)
            .status
            .success()
    );

    signal(&child, "-TERM");
    let (code, said) = end(child);
    assert_eq!((code, said.as_str()), (Some(0), ""));
    let text = std::fs::read_to_string(&clean).expect("a clean stop says so");
    let epoch = text
        .strip_prefix(r#"{"version":0,"brokerEpoch":"#)
        .and_then(|rest| rest.strip_suffix('}'));
    assert!(
        epoch.is_some_and(|epoch| epoch.parse::<i64>().is_ok_and(|epoch| epoch >= 0)),
        "{text}"
    );

    let (child, address) = start(directory.path());
    assert!(!clean.exists());
    let listed = topics(&["--list"], &address);
    assert_eq!(String::from_utf8(listed.stdout).expect("text"), "t\n");
    signal(&child, "-KILL");
    assert_eq!(end(child).0, None);
    assert!(!clean.exists());

    let (child, address) = start(directory.path());
    // An acknowledged record proves that the log is recovered. An earlier stop would not be clean.
    let mut producer = Command::new(executable())
        .args([
            "kafka-console-producer",
            "--topic",
            "t",
            "--bootstrap-server",
            &address,
        ])
        .stdin(Stdio::piped())
        .spawn()
        .expect("the tool runs");
    producer
        .stdin
        .take()
        .expect("piped")
        .write_all(b"one\n")
        .expect("written");
    assert!(producer.wait().expect("it ends").success());

    signal(&child, "-INT");
    assert_eq!(end(child).0, Some(0));
    assert!(clean.exists());
}

#[test]
fn what_is_logged_is_changed_while_it_runs() {
    let directory = tempfile::tempdir().expect("directory");
    let (child, address) = start(directory.path());
    let configs = |arguments: &[&str]| {
        let loggers = [
            "kafka-configs",
            "--bootstrap-server",
            &address,
            "--broker-logger",
            "1",
        ];
        let output = run(&[&loggers, arguments].concat());
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    assert!(configs(&["--describe"]).contains("kafka.request.logger=WARN"));

    configs(&["--alter", "--add-config", "kafka.request.logger=DEBUG"]);
    let described = configs(&["--describe"]);
    assert!(
        described.contains("kafka.request.logger=DEBUG") && described.contains("root=WARN"),
        "{described}"
    );

    configs(&["--alter", "--delete-config", "kafka.request.logger"]);
    let said = configs(&["--describe"]);
    assert!(said.contains("kafka.request.logger=WARN"), "{said}");
    signal(&child, "-TERM");
    let (_, logged) = end(child);
    let requests: Vec<_> = logged
        .lines()
        .filter(|line| line.contains("kafka.request.logger"))
        .collect();
    assert!(
        requests
            .iter()
            .any(|line| line.contains("api=\"DescribeConfigs\"")),
        "{logged}"
    );
    assert_eq!(requests.len(), logged.lines().count(), "{logged}");
}

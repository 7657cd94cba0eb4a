//! A standalone worker with a `plugin.path`, on a broker that the tests share.

use ottla_tests::part::{Part, eventually};
use ottla_tests::peer::configured::{Folder, own};
use ottla_tests::peer::{Kind, Peer};
use ottla_tests::program::{command, run, run_with};
use serde_json::Value;

/// A file beside this one.
pub fn file(name: &str) -> String {
    let folder = ottla_tests::root().join("libs/connect-api/tests/plugins");
    folder.join(name).display().to_string()
}

/// The folder of Debezium's JARs for MariaDB.
pub fn debezium() -> String {
    ottla_tests::tools()
        .join("debezium-mariadb-3.7.1")
        .display()
        .to_string()
}

pub struct Worker {
    pub part: Part,
    /// Its folder `plugins` is the `plugin.path`.
    pub folder: Folder,
}

impl Worker {
    /// `install` fills the folder whose path it is given.
    pub fn start(environment: &[(&str, &str)], install: impl FnOnce(&str)) -> Self {
        let folder = Folder::create();
        std::fs::create_dir(folder.path("plugins")).unwrap();
        install(&folder.path("plugins"));
        let part = Part::start_command(|url, _| {
            let lines = [
                ("listeners", url),
                ("bootstrap.servers", &Peer::shared(Kind::Ottla).bootstrap()),
                ("offset.storage.file.filename", &folder.path("offsets")),
                ("offset.flush.interval.ms", "200"),
                (
                    "key.converter",
                    "org.apache.kafka.connect.json.JsonConverter",
                ),
                (
                    "value.converter",
                    "org.apache.kafka.connect.json.JsonConverter",
                ),
                ("key.converter.schemas.enable", "false"),
                ("value.converter.schemas.enable", "false"),
                ("plugin.path", &folder.path("plugins")),
                ("plugin.discovery", "service_load"),
                (
                    "ottla.connect.kafka.libs",
                    &ottla_tests::tools()
                        .join("kafka-4.3.1")
                        .display()
                        .to_string(),
                ),
            ]
            .map(|(key, value)| format!("{key}={value}\n"));

            let mut worker = own(&[
                "connect-standalone",
                &folder.write("worker.properties", &lines.concat()),
            ]);
            worker.env(
                "KAFKA_JVM_PERFORMANCE_OPTS",
                "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
            );
            worker.envs(environment.iter().copied());
            worker
        });
        Self { part, folder }
    }

    #[track_caller]
    pub fn put(&self, name: &str, config: &Value) {
        let answer = self.part.call(
            "PUT",
            &format!("/connectors/{name}/config"),
            &config.to_string(),
        );
        assert!(answer.status < 300, "{answer:?}\n{}", self.part.output());
    }

    /// The text of the refusal of a configuration.
    #[track_caller]
    pub fn refusal(&self, config: &Value) -> String {
        let answer = self
            .part
            .call("PUT", "/connectors/refused/config", &config.to_string());
        assert!(answer.status >= 400, "{answer:?}");
        answer.json()["message"].as_str().unwrap().to_owned()
    }

    pub fn get(&self, path: &str) -> Value {
        self.part.call("GET", path, "").json()
    }

    /// The trace of a connector's first task, once that has failed.
    #[track_caller]
    pub fn trace(&self, name: &str) -> String {
        let trace = || {
            self.get(&format!("/connectors/{name}/status"))["tasks"][0]["trace"]
                .as_str()
                .map(str::to_owned)
        };
        eventually(&format!("the task of {name} has failed"), trace)
    }

    /// A file of its folder, once that has a line with these words.
    #[track_caller]
    pub fn until_written(&self, file: &str, words: &str) -> String {
        let read = || {
            Some(self.folder.read(file)).filter(|text| text.contains(words) && text.ends_with('\n'))
        };
        eventually(&format!("{file} has {words}"), read)
    }

    /// The processes that the worker has started.
    pub fn children(&self) -> Vec<String> {
        let pid = self.part.process().pid().to_string();
        run(command(&["pgrep", "-P", &pid]))
            .out
            .lines()
            .map(str::to_owned)
            .collect()
    }

    pub fn kill_children(&self) {
        let children = self.children();
        assert!(!children.is_empty());
        for pid in &children {
            drop(run(command(&["kill", "-KILL", pid])).ok());
        }
        await_end(&children);
    }

    /// Kills the worker alone, and waits for its children to follow.
    pub fn kill_and_await_children(&self) {
        let children = self.children();
        run(command(&[
            "kill",
            "-KILL",
            &self.part.process().pid().to_string(),
        ]))
        .ok();
        await_end(&children);
    }
}

fn await_end(pids: &[String]) {
    for pid in pids {
        // One line for each thread. The socket is closed once all of them have ended.
        let states = || run(command(&["ps", "-L", "-o", "stat=", "-p", pid])).out;
        let has_ended = || states().lines().all(|state| state.trim().starts_with('Z'));
        eventually("a child has ended", || has_ended().then_some(()));
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let statuses = self
                .part
                .try_call("GET", "/connectors?expand=status", &[], "");
            println!("{statuses:?}\n{}", self.part.output());
        }
    }
}

fn tool(name: &str, topic: &str, arguments: &[&str], input: &str) -> String {
    let bootstrap = Peer::shared(Kind::Ottla).bootstrap();
    run_with(
        own(&[
            &[name, "--bootstrap-server", &bootstrap, "--topic", topic],
            arguments,
        ]
        .concat()),
        input,
    )
    .ok()
}

pub fn produce(topic: &str, lines: &str) {
    tool("kafka-console-producer", topic, &[], lines);
}

/// The first records of a topic, with their headers.
pub fn consume(topic: &str, count: usize) -> String {
    let arguments = [
        "--from-beginning",
        "--max-messages",
        &count.to_string(),
        "--property",
        "print.headers=true",
    ];
    tool("kafka-console-consumer", topic, &arguments, "")
}

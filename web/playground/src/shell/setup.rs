//! The steps of a tutorial that download, install or start Kafka.
//!
//! Each succeeds and prints that the tab does not need it. A step that installs or starts other
//! software fails, since the tab lacks it.

use super::containers::option;
use super::options::Options;
use super::processes::is_running;
use super::{LineKind, Terminal};
use crate::Machines;
use crate::files::Files;
use crate::operation::Operation;

/// Parts of the names of Kafka, and of what a machine needs to run it.
const SOFTWARE: &str =
    "kafka zookeeper confluent jdk jre java temurin corretto zulu scala docker containerd";
/// Utility packages that tutorials install along with Kafka.
const HELPERS: &str = "wget curl tar gzip unzip vim nano git jq python python3 python3-pip python3-venv net-tools \
    netcat nc telnet ca-certificates gnupg lsb-release software-properties-common apt-transport-https yum-utils";
const PACKAGE_MANAGERS: &str =
    "apt apt-get yum dnf apk brew choco winget scoop snap sdk zypper amazon-linux-extras";
/// Commands that set up users, permissions, firewalls and logins.
const ADMINISTRATION: &str = "chmod chown chgrp useradd adduser usermod groupadd passwd newgrp su sudo ssh ssh-keygen wsl ufw \
    firewall-cmd setenforce alternatives update-alternatives add-apt-repository apt-key ulimit hostnamectl";

/// The words of which the names of Kafka's own images and services consist.
const SERVER_WORDS: &str = "kafka zookeeper confluent apache cp server broker controller kraft local native \
    enterprise docker service";
/// Parts of the addresses of archives, their signatures, package sources and Compose files.
const DOWNLOADS: &str =
    ".tgz .tar .zip .rpm .deb KEYS gpg .key .repo .yml .yaml compose get.docker";

/// Tells whether a Docker image or service name is that of Kafka or ZooKeeper itself, rather than
/// of a companion program.
pub(crate) fn is_server(name: &str) -> bool {
    let bare = name
        .rsplit('/')
        .next()
        .and_then(|name| name.split([':', '@']).next())
        .unwrap_or(name);
    let mut words = bare
        .split(|letter: char| !letter.is_alphabetic())
        .filter(|word| !word.is_empty());
    is_about_kafka(name) && words.all(|word| is_among(SERVER_WORDS, word))
}

/// Returns whether the URL looks like a download of Kafka or related software.
fn is_download(address: &str) -> bool {
    is_about_kafka(address) && DOWNLOADS.split(' ').any(|part| address.contains(part))
}

/// Tells whether the text contains the name of Kafka or related software, ignoring case.
pub(crate) fn is_about_kafka(text: &str) -> bool {
    let text = text.to_lowercase();
    SOFTWARE.split(' ').any(|name| text.contains(name))
}

/// Tells whether the file name is that of a Kafka or Java distribution package, such as a `.tgz` or
/// `.deb`.
pub(crate) fn is_archive(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    is_about_kafka(name)
        && [".tgz", ".tar.gz", ".tar", ".zip", ".rpm", ".deb"]
            .iter()
            .any(|extension| name.ends_with(extension))
}

/// Returns whether `name` is one of the whitespace-separated words in `list`.
fn is_among(list: &str, name: &str) -> bool {
    list.split_whitespace().any(|known| known == name)
}

impl Terminal {
    /// Emulates a tutorial's command that downloads, installs or starts Kafka, mostly by saying
    /// that it is not needed. Returns false for any other command.
    pub(super) fn setup_step(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        name: &str,
        arguments: &[String],
    ) -> bool {
        let operands = Vec::from_iter(
            arguments
                .iter()
                .map(String::as_str)
                .filter(|argument| !argument.starts_with('-')),
        );
        let names_kafka = arguments.iter().any(|word| is_about_kafka(word));
        let is_remote = |word: &&str| word.starts_with("https://") || is_archive(word);
        let packs = arguments.first().is_some_and(|mode| {
            mode == "--create" || (!mode.starts_with("--") && mode.contains('c'))
        });

        match (name, &operands[..]) {
            ("wget" | "Invoke-WebRequest" | "unzip" | "gunzip" | "gzip", _) if operands.iter().any(|word| is_download(word)) => {
                self.explain_already_installed();
            }
            ("tar", _) if names_kafka && !packs => self.explain_already_installed(),
            ("su", _) if let Some(text) = option(arguments, &["-c", "--command"]) => {
                self.queue_script(text, Some((Options::default(), &[])));
            }
            ("ssh", _) if let [_host, command @ ..] = skip_options(arguments) && !command.is_empty() => {
                self.queue_script(&command.join(" "), Some((Options::default(), &[])));
            }
            ("wsl", _) if let command @ [_, ..] = skip_options(arguments) => {
                self.call_commands(vec![command.to_vec()]);
            }
            ("rpm" | "dpkg" | "gpg" | "sha512sum" | "shasum", _) if names_kafka => self.explain_already_installed(),
            ("curl", _) if operands.iter().any(|word| is_remote(word) && is_download(word)) => self.explain_already_installed(),
            ("git", ["clone", address, rest @ ..]) if names_kafka => {
                let name = address.trim_end_matches('/').rsplit('/').next().unwrap_or(address);
                let directory = rest.first().copied().unwrap_or(name.trim_end_matches(".git"));
                self.mkdir(files, &[directory.to_owned()]);
                self.explain(
                    "이 탭에서는 필요 없습니다. Kafka가 이미 실행 중이어서 빈 디렉터리만 만들었습니다.",
                    "Not needed in this tab: Kafka is running already, so only an empty directory was made.",
                );
            }
            ("wget" | "Invoke-WebRequest" | "tar" | "unzip" | "git", _) => self.fail_unsupported(
                "이 탭은 인터넷에 연결되어 있지 않고, 압축 파일도 없습니다.",
                "This tab has no access to the internet, and no archives.",
            ),
            ("brew", ["services", verb, units @ ..]) | ("systemctl", [verb, units @ ..]) => {
                self.service(world, files, verb, units);
            }
            ("service", [unit, verb]) => self.service(world, files, verb, &[unit]),
            ("systemctl" | "launchctl", _) => self.explain_setup_not_needed(),
            ("journalctl", _) if names_kafka => self.docker_logs(world, files, &["kafka-1"]),
            ("confluent", [.., verb @ ("start" | "stop" | "status")]) => {
                self.service(world, files, verb, &["kafka"]);
            }
            ("zookeeper-server-start" | "zookeeper-server-stop" | "zkServer" | "zkserver", _) => {
                self.explain_builtin_zookeeper();
            }
            ("java" | "javac", []) => self.explain(
                "이 탭에서는 필요 없습니다. 브로커와 도구가 Java 없이 실행됩니다.",
                "Not needed in this tab: its brokers and tools run without Java.",
            ),
            ("java" | "javac" | "mvn" | "mvnw" | "gradle" | "gradlew" | "node" | "npm" | "go", _) => self.fail_unsupported(
                &format!("이 탭에는 {name} 명령이 없습니다. 프로그램은 Python으로 작성합니다: help python"),
                &format!("This tab has no {name}. Programs are written in Python here: help python"),
            ),
            ("kcat" | "kafkacat", _) => self.fail_unsupported(
                "이 탭에는 kcat이 없습니다. -P는 kafka-console-producer.sh, -C는 kafka-console-consumer.sh로 대신합니다.",
                "This tab has no kcat. Use kafka-console-producer.sh for -P, and kafka-console-consumer.sh for -C.",
            ),
            ("virtualenv" | "activate" | "Activate.ps1" | "deactivate", _) | ("conda", ["create" | "activate", ..]) => {
                self.explain_python_is_installed();
            }
            _ if is_among(PACKAGE_MANAGERS, name) => self.install(&operands),
            _ if is_among(ADMINISTRATION, name) => self.explain_setup_not_needed(),
            _ => return false,
        }
        true
    }

    /// Simulates a package manager, explaining that the packages are either not needed or not
    /// available.
    fn install(&mut self, operands: &[&str]) {
        // Docker's guide begins by removing its older packages.
        if matches!(operands, ["remove" | "purge" | "uninstall", name, ..] if !name.contains("docker"))
        {
            return self.fail_unsupported(
                "이 탭에서는 패키지를 지울 수 없습니다.",
                "This tab cannot remove packages.",
            );
        }

        let packages = operands
            .iter()
            .skip_while(|verb| !["install", "add"].contains(verb))
            .skip(1);
        let is_needless = |name: &&&str| {
            let is_version = name.starts_with(|character: char| character.is_ascii_digit());
            (is_about_kafka(name) && **name != "kafkacat") || is_among(HELPERS, name) || is_version
        };

        match packages.clone().find(|name| !is_needless(name)) {
            None => self.explain_already_installed(),
            Some(name) => self.fail_unsupported(
                &format!(
                    "이 탭에는 {name} 패키지를 설치할 수 없습니다. Kafka는 이미 실행 중입니다."
                ),
                &format!("This tab cannot install {name}. Kafka is running already."),
            ),
        }
    }

    /// Runs `systemctl VERB UNIT…`. An action on Kafka's unit applies to all simulated brokers.
    fn service(&mut self, world: &mut Machines, files: &mut Files, verb: &str, units: &[&str]) {
        if let Some(unit) = units.iter().find(|unit| {
            !is_server(unit) && !unit.starts_with("containerd") && **unit != "firewalld"
        }) {
            return self.fail(5, &format!("Unit {unit} not found."));
        }

        let is_kafka = |unit: &&str| {
            !unit.contains("zookeeper") && (unit.contains("kafka") || unit.contains("confluent"))
        };
        match verb {
            _ if units.iter().any(|unit| unit.contains("zookeeper"))
                && !units.iter().any(is_kafka) =>
            {
                self.explain_builtin_zookeeper();
            }
            _ if !units.iter().any(is_kafka) => self.explain_setup_not_needed(),
            "start" | "run" => self.start_all(world, files),
            "stop" => self.stop_all(world, files),
            "restart" => {
                self.stop_all(world, files);
                self.start_all(world, files);
            }
            "status" | "is-active" | "info" => {
                for id in broker_ids(world) {
                    let state = if is_running(world, id) {
                        "active (running)"
                    } else {
                        "inactive (dead)"
                    };
                    self.print(LineKind::Out, &format!("kafka-{id}: {state}"));
                }
            }
            _ => self.explain_setup_not_needed(),
        }
    }

    /// Starts all brokers that are down. If there are none, prints that the cluster is already
    /// running.
    pub(super) fn start_all(&mut self, world: &mut Machines, files: &mut Files) {
        files.follows_tutorial = true;
        let down = Vec::from_iter(
            broker_ids(world)
                .into_iter()
                .filter(|id| !is_running(world, *id)),
        );
        if down.is_empty() {
            self.explain_already_running(files);
        }

        for id in down {
            if self.operate(world, files, id, Operation::Start) {
                self.print(LineKind::Out, &format!("kafka-{id}: started"));
            }
        }
    }

    /// Kills all running brokers at once. There is no controlled shutdown, since no broker would be
    /// left to take over their partitions.
    pub(super) fn stop_all(&mut self, world: &mut Machines, files: &mut Files) {
        for id in broker_ids(world) {
            if is_running(world, id) && self.operate(world, files, id, Operation::Kill) {
                self.print(LineKind::Out, &format!("kafka-{id}: stopped"));
            }
        }
    }

    /// Prints that a setup command is unnecessary, because the playground's Kafka is already
    /// running. Also records in `files` that the user is following a tutorial.
    pub(super) fn explain_already_running(&mut self, files: &mut Files) {
        files.follows_tutorial = true;
        self.explain(
            "이 탭에서는 필요 없습니다. Kafka가 localhost:9092에서 이미 실행 중입니다.",
            "Not needed in this tab: Kafka is running already, at localhost:9092.",
        );
    }

    /// Prints a note that an installation command is unnecessary, since the playground already has
    /// Kafka in `/opt/kafka`.
    pub(super) fn explain_already_installed(&mut self) {
        self.explain(
            "이 탭에서는 필요 없습니다. Kafka가 /opt/kafka에 이미 설치되어 있습니다.",
            "Not needed in this tab: Kafka is installed already, in /opt/kafka.",
        );
    }

    /// Tells the visitor that ZooKeeper is built into the brokers.
    pub(super) fn explain_builtin_zookeeper(&mut self) {
        self.explain(
            "이 탭에서는 필요 없습니다. 주키퍼의 일은 컨트롤러가 하고, 이미 localhost:2181에서 실행 중입니다.",
            "Not needed in this tab: the controller does ZooKeeper's work, and runs already at localhost:2181.",
        );
    }

    /// Prints that a Python setup command is not needed, since the playground already has Python
    /// and kafka-python.
    pub(super) fn explain_python_is_installed(&mut self) {
        self.explain(
            "이 탭에서는 필요 없습니다. Python과 kafka-python이 이미 설치되어 있습니다.",
            "Not needed in this tab: Python and kafka-python are installed already.",
        );
    }

    /// Prints a note that the typed command is not needed, since the playground has no users,
    /// permissions, services or firewall to set up.
    fn explain_setup_not_needed(&mut self) {
        self.explain(
            "이 탭에서는 필요 없습니다. 설정할 사용자, 권한, 서비스, 방화벽이 없습니다.",
            "Not needed in this tab: it has no users, permissions, services or firewall to set up.",
        );
    }

    /// Sets exit code 1, and shows why the playground cannot run the command. The explanation is
    /// given in Korean and in English.
    pub(super) fn fail_unsupported(&mut self, korean: &str, english: &str) {
        self.exit_code = Some(1);
        self.explain(korean, english);
    }
}

/// Returns the arguments of an `ssh` or `wsl` command that follow its leading options and their
/// values.
fn skip_options(mut words: &[String]) -> &[String] {
    while let Some(option) = words.first().filter(|word| word.starts_with('-')) {
        let count = match option.as_str() {
            "--" | "--exec" => 1,
            "-d" | "-i" | "-l" | "-o" | "-p" | "-u" | "-L" => 2,
            "--set-version" => 3,
            long if long.starts_with("--") => 2,
            _ => 1,
        };
        words = words.get(count..).unwrap_or_default();
    }
    words
}

/// Returns the ids of all the playground's simulated nodes.
pub(crate) fn broker_ids(world: &Machines) -> Vec<i32> {
    crate::nodes::brokers(world).map(|(id, _)| id).collect()
}

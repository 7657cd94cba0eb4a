//! Kafka's scripts that start, stop and list nodes, under their names.

use std::fs::{self, OpenOptions};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::Instant;

use ottla_broker::system;
use ottla_tools::ZOOKEEPER_SHELL;

use crate::output::{print_failure, print_success};
use crate::{classes, parts, serve, tools};

/// The script that starts a broker from a `server.properties`.
pub(crate) const KAFKA_START: &str = "kafka-server-start";
/// The script that starts the node in ZooKeeper's place from a `zookeeper.properties`.
pub(crate) const ZOOKEEPER_START: &str = "zookeeper-server-start";
/// The command that a container's entry point puts before the script.
pub(crate) const ENTRYPOINT: &str = "entrypoint";
const KAFKA_STOP: &str = "kafka-server-stop";
const ZOOKEEPER_STOP: &str = "zookeeper-server-stop";
const RUN_CLASS: &str = "kafka-run-class";
/// The command that lists running nodes by their Java class names.
pub(crate) const JPS: &str = "jps";

/// The scripts that there are, by their names in Kafka's `bin` (without `.sh`).
pub(crate) const SCRIPTS: [&str; 9] = [
    KAFKA_START,
    KAFKA_STOP,
    ZOOKEEPER_START,
    ZOOKEEPER_STOP,
    ZOOKEEPER_SHELL,
    RUN_CLASS,
    "connect-distributed",
    "connect-standalone",
    "kafka-mirror-maker",
];

/// A script that is there only to say what to do instead.
pub(crate) const SECURITY_MIGRATION: &str = "zookeeper-security-migration";

/// Runs Ottla's equivalent of the Kafka script `name`, such as `kafka-server-start`, or a service's
/// command. Returns `None` for an unknown name.
pub(crate) fn run(name: &str, arguments: &[String]) -> Option<ExitCode> {
    if let Some(command) = parts::command(name) {
        return Some(match arguments.split_first() {
            Some((first, rest)) if first == "-daemon" => {
                daemon(name, rest).unwrap_or_else(|why| print_failure(&why))
            }
            _ => parts::run(command, arguments),
        });
    }

    Some(match name {
        KAFKA_START | ZOOKEEPER_START => start(name, arguments),
        KAFKA_STOP => stop(Kind::Kafka, arguments),
        ZOOKEEPER_STOP => stop(Kind::ZooKeeper, arguments),
        ZOOKEEPER_SHELL => tools::run(name, arguments),
        RUN_CLASS => classes::run(arguments),
        JPS => jps(arguments),
        SECURITY_MIGRATION => print_failure(&format!(
            "{name} has changed nothing: ACLs of znodes do not protect Ottla's metadata. Close ZooKeeper's port \
             instead, with clientPortAddress=127.0.0.1 or with secureClientPort in the place of clientPort"
        )),
        "kafka-mirror-maker" => print_failure(&format!(
            "{name} is gone, as in Kafka 4: use connect-mirror-maker"
        )),
        _ if SCRIPTS.contains(&name) => {
            print_failure(&format!("{name}: this binary was built without Connect"))
        }
        _ => return None,
    })
}

/// Returns the help of one of Kafka's scripts, or `None` for an unknown name.
pub(crate) fn help(name: &str) -> Option<&'static str> {
    match name {
        KAFKA_START | ZOOKEEPER_START => Some(crate::help::SERVERS),
        _ if SCRIPTS.contains(&name) => {
            Some("This script takes the arguments of Apache Kafka's.\n")
        }
        _ => None,
    }
}

/// Starts a server as Kafka's or ZooKeeper's start script does; `name` says which. The arguments
/// are `[-daemon] file [--override property=value]*`.
fn start(name: &str, arguments: &[String]) -> ExitCode {
    let started = Instant::now();
    let rest = match arguments.split_first() {
        Some((first, rest)) if first == "-daemon" => rest,
        _ => arguments,
    };
    if rest.first().is_none_or(|file| file.starts_with('-')) {
        let overrides = if name == KAFKA_START {
            " [--override property=value]*"
        } else {
            ""
        };
        let file = if name == KAFKA_START {
            "server.properties"
        } else {
            "zookeeper.properties"
        };
        return print_failure(&format!("USAGE: {name}.sh [-daemon] {file}{overrides}"));
    }

    if rest.len() < arguments.len() {
        daemon(name, rest).unwrap_or_else(|reason| print_failure(&reason))
    } else {
        serve::serve(rest, name == ZOOKEEPER_START, started)
    }
}

/// Implements the `-daemon` option: starts the script `name` in the background. Its output goes to
/// the same file as in Kafka, such as `logs/kafkaServer.out`.
fn daemon(name: &str, arguments: &[String]) -> Result<ExitCode, String> {
    let logs = std::env::var_os("LOG_DIR")
        .map_or_else(|| installation_dir(name).join("logs"), PathBuf::from);
    let out = logs.join(match name {
        KAFKA_START => "kafkaServer.out".to_owned(),
        ZOOKEEPER_START => "zookeeper.out".to_owned(),
        "connect-standalone" => "connectStandalone.out".to_owned(),
        "connect-distributed" => "connectDistributed.out".to_owned(),
        _ => format!("{name}.out"),
    });
    let failed = |error: std::io::Error| format!("{}: {error}", out.display());
    fs::create_dir_all(&logs).map_err(failed)?;

    let file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(&out)
        .map_err(failed)?;
    let errors = file.try_clone().map_err(failed)?;
    let binary = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = Command::new(binary);
    command
        .arg0(name)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(file)
        .stderr(errors);

    // Its own process group shields the daemon from this terminal's Ctrl-C.
    command
        .process_group(0)
        .spawn()
        .map_err(|error| format!("{name}: {error}"))?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the installation directory `DIR` if the program was invoked as `DIR/bin/{name}`. If it
/// was invoked under another name, returns an empty path, meaning the working directory.
fn installation_dir(name: &str) -> PathBuf {
    let called = system::called();
    let is_script = called.file_stem().is_some_and(|stem| stem == name);
    let bin = if is_script {
        called.parent().map(|bin| {
            if bin == Path::new("") {
                Path::new(".")
            } else {
                bin
            }
        })
    } else {
        None
    };
    bin.map_or_else(PathBuf::new, |bin| bin.join(".."))
}

/// The server that an Ottla node runs in place of: Kafka or ZooKeeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Kafka,
    ZooKeeper,
}

impl Kind {
    /// Returns the fully qualified name of this server's Java main class, such as `kafka.Kafka`.
    fn class(self) -> &'static str {
        match self {
            Self::Kafka => "kafka.Kafka",
            Self::ZooKeeper => "org.apache.zookeeper.server.quorum.QuorumPeerMain",
        }
    }

    /// Returns the kind of node that a command line starts, and its arguments, or `None` if it
    /// starts no node.
    fn from_command_line(command_line: &[String]) -> Option<(Self, &[String])> {
        let (program, arguments) = command_line.split_first()?;
        let name = Path::new(program).file_name()?.to_str()?;
        let (name, arguments) = match (name, arguments) {
            ("ottla", [entrypoint, script, rest @ ..]) if entrypoint == ENTRYPOINT => {
                (script.rsplit('/').next().unwrap_or(script), rest)
            }
            ("ottla", [command, rest @ ..]) => (command.as_str(), rest),
            _ => (name, arguments),
        };
        match name.strip_suffix(".sh").unwrap_or(name) {
            KAFKA_START | "server" | "up" => Some((Self::Kafka, arguments)),
            ZOOKEEPER_START => Some((Self::ZooKeeper, arguments)),
            _ => None,
        }
    }
}

/// A node that runs on this machine.
#[derive(Debug)]
struct Node {
    pid: i32,
    kind: Kind,
    arguments: Vec<String>,
}

/// Lists the node processes running on this machine, ordered by process id.
fn nodes() -> Vec<Node> {
    let node = |(pid, words): (i32, Vec<String>)| {
        Kind::from_command_line(&words).map(|(kind, arguments)| Node {
            pid,
            kind,
            arguments: arguments.to_vec(),
        })
    };
    let mut nodes: Vec<Node> = system::processes().into_iter().filter_map(node).collect();
    nodes.sort_unstable_by_key(|node| node.pid);
    nodes
}

/// Imitates Java's `jps` by listing the running nodes under Java class names. `-l` adds the
/// classes' packages, and `-m` adds the nodes' arguments.
fn jps(arguments: &[String]) -> ExitCode {
    let has = |letter: char| {
        arguments
            .iter()
            .any(|flag| flag.starts_with('-') && flag.contains(letter))
    };
    let named = |class: &'static str| {
        if has('l') {
            class
        } else {
            class.rsplit('.').next().unwrap_or(class)
        }
    };
    let mut text = String::new();

    for Node {
        pid,
        kind,
        arguments,
    } in nodes()
    {
        let arguments = if has('m') {
            format!(" {}", arguments.join(" "))
        } else {
            String::new()
        };
        text.push_str(&format!("{pid} {}{arguments}\n", named(kind.class())));
    }

    text.push_str(&format!(
        "{} {}\n",
        std::process::id(),
        named("jdk.jcmd.sun.tools.jps.Jps")
    ));
    print_success(&text)
}

/// Sends SIGTERM to this machine's Kafka or ZooKeeper servers, as `kind` selects. A `--node-id`
/// argument limits this to one node (KIP-979).
fn stop(kind: Kind, arguments: &[String]) -> ExitCode {
    let mut after = arguments
        .iter()
        .skip_while(|argument| *argument != "--node-id");
    let joined = || {
        arguments
            .iter()
            .find_map(|argument| argument.strip_prefix("--node-id="))
    };
    let wanted = after.nth(1).map(String::as_str).or_else(joined);
    let is_wanted = |node: &Node| {
        node.kind == kind
            && wanted.is_none_or(|wanted| node_id(node).is_some_and(|id| id == wanted))
    };
    let wanted: Vec<Node> = nodes().into_iter().filter(is_wanted).collect();

    if wanted.is_empty() {
        let name = if kind == Kind::Kafka {
            "kafka"
        } else {
            "zookeeper"
        };
        let _ = print_success(&format!("No {name} server to stop\n"));
        return ExitCode::FAILURE;
    }

    let mut code = ExitCode::SUCCESS;
    for node in wanted {
        let pid = rustix::process::Pid::from_raw(node.pid);
        let told = pid.map(|pid| rustix::process::kill_process(pid, rustix::process::Signal::TERM));
        if let Some(Err(error)) = told {
            code = print_failure(&format!("{}: {error}", node.pid));
        }
    }
    code
}

/// Finds a running node's `node.id` by reading the properties file and `--override` options on its
/// command line.
fn node_id(node: &Node) -> Option<String> {
    let arguments = serve::parse_server(&node.arguments).ok()?;
    let directory = system::working_directory(node.pid)?;
    let file = arguments.file.map(|file| directory.join(file));
    let resolved = serve::configuration(file.as_deref(), &arguments.overrides).ok()?;
    Some(resolved.config.node_id.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_known_by_their_command_lines() {
        let of = |line: &str| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            Kind::from_command_line(&words).map(|(kind, arguments)| (kind, arguments.join(" ")))
        };
        let file = "server.properties".to_owned();
        assert_eq!(
            of("bin/kafka-server-start.sh server.properties"),
            Some((Kind::Kafka, file.clone()))
        );
        assert_eq!(
            of("/usr/bin/ottla server server.properties"),
            Some((Kind::Kafka, file.clone()))
        );

        let contained = "/usr/bin/ottla entrypoint kafka-server-start.sh server.properties";
        assert_eq!(of(contained), Some((Kind::Kafka, file)));
        assert_eq!(
            of("zookeeper-server-start z"),
            Some((Kind::ZooKeeper, "z".into()))
        );
        assert_eq!(of("/usr/bin/ottla kafka-topics --list"), None);
        assert_eq!(of("vi kafka-server-start.sh"), None);
    }
}

//! `jps`, `kill` and `pkill`: brokers and clients as processes with numbers.

use ottla_node::config::BrokerConfig;
use ottla_sim::ProcessId;
use ottla_tools::{Tool, ToolEvent};

use super::{Dialect, Terminal};
use crate::files::Files;
use crate::job::Job;
use crate::operation::{Operation, process_id};
use crate::view::LineKind;
use crate::{Machines, nodes};

const ZOOKEEPER_PROCESS: u32 = 1;
/// The first process id of clients.
const CLIENT_PROCESS: u32 = 2_000;

impl Terminal {
    /// Imitates Java's `jps`, listing the simulated brokers, ZooKeeper and clients as Java
    /// processes.
    pub(super) fn jps(&mut self, world: &Machines, arguments: &[String]) {
        let has = |letter: char| {
            arguments
                .iter()
                .any(|flag| flag.starts_with('-') && flag.contains(letter))
        };
        // ZooKeeper is part of the controllers.
        if world.hosts().any(|(_, host)| host.node().is_some()) {
            let package = if has('l') {
                "org.apache.zookeeper.server.quorum."
            } else {
                ""
            };
            self.print(
                LineKind::Out,
                &format!("{ZOOKEEPER_PROCESS} {package}QuorumPeerMain"),
            );
        }

        let name = if has('l') { "kafka.Kafka" } else { "Kafka" };
        for (config, process) in processes(world) {
            let file = if has('m') {
                format!(" {}", nodes::file(config))
            } else {
                String::new()
            };
            self.print(LineKind::Out, &format!("{process} {name}{file}"));
        }

        for (id, process, class) in clients(world) {
            let is_tool = world
                .program(id)
                .is_some_and(|program| program.job.tool().is_some());
            let package = if has('l') && is_tool {
                "org.apache.kafka.tools."
            } else {
                ""
            };
            self.print(LineKind::Out, &format!("{process} {package}{class}"));
        }

        let own = if has('l') {
            "jdk.jcmd/sun.tools.jps.Jps"
        } else {
            "Jps"
        };
        self.print(
            LineKind::Out,
            &format!("{} {own}", 1_000 + u32::from(self.id)),
        );
    }

    /// Runs `ps` or `pgrep PATTERN` on the simulated brokers and clients.
    pub(super) fn ps(&mut self, world: &Machines, command: &str, operands: &[&str]) {
        let brokers = processes(world).map(|(config, id)| (id, command_line(config)));
        let all = brokers.chain(clients(world).map(|(_, id, class)| (id, class.to_owned())));
        let text: String = match (command, operands) {
            ("pgrep", [wanted, ..]) => all
                .filter(|process| process.1.contains(wanted))
                .map(|process| format!("{}\n", process.0))
                .collect(),
            // The number stands in the column where the chosen format has it.
            ("ps", [] | ["aux", ..]) => all
                .map(|(id, line)| format!("root {id:5} {line}\n"))
                .collect(),
            _ => all.map(|(id, line)| format!("{id:5} {line}\n")).collect(),
        };
        self.exit_code = Some(i32::from(text.is_empty()));
        self.print(LineKind::Out, &text);
    }

    /// Simulates `netstat`, `ss` and `lsof` by printing the ports on which brokers listen. An
    /// operand that ends in `:PORT` selects one.
    pub(super) fn ports(&mut self, world: &Machines, operands: &[&str]) {
        let wanted = operands
            .iter()
            .find_map(|word| word.rsplit_once(':')?.1.parse::<u16>().ok());
        for (port, process) in listening_ports(world)
            .filter(|(port, _)| wanted.is_none_or(|wanted_port| wanted_port == *port))
        {
            self.print(
                LineKind::Out,
                &format!("tcp  127.0.0.1:{port:<5}  LISTEN  {process}/Kafka"),
            );
        }
    }

    /// Emulates `nc -z HOST PORT` and `telnet HOST PORT`. Both only report whether the port is
    /// open.
    pub(super) fn probe(&mut self, world: &mut Machines, command: &str, arguments: &[String]) {
        let port = arguments
            .iter()
            .rev()
            .find_map(|word| word.parse::<u16>().ok());

        let is_zookeeper = world
            .hosts()
            .any(|(_, host)| nodes::zookeeper_port(&host.config) == port);
        if let Some(port) = port
            && self.dialect == Dialect::Current
            && is_zookeeper
            && let Some(word) = self.pipe.input.take()
        {
            return self.ask_zookeeper(world, port, word.trim());
        }

        let Some(port) = port else {
            return self.refuse_probe(command);
        };
        if self.pipe.has_input {
            self.refuse_probe(command);
        } else if listening_ports(world).any(|(open, _)| open == port) {
            self.print(
                LineKind::Out,
                &format!("Connection to port {port} succeeded"),
            );
        } else {
            self.fail(
                1,
                &format!("{command}: connect to port {port}: Connection refused"),
            );
        }
    }

    /// Fails a use of `command` other than the test of a port.
    fn refuse_probe(&mut self, command: &str) {
        self.fail(
            2,
            &format!("{command}: only the test of a port is supported: nc -z localhost 9092"),
        );
    }

    /// Runs the shell's `kill` on simulated brokers and clients. It supports `KILL` and `TERM`, and
    /// for brokers also `STOP` and `CONT`.
    pub(super) fn kill(&mut self, world: &mut Machines, files: &mut Files, arguments: &[String]) {
        let (signal, rest) = match arguments.split_first() {
            Some((flag, rest)) if flag == "-s" => match rest.split_first() {
                Some((signal, rest)) => (signal.as_str(), rest),
                None => ("", rest),
            },
            Some((flag, rest)) if flag.starts_with('-') => (&flag[1..], rest),
            _ => ("TERM", arguments),
        };
        let operation = match signal.strip_prefix("SIG").unwrap_or(signal) {
            "9" | "KILL" => Operation::Kill,
            "15" | "TERM" => Operation::Stop,
            "19" | "STOP" => Operation::Pause,
            "18" | "CONT" => Operation::Resume,
            _ => return self.fail(1, "kill: supported signals: -9, -TERM, -STOP, -CONT"),
        };

        if rest.is_empty() {
            return self.fail(
                2,
                "kill: usage: kill [-s sigspec | -n signum | -sigspec] pid",
            );
        }

        for word in rest {
            let broker = processes(world).find(|(_, process)| process.to_string() == *word);
            let client = clients(world).find(|(_, process, _)| process.to_string() == *word);
            match (
                broker.map(|(config, _)| config.node_id),
                client.map(|(id, ..)| id),
            ) {
                (Some(broker), _) => _ = self.operate(world, files, broker, operation),
                (_, Some(client)) if operation == Operation::Kill => world.reap(client),
                (_, Some(client)) if operation == Operation::Stop => {
                    world.tell(client, ToolEvent::Interrupt);
                }
                (_, Some(_)) => self.fail(1, "kill: supported signals for a client: -9, -TERM"),
                _ if *word == ZOOKEEPER_PROCESS.to_string() => {
                    self.fail(
                        1,
                        "kill: the controller does ZooKeeper's work here: kill a broker",
                    );
                }
                _ => self.fail(1, &format!("kill: ({word}) - No such process")),
            }
        }
    }

    /// Runs `pkill [-SIGNAL] [-n] [-f] CLASS`, which signals the clients whose class name contains
    /// `CLASS`, or with `-n` only the newest of them. With `-f` it matches brokers too.
    pub(super) fn pkill(&mut self, world: &mut Machines, files: &mut Files, arguments: &[String]) {
        let (flags, classes): (Vec<_>, Vec<_>) = arguments
            .iter()
            .partition(|argument| argument.starts_with('-'));
        let Some(wanted) = classes.first() else {
            return self.fail(
                2,
                "pkill: no matching criteria specified: pkill -9 -n -f ConsoleConsumer",
            );
        };

        let found = clients(world).filter(|(_, _, class)| class.contains(wanted.as_str()));
        let mut found: Vec<String> = found.map(|(_, process, _)| process.to_string()).collect();
        if flags.iter().any(|flag| *flag == "-f") && self.dialect == Dialect::Current {
            // A tutorial's pattern names the file by another path.
            let is_wanted = |line: &str| {
                wanted
                    .split([' ', '.', '*'])
                    .all(|word| line.contains(word))
            };
            let brokers = processes(world).filter(|(config, _)| is_wanted(&command_line(config)));
            found.extend(brokers.map(|(_, process)| process.to_string()));
        }

        if flags.iter().any(|flag| *flag == "-n") {
            found.drain(..found.len().saturating_sub(1));
        }
        if found.is_empty() {
            self.exit_code = Some(1);
            return;
        }

        let signal = flags
            .into_iter()
            .find(|flag| !["-n", "-f"].contains(&flag.as_str()));
        let words: Vec<String> = signal.cloned().into_iter().chain(found).collect();
        self.kill(world, files, &words);
    }
}

fn command_line(broker: &BrokerConfig) -> String {
    format!("kafka.Kafka {}", nodes::file(broker))
}

/// Converts a client program's simulation id into the pid that the shell's `kill` takes.
pub(crate) fn client_process(id: ProcessId) -> u32 {
    CLIENT_PROCESS + id.0
}

/// Lists the running client programs, each with its simulation id, its pid and its class name for
/// `jps`.
fn clients(world: &Machines) -> impl Iterator<Item = (ProcessId, u32, &str)> {
    world.programs().map(|(id, program)| {
        let class = match &program.job {
            Job::Tool(Tool::Topics(_)) => "TopicCommand",
            Job::Tool(Tool::ConsoleProducer(_)) => "ConsoleProducer",
            Job::Tool(Tool::ConsoleConsumer(_)) => "ConsoleConsumer",
            Job::Tool(_) => "Tool",
            Job::Python(_) => "python",
            Job::Streams(instance) => &instance.class,
            Job::Part(job) => job.process().map_or("Tool", |process| process.class()),
        };
        (id, client_process(id), class)
    })
}

/// Lists the ports on which the running simulated brokers listen, each with its broker's process
/// id.
fn listening_ports(world: &Machines) -> impl Iterator<Item = (u16, u32)> {
    let controller =
        nodes::separate_controller(world).map(|host| (&*host.config, ZOOKEEPER_PROCESS));
    processes(world)
        .chain(controller)
        .flat_map(|(config, process)| {
            let ports = nodes::ports(config)
                .into_iter()
                .chain(nodes::zookeeper_port(config));
            ports.map(move |port| (port, process))
        })
}

/// Tells whether the simulated broker with this node id has a running process.
pub(super) fn is_running(world: &Machines, broker: i32) -> bool {
    processes(world).any(|(config, _)| config.node_id == broker)
}

/// Lists the configuration and pid of each running broker.
pub(super) fn processes(world: &Machines) -> impl Iterator<Item = (&BrokerConfig, u32)> {
    let running = nodes::brokers(world).filter(|(_, host)| host.node().is_some());
    running.map(|(id, host)| (&*host.config, process_id(id, host.incarnation())))
}

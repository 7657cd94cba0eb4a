//! Commands that start and stop brokers: Kafka's scripts and Docker's commands.

use ottla_node::config::override_setting;

use super::processes::processes;
use super::{CONFIG, HOME, Terminal};
use crate::files::Files;
use crate::operation::{Operation, carry_out};
use crate::view::LineKind;
use crate::{Machines, nodes};

impl Terminal {
    /// Does something to a broker; how it fails is printed.
    pub(super) fn operate(
        &mut self,
        world: &mut Machines,
        files: &Files,
        broker: i32,
        operation: Operation,
    ) -> bool {
        let done = carry_out(world, files, broker, operation);
        if let Err(reason) = &done {
            self.fail(1, reason);
        }
        done.is_ok()
    }

    /// `[-daemon] FILE [--override KEY=VALUE]*`
    pub(super) fn server_start(&mut self, world: &mut Machines, files: &Files, arguments: &[String]) {
        let is_daemon = arguments.iter().any(|argument| argument == "-daemon");
        let mut operands = arguments.iter().filter(|argument| !argument.starts_with('-'));
        let Some(file) = operands.next() else {
            return self.fail(
                1,
                "USAGE: kafka-server-start.sh [-daemon] server.properties [--override property=value]*",
            );
        };
        let overrides = operands.filter_map(|argument| override_setting(argument));
        let started = match self.find(world, files, file) {
            None => Err(format!("{file}: No such file: ls {CONFIG}")),
            Some((path, text)) => nodes::read(&path, &text, overrides).and_then(|resolved| {
                let is_running =
                    processes(world).any(|(running, _)| running.node_id == resolved.config.node_id);
                if !is_daemon && !is_running {
                    return Err(format!("here it wants -daemon: kafka-server-start.sh -daemon {file}"));
                }
                resolved.notices.iter().for_each(|notice| self.print(LineKind::Err, &notice.to_string()));
                nodes::start_by(world, resolved.config)
            }),
        };
        started.unwrap_or_else(|reason| self.fail(1, &reason));
    }

    /// KIP-979: all of them, or the one of `--node-id=`.
    pub(super) fn server_stop(&mut self, world: &mut Machines, files: &Files, arguments: &[String]) {
        let mut after = arguments.iter().skip_while(|argument| *argument != "--node-id");
        let of_word = || arguments.iter().find_map(|argument| argument.strip_prefix("--node-id="));
        let wanted = after.nth(1).map(String::as_str).or_else(of_word);
        let is_wanted = |id: i32| wanted.is_none_or(|wanted| wanted == id.to_string());
        let brokers: Vec<i32> =
            processes(world).map(|(config, _)| config.node_id).filter(|id| is_wanted(*id)).collect();
        if brokers.is_empty() {
            self.fail(1, "No kafka server to stop");
        }
        for broker in brokers {
            self.operate(world, files, broker, Operation::Stop);
        }
    }

    pub(super) fn docker(&mut self, world: &mut Machines, files: &Files, arguments: &[String]) {
        let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let operation = match words.as_slice() {
            ["kill", _] => Operation::Kill,
            ["stop", _] => Operation::Stop,
            ["start", _] => Operation::Start,
            ["pause", _] => Operation::Pause,
            ["unpause", _] => Operation::Resume,
            ["network", "disconnect", "kafka", _] => Operation::CutOff,
            ["network", "connect", "kafka", _] => Operation::Reconnect,
            ["exec", rest @ ..] if rest.iter().any(|word| container(world, word).is_some()) => {
                (self.inside, self.directory) = (true, HOME.to_owned());
                return;
            }
            ["exec", ..] => {
                return self.fail(1, "Error: No such container: try docker exec -it kafka /bin/bash");
            }
            ["ps", ..] => return self.docker_ps(world),
            _ => {
                return self.fail(
                    1,
                    "docker: here it knows exec, ps, kill, stop, start, pause, unpause and network connect, disconnect",
                );
            }
        };
        let name = words.last().copied().unwrap_or_default();
        let Some(broker) = container(world, name) else {
            return self.fail(1, &format!("Error response from daemon: No such container: {name}"));
        };
        if self.operate(world, files, broker, operation) && words.len() == 2 {
            self.print(LineKind::Out, name);
        }
    }

    /// Starts what does not run.
    pub(super) fn docker_compose(&mut self, world: &mut Machines, files: &Files, arguments: &[String]) {
        if !arguments.iter().any(|argument| argument == "up") {
            return self.fail(1, "docker-compose: here it knows up");
        }
        for id in world.hosts().map(|(id, _)| id).collect::<Vec<_>>() {
            let is_running = processes(world).any(|(running, _)| running.node_id == id);
            let state = if is_running || !self.operate(world, files, id, Operation::Start) {
                "Running"
            } else {
                "Started"
            };
            self.print(LineKind::Out, &format!(" Container kafka-{id}  {state}"));
        }
    }

    fn docker_ps(&mut self, world: &Machines) {
        self.print(
            LineKind::Out,
            "CONTAINER ID   IMAGE         STATUS        PORTS                    NAMES",
        );
        for (id, host) in world.hosts().filter(|(_, host)| host.node().is_some()) {
            let port = host.config.advertised_listeners.first().map_or(0, |listener| listener.port);
            let status = if world.is_paused(id) { "Up (Paused)" } else { "Up" };
            self.print(
                LineKind::Out,
                &format!(
                    "0a1b2c3d4e{id:02}   ottla/kafka   {status:<11}   0.0.0.0:{port}->{port}/tcp   kafka-{id}"
                ),
            );
        }
    }
}

/// The broker in a container. `kafka` alone is the first.
fn container(world: &Machines, name: &str) -> Option<i32> {
    let is_named = |id: i32| {
        name == format!("kafka-{id}") || name == format!("broker{id}") || (id == 1 && name == "kafka")
    };
    world.hosts().map(|(id, _)| id).find(|id| is_named(*id))
}

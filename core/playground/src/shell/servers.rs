//! Kafka's scripts that start and stop brokers.

use ottla_node::config::override_setting;

use super::processes::{is_running, processes};
use super::{CONFIG, Terminal};
use crate::files::Files;
use crate::operation::{Operation, carry_out};
use crate::view::LineKind;
use crate::{Machines, nodes};

impl Terminal {
    /// Does something to a broker; how it fails is printed.
    pub(super) fn operate(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        broker: i32,
        operation: Operation,
    ) -> bool {
        let done = carry_out(world, files, broker, operation);
        let logged = match (&done, operation) {
            (Ok(()), Operation::Stop) => Some("INFO Received SIGTERM: controlled shutdown".to_owned()),
            (Err(reason), Operation::Start) if !is_running(world, broker) => Some(format!("ERROR {reason}")),
            _ => None,
        };
        logged.into_iter().for_each(|line| files.logs.write(broker, world.now().monotonic, &line));
        if let Err(reason) = &done {
            self.fail(1, reason);
        }
        done.is_ok()
    }

    /// `[-daemon] FILE [--override KEY=VALUE]*`
    pub(super) fn server_start(&mut self, world: &mut Machines, files: &mut Files, arguments: &[String]) {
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
                if !is_daemon && !is_running(world, resolved.config.node_id) {
                    return Err(format!(
                        "in this tab a broker starts with -daemon: kafka-server-start.sh -daemon {file}"
                    ));
                }
                resolved.notices.iter().for_each(|notice| self.print(LineKind::Err, &notice.to_string()));
                nodes::start_by(world, resolved.config)
            }),
        };
        started.unwrap_or_else(|reason| self.fail(1, &reason));
    }

    /// KIP-979: all of them, or the one of `--node-id=`.
    pub(super) fn server_stop(&mut self, world: &mut Machines, files: &mut Files, arguments: &[String]) {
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
}

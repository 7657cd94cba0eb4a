//! Docker's commands: each broker has a container.

use super::Terminal;
use super::help::HelpLine;
use super::pasted::Origin;
use super::pipes::{Condition, Pending};
use super::processes::is_running;
use super::scripts::Step;
use crate::files::Files;
use crate::operation::Operation;
use crate::view::LineKind;
use crate::{Machines, nodes};

/// Docker kills a container that takes longer to stop.
const STOP_MS: i64 = 10_000;

#[rustfmt::skip]
const HELP: [HelpLine; 7] = [
    ("docker ps", "실행 중인 컨테이너", "list the running containers"),
    ("docker kill|stop|start|restart kafka-N", "강제 종료, 종료, 시작, 재시작", "kill, stop, start or restart a broker"),
    ("docker pause|unpause kafka-N", "프로세스 일시 정지, 재개", "freeze or resume its process"),
    ("docker logs [--tail N] kafka-N", "브로커의 서버 로그", "show its server log"),
    ("docker network disconnect|connect kafka kafka-N", "네트워크에서 분리, 연결", "take it off the network, or back on"),
    ("docker exec -it NAME bash|COMMAND", "컨테이너 안의 셸, 명령", "open a shell or run a command in a container"),
    ("docker compose up|down|ps|logs|exec", "모든 브로커 시작, 종료", "start or stop all brokers"),
];

impl Terminal {
    /// Runs a simulated `docker` command, such as `ps`, `stop` or `network disconnect`, with the
    /// brokers as its containers.
    pub(super) fn docker(&mut self, world: &mut Machines, files: &mut Files, arguments: &[String]) {
        let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let (name, operation) = match words[..] {
            ["kill", name] => (name, Operation::Kill),
            ["stop", name] => (name, Operation::Stop),
            ["start", name] => (name, Operation::Start),
            ["pause", name] => (name, Operation::Pause),
            ["unpause", name] => (name, Operation::Resume),
            ["network", "disconnect", "kafka", name] => (name, Operation::CutOff),
            ["network", "connect", "kafka", name] => (name, Operation::Reconnect),
            ["restart", name] => return self.docker_restart(world, files, name),
            ["logs", ref options @ ..] => return self.docker_logs(world, files, options),
            ["ps", ..] => return self.docker_ps(world),
            _ => return self.usage("docker", &HELP, arguments),
        };
        let Some(broker) = self.broker_in(world, name) else {
            return;
        };

        if self.operate(world, files, broker, operation) && words.len() == 2 {
            self.print(LineKind::Out, name);
            // In `docker stop … && docker start …` the second command needs the broker gone.
            let has_pasted_lines = self
                .ahead
                .iter()
                .any(|line| line.origin != Origin::Keyboard);
            if operation == Operation::Stop && (has_pasted_lines || !self.pending.is_empty()) {
                self.await_stop(world, broker);
            }
        }
    }

    /// Simulates `docker restart`: stops the broker in the container `name` if it is running, and
    /// queues a `docker start`.
    fn docker_restart(&mut self, world: &mut Machines, files: &mut Files, name: &str) {
        let Some(broker) = self.broker_in(world, name) else {
            return;
        };
        let words = ["docker", "start", name].map(str::to_owned).to_vec();
        self.pending
            .push_front(Step::Pipeline(Pending::of(words, Condition::Success)));
        if is_running(world, broker) {
            world.resume_host(broker);
            self.operate(world, files, broker, Operation::Stop);
            self.await_stop(world, broker);
        }
    }

    /// Blocks the terminal until the broker has stopped, for at most `STOP_MS`.
    fn await_stop(&mut self, world: &mut Machines, broker: i32) {
        self.wait(world, "docker", STOP_MS);
        self.stopping = Some(broker);
    }

    /// Checks on a pending `docker stop`. Finishes the command if the broker has stopped, or kills
    /// the broker if the timeout has passed.
    pub(super) fn watch_stop(&mut self, world: &mut Machines, files: &mut Files) {
        let Some((broker, timer)) = self.stopping.zip(self.process()) else {
            return;
        };
        if !is_running(world, broker) {
            world.reap(timer);
            self.running = None;
            self.exit_code = Some(0);
            self.close(files);
        } else if world
            .program(timer)
            .is_some_and(|timer| timer.exit_code() == Some(0))
        {
            self.operate(world, files, broker, Operation::Kill);
        }
    }

    /// Simulates `docker logs [--tail N] kafka-N` by printing that broker's log messages.
    pub(super) fn docker_logs(&mut self, world: &Machines, files: &Files, options: &[&str]) {
        let (follows, others): (Vec<&str>, Vec<&str>) = options
            .iter()
            .partition(|word| ["-f", "--follow"].contains(word));
        let (name, count) = match others[..] {
            [name] => (name, Some(usize::MAX)),
            ["--tail" | "-n", count, name] | [name, "--tail" | "-n", count] => {
                (name, count.parse().ok())
            }
            _ => ("", None),
        };
        let Some(count) = count else {
            return self.fail(1, "usage: docker logs [--tail N] kafka-N");
        };

        let Some(broker) = self.broker_in(world, name) else {
            return;
        };
        let older = files.logs.lines(broker).count().saturating_sub(count);
        for line in files.logs.lines(broker).skip(older) {
            self.print(LineKind::Out, line);
        }
        if !follows.is_empty() {
            self.explain_no_follow();
        }
    }

    /// Tells the visitor that following a log with `-f` is not supported.
    pub(super) fn explain_no_follow(&mut self) {
        self.explain(
            "-f는 지원하지 않습니다. 새 로그는 명령을 다시 실행해서 봅니다.",
            "-f is not supported. Run the command again for newer lines.",
        );
    }

    /// Returns the id of the broker in the named container. If there is none, prints Docker's error
    /// and sets exit code 1.
    fn broker_in(&mut self, world: &Machines, name: &str) -> Option<i32> {
        let broker = container(world, name);
        if broker.is_none() {
            self.fail(
                1,
                &format!("Error response from daemon: No such container: {name}"),
            );
        }
        broker
    }

    /// Imitates `docker ps`, listing each running broker of the playground as a container.
    fn docker_ps(&mut self, world: &Machines) {
        self.print(
            LineKind::Out,
            "CONTAINER ID   IMAGE         STATUS        PORTS                    NAMES",
        );
        for (id, host) in nodes::brokers(world).filter(|(_, host)| host.node().is_some()) {
            let port = host
                .config
                .advertised_listeners
                .first()
                .map_or(0, |listener| listener.port);
            let status = if world.is_paused(id) {
                "Up (Paused)"
            } else {
                "Up"
            };
            self.print(
                LineKind::Out,
                &format!(
                    "0a1b2c3d4e{id:02}   ottla/kafka   {status:<11}   0.0.0.0:{port}->{port}/tcp   kafka-{id}"
                ),
            );
        }
    }
}

/// Returns the broker id for a container name such as `kafka-2` or `broker2`. `kafka` alone is
/// broker 1.
pub(crate) fn container(world: &Machines, name: &str) -> Option<i32> {
    let is_named = |id: i32| {
        name == format!("kafka-{id}")
            || name == format!("broker{id}")
            || (id == 1 && name == "kafka")
    };
    nodes::brokers(world)
        .map(|(id, _)| id)
        .find(|id| is_named(*id))
}

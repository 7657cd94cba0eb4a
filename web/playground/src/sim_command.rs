//! `sim`: the playground's own command for controlling machines and the network.

use ottla_sim::Network;
use ottla_sim::world::CLIENTS;

use super::files::Files;
use super::operation::{Operation, carry_out};
use super::shell::HelpLine;
use super::{Machines, NETWORK, nodes};

#[rustfmt::skip]
pub(crate) const HELP: &[HelpLine] = &[
    ("sim kill|stop|start|pause|resume broker N", "브로커 프로세스 조작", "control a broker's process"),
    ("sim cut|heal broker N", "네트워크에서 격리, 복구", "isolate it from the network, or reconnect it"),
    ("sim add broker", "클러스터에 브로커 추가", "add a broker to the cluster"),
    ("sim unplug broker N", "전원 차단: fsync 안 된 데이터 유실", "power loss: data that was not fsynced is gone"),
    ("sim clock broker N --seconds S", "시스템 시각 이동 (음수는 과거로)", "shift its wall clock, back with -S"),
    ("sim cut --from N --to N", "한 방향 연결 차단 (N은 id 또는 clients)", "cut a link one way; N is an id or clients"),
    ("sim delay --from N --to N --ms MS", "연결에 지연 추가", "add latency to a link"),
    ("sim lose --from N --to N --percent P", "패킷 손실 (TCP가 재전송)", "packet loss; TCP retransmits"),
    ("sim heal [--from N --to N]", "연결 복구", "restore the links"),
    ("sim drop message N", "전송 중인 메시지를 버리고 연결 끊기", "drop a message in flight, and its connection"),
    ("sim delay message N --ms MS", "그 메시지와 뒤의 메시지 지연", "delay it, and those behind it"),
    ("sim producer --topic T --rate N [--words[=ko]]", "초당 N개 쓰기", "write N records a second"),
    ("sim consumer --topic T --group G --work-ms MS", "느린 컨슈머 (--commit before|after)", "a slow consumer; --commit before|after"),
    ("sim transaction --topic T [--id ID] [--keys]", "commit, abort까지 입력한 줄 쓰기", "write typed lines until commit or abort"),
    ("sim streams filter|table|count|join|…", "Streams 예제 (옵션은 sim streams)", "Streams examples; sim streams lists options"),
];

/// The reason why a `sim` command did nothing.
#[derive(Debug)]
pub(crate) enum SimError {
    /// Its words fit no line of [`HELP`].
    Usage,
    Refused(String),
}

impl From<String> for SimError {
    fn from(reason: String) -> Self {
        Self::Refused(reason)
    }
}

/// A longer delay is cut down to this.
const DELAY_MS_MAX: u64 = 600_000;

/// Runs the playground's `sim` shell command, which controls the simulated cluster, as in `sim kill
/// broker 1`.
pub(crate) fn run(
    world: &mut Machines,
    files: &Files,
    arguments: &[String],
) -> Result<(), SimError> {
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match words.as_slice() {
        ["kill", "broker", id] => carry_out(world, files, parse_number(id)?, Operation::Kill),
        ["stop", "broker", id] => carry_out(world, files, parse_number(id)?, Operation::Stop),
        ["start", "broker", id] => carry_out(world, files, parse_number(id)?, Operation::Start),
        ["pause", "broker", id] => carry_out(world, files, parse_number(id)?, Operation::Pause),
        ["resume", "broker", id] => carry_out(world, files, parse_number(id)?, Operation::Resume),
        ["cut", "broker", id] => carry_out(world, files, parse_number(id)?, Operation::CutOff),
        ["heal", "broker", id] => carry_out(world, files, parse_number(id)?, Operation::Reconnect),
        ["add", "broker"] => nodes::join(world),
        ["unplug", "broker", id] => {
            let id = parse_broker_id(world, id)?;
            // The events that were queued for a paused process are lost with it.
            world.resume_host(id);
            world.power_loss(id);
            Ok(())
        }
        ["cut", "--from", from, "--to", to] => {
            let (from, to) = parse_link_ends(world, from, to)?;
            world.cut(from, to);
            Ok(())
        }
        ["delay", "--from", from, "--to", to, "--ms", ms] => {
            let (from, to) = parse_link_ends(world, from, to)?;
            let delay_us = parse_number::<u64>(ms)?.min(DELAY_MS_MAX) * 1_000;
            world.set_line(
                from,
                to,
                Network {
                    delay_min_us: delay_us,
                    delay_max_us: delay_us,
                    loss_percent: 0,
                },
            );
            Ok(())
        }
        ["lose", "--from", from, "--to", to, "--percent", percent] => {
            let (from, to) = parse_link_ends(world, from, to)?;
            let loss_percent = parse_number::<u8>(percent)?.min(100);
            world.set_line(
                from,
                to,
                Network {
                    loss_percent,
                    ..NETWORK
                },
            );
            Ok(())
        }
        ["drop", "message", number] => {
            require_in_flight(world.drop_flight(self::parse_number(number)?))
        }
        ["delay", "message", number, "--ms", ms] => {
            let delay_us = self::parse_number::<u64>(ms)?.min(DELAY_MS_MAX) * 1_000;
            require_in_flight(world.delay_flight(self::parse_number(number)?, delay_us))
        }
        ["heal"] => {
            world.join();
            Ok(())
        }
        ["heal", "--from", from, "--to", to] => {
            let (from, to) = parse_link_ends(world, from, to)?;
            world.mend(from, to);
            Ok(())
        }
        ["clock", "broker", id, "--seconds", seconds] => {
            let id = parse_broker_id(world, id)?;
            let seconds = parse_number::<i32>(seconds)?;
            if let Some(host) = world.host_mut(id) {
                host.wall_off_ms += i64::from(seconds) * 1_000;
            }
            Ok(())
        }
        _ => return Err(SimError::Usage),
    };
    Ok(done?)
}

/// Fails a `sim` command whose target network message is no longer in flight. `was` tells whether
/// the message was found in flight.
fn require_in_flight(was: bool) -> Result<(), String> {
    was.then_some(())
        .ok_or_else(|| "that message is not in flight".to_owned())
}

fn parse_number<T: std::str::FromStr>(word: &str) -> Result<T, String> {
    word.parse()
        .map_err(|_| format!("{word}: expected a whole number in range"))
}

/// Parses the two ends of a network link, each a broker id or `clients`.
fn parse_link_ends(world: &Machines, from: &str, to: &str) -> Result<(i32, i32), String> {
    let end = |word: &str| match word {
        "clients" => Ok(CLIENTS),
        word if word.parse::<i32>().is_err() => {
            Err(format!("{word}: expected a broker id or `clients`"))
        }
        word => parse_broker_id(world, word),
    };
    Ok((end(from)?, end(to)?))
}

/// Parses the id of an existing broker.
fn parse_broker_id(world: &Machines, word: &str) -> Result<i32, String> {
    let id = parse_number(word)?;
    let is_there = nodes::brokers(world).any(|(other, _)| other == id);
    is_there
        .then_some(id)
        .ok_or_else(|| format!("there is no broker {id}"))
}

//! `sim`: the playground's own command for controlling machines and the network.

use ottla_sim::Network;
use ottla_sim::world::CLIENTS;

use super::files::Files;
use super::operation::{Operation, carry_out};
use super::{Machines, NETWORK, nodes};

const HELP: &str = "\
sim kill|stop|start|pause|resume|cut|heal broker N
sim add broker                  another machine joins the cluster
sim unplug broker N             its machine loses power: what was not synced is gone
sim cut --from N --to N         nothing comes through; `clients` is an end, too
sim delay --from N --to N --ms MS
sim lose --from N --to N --percent P   so much is lost on the way and sent again later, as TCP does
sim heal [--from N --to N]      all links are whole and fast
sim drop message N              a frame on its way is lost, and its connection with it
sim delay message N --ms MS     it takes longer, and all behind it
sim clock broker N --seconds S  its wall clock jumps, back with -S
sim producer --topic T --rate N   writes N records with keys a second, or with --words[=ko] lines of words
sim streams count|copy|join|windows   a Streams application; `sim streams` lists the options
sim transaction --topic T [--id ID] [--keys]   writes typed lines until `commit` or `abort`; --keys: by first letter
sim consumer --topic T --group G --work-ms MS --commit before|after   reads records that take their time";

/// Slower links than that are no links.
const DELAY_MS_MAX: u64 = 600_000;

/// Runs a `sim` command. The error explains why its arguments were refused.
pub fn run(world: &mut Machines, files: &Files, arguments: &[String]) -> Result<(), String> {
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words.as_slice() {
        ["kill", "broker", id] => carry_out(world, files, number(id)?, Operation::Kill),
        ["stop", "broker", id] => carry_out(world, files, number(id)?, Operation::Stop),
        ["start", "broker", id] => carry_out(world, files, number(id)?, Operation::Start),
        ["pause", "broker", id] => carry_out(world, files, number(id)?, Operation::Pause),
        ["resume", "broker", id] => carry_out(world, files, number(id)?, Operation::Resume),
        ["cut", "broker", id] => carry_out(world, files, number(id)?, Operation::CutOff),
        ["heal", "broker", id] => carry_out(world, files, number(id)?, Operation::Reconnect),
        ["add", "broker"] => nodes::join(world),
        ["unplug", "broker", id] => {
            let id = broker(world, id)?;
            // What waited for the process is lost with it.
            world.resume_host(id);
            world.power_loss(id);
            Ok(())
        }
        ["cut", "--from", from, "--to", to] => {
            let (from, to) = way(world, from, to)?;
            world.cut(from, to);
            Ok(())
        }
        ["delay", "--from", from, "--to", to, "--ms", ms] => {
            let (from, to) = way(world, from, to)?;
            let delay_us = number::<u64>(ms)?.min(DELAY_MS_MAX) * 1_000;
            world.set_line(
                from,
                to,
                Network { delay_min_us: delay_us, delay_max_us: delay_us, loss_percent: 0 },
            );
            Ok(())
        }
        ["lose", "--from", from, "--to", to, "--percent", percent] => {
            let (from, to) = way(world, from, to)?;
            let loss_percent = number::<u8>(percent)?.min(100);
            world.set_line(from, to, Network { loss_percent, ..NETWORK });
            Ok(())
        }
        ["drop", "message", number] => on_its_way(world.drop_flight(self::number(number)?)),
        ["delay", "message", number, "--ms", ms] => {
            let delay_us = self::number::<u64>(ms)?.min(DELAY_MS_MAX) * 1_000;
            on_its_way(world.delay_flight(self::number(number)?, delay_us))
        }
        ["heal"] => {
            world.join();
            Ok(())
        }
        ["heal", "--from", from, "--to", to] => {
            let (from, to) = way(world, from, to)?;
            world.mend(from, to);
            Ok(())
        }
        ["clock", "broker", id, "--seconds", seconds] => {
            let (id, seconds) = (broker(world, id)?, number::<i32>(seconds)?);
            world.host_mut(id).into_iter().for_each(|host| host.wall_off_ms += i64::from(seconds) * 1_000);
            Ok(())
        }
        _ => Err(HELP.to_owned()),
    }
}

fn on_its_way(was: bool) -> Result<(), String> {
    was.then_some(()).ok_or_else(|| "that message is not on its way".to_owned())
}

fn number<T: std::str::FromStr>(word: &str) -> Result<T, String> {
    word.parse().map_err(|_| format!("{word}: not such a number"))
}

fn way(world: &Machines, from: &str, to: &str) -> Result<(i32, i32), String> {
    let end = |word: &str| match word {
        "clients" => Ok(CLIENTS),
        word => broker(world, word),
    };
    Ok((end(from)?, end(to)?))
}

fn broker(world: &Machines, word: &str) -> Result<i32, String> {
    let id = number(word)?;
    let is_there = world.hosts().any(|(other, _)| other == id);
    is_there.then_some(id).ok_or_else(|| format!("there is no broker {id}"))
}

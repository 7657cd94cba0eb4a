//! [`Operation`]: an operator's action on a broker, or a fault.

use serde::{Deserialize, Serialize};

use super::files::Files;
use super::{Machines, nodes};

/// An operator's action or a fault applied to a simulated broker, such as a kill or a pause. The
/// broker's disk keeps its data in every case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// SIGKILL.
    Kill,
    /// SIGTERM, which begins a controlled shutdown.
    Stop,
    Start,
    /// SIGSTOP.
    Pause,
    /// SIGCONT.
    Resume,
    /// Blocks all traffic to and from the broker.
    CutOff,
    /// Restores the broker's traffic.
    Reconnect,
}

/// Performs an operation on a simulated broker, such as killing, pausing or starting it. Starting
/// reads the broker's current configuration file. Returns a shell-style error if the broker's state
/// does not allow the operation.
pub(crate) fn carry_out(
    world: &mut Machines,
    files: &Files,
    broker: i32,
    operation: Operation,
) -> Result<(), String> {
    let host = nodes::brokers(world)
        .find(|(id, _)| *id == broker)
        .map(|(_, host)| host);
    let Some(host) = host else {
        return Err(format!("there is no broker {broker}"));
    };
    let is_running = host.node().is_some();
    let needs_process = matches!(
        operation,
        Operation::Kill | Operation::Stop | Operation::Pause | Operation::Resume
    );
    if needs_process && !is_running {
        return Err("No such process".to_owned());
    }

    match operation {
        Operation::Kill => {
            // The events that were queued for a paused process are lost with it.
            world.resume_host(broker);
            world.crash_host(broker);
        }
        // A paused process would get the signal when it resumes, but signals are not queued here.
        Operation::Stop if world.is_paused(broker) => {
            return Err(format!(
                "broker {broker} is paused: resume it first, with docker unpause kafka-{broker}"
            ));
        }
        Operation::Stop => world.stop_host(broker),
        Operation::Start => {
            let config = nodes::read_again(world, &host.config, files)?;
            nodes::start_by(world, config)?;
        }
        Operation::Pause => world.freeze_host(broker),
        Operation::Resume => world.resume_host(broker),
        Operation::CutOff => world.cut_off(broker),
        Operation::Reconnect => world.reconnect(broker),
    }
    Ok(())
}

/// Returns a broker's process id, which changes with each start.
pub(crate) fn process_id(broker: i32, incarnation: u64) -> u32 {
    let life = u32::try_from(incarnation.saturating_sub(1) % 100).unwrap_or(0);
    broker.unsigned_abs() * 100 + 1 + life
}

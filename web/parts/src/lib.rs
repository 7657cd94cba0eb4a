//! Connect and SQL as programs of the playground, which the page loads when it first needs them.
//!
//! The machines are those of the binary: Connect's `Worker` with its plugins, and SQL's planner,
//! engines and command topic. This crate is their shell in a simulated world, as the modules
//! `native` and the SQL server are on a real machine.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod cards;
mod connect;
mod curl;
mod daemons;
pub mod fuzz;
mod replayed;
mod sql;

use std::sync::{Mutex, MutexGuard, PoisonError};

use ottla_base::time::{Instant, Now};
use ottla_playground::View;
use ottla_playground::parts::{Boards, Command, Host, Parts, Process, Sight};
use ottla_tools::Exit;

use self::curl::Curl;
use self::daemons::Daemons;

/// The flag of Kafka's scripts that gives the terminal back.
const DAEMON: &str = "-daemon";

/// Creates the playground's Connect and SQL services, with nothing running yet.
pub fn new() -> Box<dyn Parts> {
    Box::new(Machine::default())
}

/// The simulated computer that runs the Connect workers, SQL and their daemons.
#[derive(Clone, Debug, Default)]
struct Machine {
    connect: connect::Workers,
    sql: sql::Queries,
    daemons: Daemons,
}

impl Parts for Machine {
    fn fork(&self) -> Box<dyn Parts> {
        Box::new(self.clone())
    }

    fn start(&mut self, host: &mut Host<'_>, command: &Command) -> Result<Box<dyn Process>, Exit> {
        let server = match command.name.as_str() {
            "curl" => return Ok(Box::new(Curl::new(command)?)),
            "ksql" | "sql" => return sql::start_prompt(host, &mut self.daemons, command),
            "ksql-server-start" => sql::start_server(host, command)?,
            _ => self.connect.start(host, command)?,
        };
        if !command.arguments.iter().any(|argument| argument == DAEMON) {
            return Ok(server);
        }
        Err(success_exit(self.daemons.spawn(host, server)))
    }

    fn exchange(&mut self, host: &mut Host<'_>) {
        self.connect.exchange(host);
        self.sql.serve_waiting_prompts(host);
        self.daemons.collect_output(host);
    }

    fn draw(&self, sight: Sight<'_>, cluster: &View, boards: &mut Boards) {
        self.connect.draw(sight, cluster, &mut boards.connect);
        self.sql.draw(sight, cluster, &mut boards.sql);
    }

    fn holds(&self, sight: Sight<'_>, cluster: &View, goal: &[&str]) -> bool {
        self.connect.is_goal_met(sight, goal) || self.sql.is_goal_met(sight, cluster, goal)
    }
}

/// Builds the exit of a command that succeeds with `text` on standard output.
fn success_exit(text: impl Into<String>) -> Exit {
    Exit {
        stdout: text.into() + "\n",
        stderr: String::new(),
        code: 0,
    }
}

/// Builds the exit of a command that fails with `reason` on standard error.
fn failure_exit(code: i32, reason: impl Into<String>) -> Exit {
    Exit {
        stdout: String::new(),
        stderr: reason.into() + "\n",
        code,
    }
}

/// Returns the earliest of the deadlines, but no sooner than 100 µs after `now`. This way simulated
/// time advances even if some work is always due.
fn earliest(now: Now, deadlines: impl IntoIterator<Item = Option<Instant>>) -> Option<Instant> {
    const MOMENT_US: u64 = 100;
    let first = deadlines.into_iter().flatten().min()?;
    Some(first.max(Instant(now.monotonic.0 + MOMENT_US)))
}

/// Locks the mutex, even if it is poisoned.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

//! [`Instance`]: a Streams application as the program of a terminal.

pub(crate) mod examples;
pub(crate) mod listing;
#[cfg(test)]
mod tests;
pub(crate) mod view;

use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_client::{LinkEffect, LinkEvent};
use ottla_protocol::Uuid;
use ottla_streams::runtime::StreamThread;
use ottla_streams::state::InMemory;
use ottla_streams::{State, StreamsConfig, Topology};
use ottla_tools::{ToolCx, ToolEvent};

use self::listing::Listing;

/// The most stream threads. Every checkpoint of the timeline holds a copy of each.
const THREADS_MAX: u64 = 8;
const KILLED: i32 = 137;

/// The topology and configuration with which to start a Streams application.
#[derive(Debug)]
pub(crate) struct Launch {
    /// Its name for `jps`.
    pub class: String,
    pub topology: Topology,
    pub config: StreamsConfig,
    /// The application crashes after its first output, before the commit.
    pub(crate) crashes: bool,
    pub listing: Option<Listing>,
}

/// One running instance of a Kafka Streams application in the playground, with its stream threads.
#[derive(Debug)]
pub struct Instance {
    pub class: String,
    /// The command that starts another instance.
    pub command: String,
    /// Counted from one within its application.
    pub number: u8,
    pub threads: Vec<StreamThread>,
    crashes: bool,
    /// The code of an example that shows it.
    listing: Option<Listing>,
    pub exit_code: Option<i32>,
}

impl Instance {
    /// Creates a Streams application instance with in-memory state stores. Fails if it asks for
    /// more than `THREADS_MAX` stream threads.
    pub(crate) fn start(
        launch: Launch,
        command: String,
        process_id: Uuid,
        rng: &mut Rng,
    ) -> Result<Self, String> {
        let Launch {
            class,
            topology,
            config,
            crashes,
            listing,
        } = launch;
        let threads = StreamThread::of_instance(
            topology,
            &config,
            process_id,
            Arc::new(InMemory::default()),
            rng,
        )
        .map_err(|error| error.to_string())?;
        if threads.len() as u64 > THREADS_MAX {
            return Err(format!(
                "num.stream.threads: at most {THREADS_MAX} in a tab"
            ));
        }

        Ok(Self {
            class,
            command,
            number: 1,
            threads,
            crashes,
            listing,
            exit_code: None,
        })
    }

    pub(crate) fn application_id(&self) -> &str {
        self.threads[0].application_id()
    }

    /// Passes a network event or an interrupt to the Streams instance's threads, and ticks them
    /// all. Sets the exit code once they have all ended, or on a simulated crash.
    pub(crate) fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        match event {
            _ if self.exit_code.is_some() => return,
            ToolEvent::Link(mut event) => {
                let (LinkEvent::Opened(link)
                | LinkEvent::Received(link, _)
                | LinkEvent::Closed(link, _)) = &mut event;
                let thread = (link.0 % THREADS_MAX) as usize;
                link.0 /= THREADS_MAX;
                self.threads[thread].receive(event);
            }
            ToolEvent::Interrupt => self.close(),
            ToolEvent::Line(_) | ToolEvent::EndOfInput | ToolEvent::Tick => {}
        }

        for thread in &mut self.threads {
            thread.tick(cx.now, cx.compressors);
            for event in thread.take_events() {
                cx.output
                    .stdout
                    .push_str(&format!("{}: {event}\n", thread.application_id()));
            }
        }

        let failure = self
            .threads
            .iter()
            .find_map(|thread| thread.outcome()?.err());
        if self.crashes && self.threads.iter().any(StreamThread::awaits_commit) {
            // The request for the commit never leaves.
            self.take_effects();
            cx.output.stderr.push_str("Killed\n");
            self.exit_code = Some(KILLED);
        } else if self.threads.iter().all(|thread| thread.outcome().is_some()) {
            self.exit_code = Some(failure.is_some().into());
            cx.output
                .stderr
                .extend(failure.map(|error| format!("ERROR {error}\n")));
        } else if failure.is_some() {
            self.close();
        }
    }

    /// Starts closing the simulated Streams instance's threads. A thread that is already closing is
    /// skipped: each close requests an immediate tick, so repeating it would stop virtual time from
    /// advancing.
    fn close(&mut self) {
        let open = self
            .threads
            .iter_mut()
            .filter(|thread| thread.state() != State::Closing);
        open.for_each(StreamThread::close);
    }

    /// Returns the earliest time at which one of the instance's stream threads needs a tick.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.threads.iter().filter_map(StreamThread::deadline).min()
    }

    /// Takes the pending network effects of all stream threads. Connection ids are rewritten so
    /// that the id modulo `THREADS_MAX` is the thread's index.
    pub(crate) fn take_effects(&mut self) -> Vec<LinkEffect> {
        let mut effects = Vec::new();
        for (number, thread) in (0..).zip(&mut self.threads) {
            for mut effect in thread.take_effects() {
                let (LinkEffect::Open { link, .. }
                | LinkEffect::Send { link, .. }
                | LinkEffect::Close { link }) = &mut effect;
                link.0 = link.0 * THREADS_MAX + number;
                effects.push(effect);
            }
        }
        effects
    }
}

impl Clone for Instance {
    fn clone(&self) -> Self {
        let threads = StreamThread::fork(&self.threads)
            .expect("it has only the DSL's processors, and no files");
        Self {
            threads,
            class: self.class.clone(),
            command: self.command.clone(),
            listing: self.listing.clone(),
            ..*self
        }
    }
}

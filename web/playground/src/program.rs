//! A tool as a program of the world.

use ottla_base::small_map::SmallMap;
use ottla_base::time::{Instant, Now};
use ottla_client::{LinkEffect, LinkEvent, LinkId, Target};
use ottla_protocol::Str;
use ottla_record::Compressors;
use ottla_sim::{Program, ProgramEvent};
use ottla_tools::{Output, Tool, ToolCx, ToolEvent};

use crate::job::Job;

/// Keys of `sim producer`. Letters cannot be taken for offsets, and these fill three partitions.
const KEYS: [char; 7] = ['D', 'H', 'A', 'G', 'F', 'B', 'M'];
/// Lines of `sim producer --words`.
pub(crate) const ORDERS: &[&str] = &[
    "coffee milk",
    "tea cake",
    "coffee bread",
    "milk",
    "latte cake",
    "tea milk",
    "cake",
];
/// The lines of `sim producer --words=ko`.
pub(crate) const KOREAN_ORDERS: &[&str] = &[
    "커피 우유",
    "차 케이크",
    "커피 빵",
    "우유",
    "라떼 케이크",
    "차 우유",
    "케이크",
];
/// A broker that has just started refuses for a moment, which is not worth a warning.
const UNREACHABLE_MS: i64 = 500;
const POLL_EXPIRED: &str = "WARN consumer poll timeout has expired. This means the time between subsequent \
    calls to poll() was longer than the configured max.poll.interval.ms\n";
const COMMIT_FAILED: &str = "ERROR org.apache.kafka.clients.consumer.CommitFailedException: Offset commit \
    cannot be completed since the consumer is not part of an active group\n";

/// A client program that runs in the simulation, such as a Kafka tool, with the output that has yet
/// to be printed.
#[derive(Clone, Debug)]
pub struct ToolProgram {
    pub job: Job,
    pub output: Output,
    /// It runs on Docker's host, where the names of containers do not resolve.
    pub is_on_host: bool,
    /// The application around the tool, for `sim producer` and `sim consumer`.
    pub script: Option<Script>,
    /// When the script takes its next step.
    due: Option<Instant>,
    /// It warns of an address that it cannot connect to, as Java's clients do.
    pub is_kafka_tool: bool,
    connecting: SmallMap<LinkId, Target>,
    /// Addresses that refuse, and when their warning is due. A client retries many times a second,
    /// and warns once.
    unreachable: SmallMap<Target, Option<Instant>>,
    /// Set for a `sim consumer`.
    pub pace: Option<Pace>,
}

/// A simulated consumer's processing time per record, and its `max.poll.interval.ms`.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    pub work_ms: i64,
    pub poll_interval_ms: i64,
}

/// Returns whether `host` is a broker's container name, such as `kafka-1`, which resolves only
/// inside Docker's network.
pub(crate) fn is_container(host: &str) -> bool {
    host.starts_with("kafka-")
}

/// The scripted behaviour of a demo client in the playground. `sim producer` writes records at a
/// steady rate. `sim consumer` spends longer than `max.poll.interval.ms` on a record, and so drops
/// out of its group.
#[derive(Clone, Copy, Debug)]
pub enum Script {
    /// Writes `rate` records a second: these lines in turn, or else records with keys.
    Writes {
        rate: u32,
        written: usize,
        lines: Option<&'static [&'static str]>,
    },
    /// Works on a record for longer than `max.poll.interval.ms`, and so has to leave its group.
    Overruns { poll_interval_ms: i64, work_ms: i64 },
    /// Has left its group, and still works on the record.
    Left,
    /// Could not commit the record.
    Failed,
}

impl ToolProgram {
    /// Wraps a command-line tool's `job` as a process of the simulation. With `is_on_host` it acts
    /// as if run outside Docker, so it cannot resolve container names.
    pub(crate) fn new(job: Job, is_on_host: bool) -> Self {
        Self {
            job,
            output: Output::default(),
            is_on_host,
            script: None,
            due: None,
            pace: None,
            is_kafka_tool: false,
            connecting: SmallMap::new(),
            unreachable: SmallMap::new(),
        }
    }

    /// Prints one warning when connections to a node have kept failing for `UNREACHABLE_MS`.
    fn watch_connection(&mut self, now: Instant, event: &LinkEvent) {
        let (LinkEvent::Opened(link) | LinkEvent::Closed(link, _)) = event else {
            return;
        };
        let Some(target) = self.connecting.remove(link) else {
            return;
        };
        if matches!(event, LinkEvent::Opened(_)) {
            self.unreachable.remove(&target);
            return;
        }

        let due = self
            .unreachable
            .or_insert_with(target.clone(), || Some(now.plus_ms(UNREACHABLE_MS)));
        if due.take_if(|due| *due <= now).is_some() {
            self.output.stderr.push_str(&format!(
                "WARN Connection to node ({}:{}) could not be established. Node may not be available.\n",
                target.host, target.port
            ));
        }
    }

    /// Returns the program's consumer group, if it is a console consumer or a Python program with a
    /// Kafka client.
    pub(crate) fn group(&self) -> Option<Str> {
        if let Some(process) = self.job.python() {
            return Some(process.client.as_ref()?.group.as_str().into());
        }
        let Job::Tool(Tool::ConsoleConsumer(consumer)) = &self.job else {
            return None;
        };
        Some(consumer.group())
    }

    /// Tells whether this program is a console consumer that has printed at least one record.
    pub(crate) fn has_polled(&self) -> bool {
        matches!(&self.job, Job::Tool(Tool::ConsoleConsumer(consumer)) if !consumer.first_read().is_empty())
    }

    /// Returns the program's exit code, or `None` while it runs.
    pub(crate) fn exit_code(&self) -> Option<i32> {
        match self.script {
            Some(Script::Left) => None,
            Some(Script::Failed) => Some(1),
            _ => self.job.exit_code(),
        }
    }

    /// Runs the next step of a scripted producer or slow consumer, if one is due.
    fn follow_script(&mut self, now: Now, compressors: &Compressors) {
        let is_due = self.due.take_if(|due| *due <= now.monotonic).is_some();
        let has_polled = self.has_polled();
        let cx = &mut ToolCx {
            now,
            compressors,
            output: &mut self.output,
        };

        let script = if self.due.is_none() {
            self.script
        } else {
            None
        };
        match script {
            Some(Script::Writes {
                rate,
                written,
                lines,
            }) => {
                let line = match lines {
                    Some(lines) => lines[written % lines.len()].to_owned(),
                    None => format!("{}:order-{written}", KEYS[written % KEYS.len()]),
                };
                self.job.handle(cx, ToolEvent::Line(line.into()));
                self.script = Some(Script::Writes {
                    rate,
                    written: written + 1,
                    lines,
                });
                self.due = Some(Instant(now.monotonic.0 + 1_000_000 / u64::from(rate)));
            }
            Some(Script::Overruns {
                poll_interval_ms,
                work_ms,
            }) if is_due => {
                self.job.handle(cx, ToolEvent::Interrupt);
                self.output.stderr = POLL_EXPIRED.to_owned();
                self.script = Some(Script::Left);
                self.due = Some(now.monotonic.plus_ms(work_ms - poll_interval_ms));
            }
            Some(Script::Overruns {
                poll_interval_ms, ..
            }) if has_polled => {
                self.due = Some(now.monotonic.plus_ms(poll_interval_ms));
            }
            Some(Script::Left) => {
                self.output.stderr.push_str(COMMIT_FAILED);
                self.script = Some(Script::Failed);
            }
            _ => {}
        }
    }
}

impl Program for ToolProgram {
    type Input = ToolEvent;

    fn handle(&mut self, now: Now, compressors: &Compressors, event: ProgramEvent<ToolEvent>) {
        let event = match event {
            ProgramEvent::Link(event) => {
                self.watch_connection(now.monotonic, &event);
                ToolEvent::Link(event)
            }
            ProgramEvent::Input(event) => event,
            ProgramEvent::Tick => ToolEvent::Tick,
        };
        if matches!(event, ToolEvent::Interrupt) {
            self.script = None;
            self.due = None;
        }

        self.job.handle(
            &mut ToolCx {
                now,
                compressors,
                output: &mut self.output,
            },
            event,
        );
        self.follow_script(now, compressors);
        self.output.decode_records();
    }

    fn deadline(&self) -> Option<Instant> {
        let has_left = matches!(self.script, Some(Script::Left)) && self.job.exit_code().is_some();
        if has_left {
            return self.due;
        }
        self.job.deadline().into_iter().chain(self.due).min()
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        let mut effects = self.job.take_effects();
        if self.is_on_host {
            for effect in &mut effects {
                if let LinkEffect::Open { target, .. } = effect
                    && is_container(&target.host)
                {
                    // The world finds machines by their ports, and none listens on port 0.
                    let host = &target.host;
                    let port = std::mem::take(&mut target.port);
                    let warning = format!(
                        "WARN Error connecting to node {host}:{port}: java.net.UnknownHostException: {host}\n"
                    );
                    self.output.stderr.push_str(&warning);
                }
            }
        }

        if self.is_kafka_tool {
            for effect in &effects {
                match effect {
                    LinkEffect::Open { link, target } if target.port != 0 => {
                        self.connecting.insert(*link, target.clone());
                    }
                    LinkEffect::Close { link } => {
                        self.connecting.remove(link);
                    }
                    _ => {}
                }
            }
        }
        effects
    }
}

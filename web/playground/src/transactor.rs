//! `sim transaction`: a producer whose transactions are typed. Kafka has no tool for that.

use std::collections::VecDeque;

use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_client::producer::{TransactionConfig, TransactionOutcome, TransactionStatus};
use ottla_client::{LinkEffect, Producer, ProducerConfig, ProducerRecord, Target};
use ottla_protocol::Str;
use ottla_tools::failure::{refusal, undelivered};
use ottla_tools::machine::Machine;
use ottla_tools::{ToolCx, ToolEvent};

/// The longest transaction timeout that a broker allows by default, since learners take their time.
const TIMEOUT_MS: i32 = 900_000;
/// Its name in a terminal.
pub(crate) const PROGRAM: &str = "transactional-producer";
const COMMITTED: &str = "committed\n";
const ABORTED: &str = "aborted\n";

/// The transactional console producer of `sim transaction`. The lines `commit` and `abort` end a
/// transaction; any other line is a record, and begins one if needed.
#[derive(Clone, Debug)]
pub(crate) struct Transactor {
    producer: Producer,
    topic: Str,
    /// The first letter of a line is its key.
    has_keys: bool,
    /// Lines wait here while a transaction ends.
    lines: VecDeque<String>,
    is_ending: bool,
    has_all_lines: bool,
    exit_code: Option<i32>,
}

impl Transactor {
    /// Creates the producer behind the playground's `sim transaction` command, which writes input
    /// lines to `topic` with the transactional id `id`. With `has_keys`, a line's first character
    /// is its key.
    pub(crate) fn new(topic: &str, id: &str, has_keys: bool, rng: Rng) -> Self {
        let mut config = ProducerConfig {
            linger_ms: 0,
            ..ProducerConfig::default()
        };
        config.session.bootstrap = (9092..=9094)
            .map(|port| Target {
                host: "localhost".into(),
                port,
            })
            .collect();

        let transactions = TransactionConfig {
            transactional_id: id.into(),
            timeout_ms: TIMEOUT_MS,
            uses_kip_890: true,
        };
        Self {
            producer: Producer::transactional(config, transactions, rng),
            topic: topic.into(),
            has_keys,
            lines: VecDeque::new(),
            is_ending: false,
            has_all_lines: false,
            exit_code: None,
        }
    }

    /// Advances the interactive transactional producer by one input line: a record, `commit` or
    /// `abort`. Also prints the outcome of a finished transaction. Returns `None` if there is no
    /// line, or the producer is busy or has failed.
    fn step(&mut self, cx: &mut ToolCx<'_>) -> Option<()> {
        self.producer.tick(cx.now, cx.compressors);
        match self.producer.transaction_status()? {
            TransactionStatus::Busy => return None,
            TransactionStatus::Failed(error) => {
                cx.output
                    .stderr
                    .push_str(&format!("ERROR {}\n", refusal(error, None)));
                self.exit_code = Some(1);
                return None;
            }
            TransactionStatus::Ready(outcome) if std::mem::take(&mut self.is_ending) => {
                let is_committed = outcome == Some(TransactionOutcome::Committed);
                cx.output
                    .stdout
                    .push_str(if is_committed { COMMITTED } else { ABORTED });
            }
            TransactionStatus::Ready(_) | TransactionStatus::Open => {}
        }

        let line = self.lines.pop_front()?;
        self.producer.begin_transaction();
        match line.trim().to_ascii_lowercase().as_str() {
            "commit" => self.is_ending = self.producer.commit_transaction(),
            // Records that were typed reach the log first, where they are to be seen as aborted.
            "abort" if !self.producer.is_idle() => {
                self.lines.push_front(line);
                return None;
            }
            "abort" => self.is_ending = self.producer.abort_transaction(),
            _ => {
                let key = match line.chars().next() {
                    Some(initial) if self.has_keys => Some(initial.to_string().into()),
                    _ => None,
                };
                let topic = self.topic.clone();
                let value = Some(line.into());
                self.producer.send(
                    cx.now,
                    ProducerRecord {
                        topic,
                        key,
                        value,
                        ..ProducerRecord::default()
                    },
                );
            }
        }
        Some(())
    }
}

/// Parses the output of the playground's `sim transaction` command, yielding `commit` or `abort`
/// for each completed transaction.
pub(crate) fn ends(stdout: &str) -> impl Iterator<Item = &'static str> {
    stdout.split_inclusive('\n').filter_map(|line| match line {
        COMMITTED => Some("commit"),
        ABORTED => Some("abort"),
        _ => None,
    })
}

impl Machine for Transactor {
    fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        match event {
            ToolEvent::Link(event) => self.producer.handle(cx.now, cx.compressors, event),
            ToolEvent::Line(line) => self
                .lines
                .push_back(String::from_utf8_lossy(&line).into_owned()),
            // As in a crash, the transaction stays open.
            ToolEvent::Interrupt => self.exit_code = Some(130),
            ToolEvent::EndOfInput => self.has_all_lines = true,
            ToolEvent::Tick => {}
        }

        while self.exit_code.is_none() && self.step(cx).is_some() {}
        for error in self
            .producer
            .take_deliveries()
            .into_iter()
            .filter_map(|delivery| delivery.outcome.err())
        {
            cx.output
                .stderr
                .push_str(&format!("ERROR {}\n", undelivered(&error)));
        }

        if self.has_all_lines && self.lines.is_empty() && !self.is_ending && self.producer.is_idle()
        {
            self.exit_code.get_or_insert(0);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.producer.deadline()
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.producer.session().take_effects()
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }

    fn reads_input(&self) -> bool {
        true
    }

    fn ends_by_interrupt(&self) -> bool {
        true
    }
}

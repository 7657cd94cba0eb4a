//! Applications around the console tools: `sim producer`, `sim consumer`, and the stand-ins for the
//! Python scripts of lecture notes.

use ottla_tools::{Tool, ToolEvent};

use super::Terminal;
use crate::Machines;
use crate::files::Files;
use crate::job::Job;
use crate::program::{KOREAN_ORDERS, ORDERS, Pace, Script};
use crate::transactor::{self, Transactor};

/// The default of `sim consumer --work-ms`.
const WORK_MS: u32 = 1_000;
/// Kafka's default of `max.poll.interval.ms`.
const POLL_INTERVAL_MS: u32 = 300_000;
/// The consumer commits automatically, and has a short session timeout.
const CONSUMER: &str = "--bootstrap-server localhost:9092 --from-beginning \
    --command-property enable.auto.commit=false --command-property session.timeout.ms=6000";
/// The producer sends at once, and retries as an application's producer does.
const PRODUCER: &str = "--bootstrap-server localhost:9092,localhost:9093,localhost:9094 \
    --command-property linger.ms=0 --command-property retries=2147483647";
const WITH_KEYS: &str = "--reader-property parse.key=true --reader-property key.separator=:";
/// Records without keys stay with a partition until a batch is full.
const WITHOUT_KEYS: &str = "--command-property batch.size=1";
const RATE_MAX: u32 = 100;
const NOTES: &str = "--bootstrap-server localhost:9092 --topic exam-topic";

impl Terminal {
    /// Runs the playground's `sim producer` command, which starts a console producer that generates
    /// its own records at a steady rate.
    pub(super) fn producer(&mut self, world: &mut Machines, files: &Files, options: &[String]) {
        let mut arguments = split(PRODUCER);
        let mut rate = Some(2);
        let orders = |word: &String| match word.as_str() {
            "--words" => Some(ORDERS),
            "--words=ko" => Some(KOREAN_ORDERS),
            _ => None,
        };
        let lines = options.iter().find_map(orders);
        arguments.extend(split(if lines.is_some() {
            WITHOUT_KEYS
        } else {
            WITH_KEYS
        }));

        let mut words = options.iter().filter(|word| orders(word).is_none());
        while let Some(word) = words.next() {
            match word.as_str() {
                "--rate" => rate = words.next().and_then(|rate| rate.parse().ok()),
                _ => arguments.push(word.clone()),
            }
        }

        let Some(rate) = rate.filter(|rate| (1..=RATE_MAX).contains(rate)) else {
            return self.fail(
                2,
                &format!("--rate: expected a number from 1 to {RATE_MAX}"),
            );
        };
        self.start_tool(world, files, "kafka-console-producer", &arguments);

        if let Some(program) = self.process().and_then(|id| world.program_mut(id)) {
            program.script = Some(Script::Writes {
                rate,
                written: 0,
                lines,
            });
        }
    }

    /// Runs `sim consumer`: a console consumer that simulates a processing time for each record.
    pub(super) fn consumer(&mut self, world: &mut Machines, files: &Files, options: &[String]) {
        let mut arguments = split(CONSUMER);
        let mut work_ms = Some(WORK_MS);
        let mut commits_first = false;
        let mut words = options.iter();
        while let Some(word) = words.next() {
            match word.as_str() {
                "--work-ms" => work_ms = words.next().and_then(|ms| ms.parse::<u32>().ok()),
                "--commit" => match words.next().map(String::as_str) {
                    Some(when @ ("before" | "after")) => commits_first = when == "before",
                    _ => return self.fail(2, "--commit: before or after"),
                },
                _ => arguments.push(word.clone()),
            }
        }

        let Some(work_ms) = work_ms.map(i64::from) else {
            return self.fail(2, "--work-ms: expected a number of milliseconds");
        };
        let named = options
            .iter()
            .rev()
            .find_map(|word| word.strip_prefix("max.poll.interval.ms=")?.parse().ok());
        let poll_interval_ms = i64::from(named.unwrap_or(POLL_INTERVAL_MS));
        let overruns = work_ms > poll_interval_ms;
        if overruns && commits_first {
            return self.fail(
                2,
                "--work-ms above max.poll.interval.ms needs --commit after",
            );
        }

        self.start_tool(world, files, "kafka-console-consumer", &arguments);
        if let Some(program) = self.process().and_then(|id| world.program_mut(id))
            && let Job::Tool(Tool::ConsoleConsumer(consumer)) = &mut program.job
        {
            consumer.takes_time(work_ms, commits_first);
            program.pace = Some(Pace {
                work_ms,
                poll_interval_ms,
            });
            program.script = overruns.then_some(Script::Overruns {
                poll_interval_ms,
                work_ms,
            });
        }
    }

    /// Runs `sim transaction`, a transactional producer that sends each line that the user types as
    /// a record.
    pub(super) fn transaction(&mut self, world: &mut Machines, options: &[String]) {
        let (keys, others): (Vec<_>, Vec<_>) = options
            .iter()
            .map(String::as_str)
            .partition(|word| *word == "--keys");
        let (topic, id) = match others[..] {
            ["--topic", topic] => (topic, format!("{topic}-tx")),
            ["--topic", topic, "--id", id] | ["--id", id, "--topic", topic] => {
                (topic, id.to_owned())
            }
            _ => {
                return self.fail(
                    2,
                    "usage: sim transaction --topic T [--id TRANSACTIONAL_ID] [--keys]",
                );
            }
        };

        self.explain(
            "한 줄이 레코드 하나입니다. commit 또는 abort를 입력하면 트랜잭션이 끝납니다.",
            "Each line is a record. Type commit or abort to end the transaction.",
        );
        let producer = Box::new(Transactor::new(
            topic,
            &id,
            !keys.is_empty(),
            world.rng().fork(),
        ));
        self.spawn(
            world,
            transactor::PROGRAM,
            Job::Tool(Tool::Machine(producer)),
            options,
        );
    }

    /// Runs the console producer or consumer in place of `python producer.py` or `python
    /// consumer.py`. This lets sessions that were recorded by earlier releases still be replayed.
    pub(super) fn python_stand_in(
        &mut self,
        world: &mut Machines,
        files: &Files,
        arguments: &[String],
    ) {
        let (tool, options, line) = match arguments.first().and_then(|path| path.rsplit('/').next())
        {
            Some("consumer.py") => (
                "kafka-console-consumer",
                format!("{NOTES} --from-beginning"),
                None,
            ),
            Some("producer.py") => (
                "kafka-console-producer",
                NOTES.to_owned(),
                Some("안녕하세요, kafka!"),
            ),
            _ => {
                self.exit_code = Some(127);
                return self.print(super::LineKind::Err, "python: command not found");
            }
        };

        self.explain(
            &format!("예전 링크에서는 파일 대신 이 명령을 실행합니다:\n{tool}.sh {options}"),
            &format!("This older link runs a command in place of the file:\n{tool}.sh {options}"),
        );
        self.start_tool(world, files, tool, &split(&options));
        if let Some((id, line)) = self.process().zip(line) {
            self.print_typed(super::LineKind::Input, ">", line);
            world.tell(id, ToolEvent::Line(line.to_owned().into()));
            world.tell(id, ToolEvent::EndOfInput);
        }
    }
}

/// Splits a text into words at whitespace.
fn split(words: &str) -> Vec<String> {
    words.split_whitespace().map(str::to_owned).collect()
}

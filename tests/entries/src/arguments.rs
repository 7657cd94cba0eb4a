//! Any words as the command line of any tool: it starts, or says why not.

use std::collections::BTreeMap;

use ottla_base::rng::Rng;
use ottla_base::time::Now;
use ottla_client::balancer::Report;
use ottla_record::Compressors;
use ottla_tools::{
    BALANCER_COMMANDS, Check, DumpLog, Environment, Output, TOOLS, ToolCx, ToolEvent, start,
};

use super::Choices;

/// Options of all tools, so that the fuzzer need not guess their letters.
const WORDS: &[&str] = &[
    "--bootstrap-server",
    "localhost:9092",
    "--topic",
    "t",
    "--create",
    "--list",
    "--describe",
    "--alter",
    "--delete",
    "--partitions",
    "3",
    "--replication-factor",
    "--replica-assignment",
    "0:1,1:0",
    "--config",
    "retention.ms=1",
    "--group",
    "g",
    "--all-groups",
    "--all-topics",
    "--reset-offsets",
    "--to-datetime",
    "2024-02-30T00:00:00.000",
    "--by-duration",
    "P1DT2H",
    "--shift-by",
    "-1",
    "--to-offset",
    "--to-current",
    "--to-earliest",
    "--from-file",
    "f",
    "--export",
    "--dry-run",
    "--execute",
    "--command-config",
    "--property",
    "parse.key=true",
    "key.separator=:",
    "--from-beginning",
    "--max-messages",
    "--formatter",
    "--offset",
    "--partition",
    "--entity-type",
    "topics",
    "--entity-name",
    "--entity-default",
    "--add-config",
    "a=[1,2],b=3",
    "--delete-config",
    "--describe",
    "--time",
    "-2",
    "--topic-partitions",
    "t:0-3",
    "--offset-json-file",
    "--broker-list",
    "1,2",
    "--release-version",
    "--feature",
    "metadata.version=1",
    "--timeout",
    "--state",
    "--members",
    "--offsets",
    "--verbose",
    "--help",
    "--version",
    "--if-exists",
    "describe",
    "--status",
    "--producer-property",
    "acks=all",
    "--reader-config",
    "--isolation-level",
    "--interval",
    "--metrics",
    "--match",
    "upgrade",
    "cluster-id",
    "--node-id",
    "--include",
    ".*(",
    "--exclude-internal-topics",
    "--broker",
    "1",
];

pub(crate) fn run(input: &[u8]) {
    let mut choices = Choices(input);
    _ = Report::parse(&format!("balancer 1\n{}", String::from_utf8_lossy(input)));
    let tools = [&TOOLS[..], &BALANCER_COMMANDS].concat();
    let tool = choices.below(tools.len() + 2);
    let mut words = Vec::new();
    while !choices.is_over() && words.len() < 24 {
        words.push(word(&mut choices));
    }

    let Some(name) = tools.get(tool) else {
        _ = if tool == tools.len() {
            Check::start(&words).err()
        } else {
            DumpLog::start(&words).err()
        };
        return;
    };

    let files = BTreeMap::from([("f".to_owned(), words.join("\n"))]);
    let environment = Environment {
        files,
        ..Environment::default()
    };
    match start(name, &words, &environment, &mut Rng::from_seed(1)) {
        None => unreachable!("{name} is a tool"),
        Some(Err(exit)) => {
            assert!(
                !(exit.stdout.is_empty() && exit.stderr.is_empty()),
                "it says why: {name} {words:?}"
            );
        }
        Some(Ok(mut tool)) => {
            let mut output = Output::default();
            let compressors = Compressors::default();
            let mut cx = ToolCx {
                now: Now::default(),
                compressors: &compressors,
                output: &mut output,
            };
            tool.handle(&mut cx, ToolEvent::Tick);
            tool.handle(&mut cx, ToolEvent::Line(words.join(" ").into()));
            tool.handle(&mut cx, ToolEvent::EndOfInput);
        }
    }
}

fn word(choices: &mut Choices<'_>) -> String {
    match choices.byte() {
        0..=199 => WORDS[choices.below(WORDS.len())].to_owned(),
        200..=219 => format!(
            "{}={}",
            WORDS[choices.below(WORDS.len())],
            WORDS[choices.below(WORDS.len())]
        ),
        _ => {
            let count = choices.below(32);
            String::from_utf8_lossy(choices.bytes(count)).into_owned()
        }
    }
}

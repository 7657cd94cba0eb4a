//! The examples that show their code: `sim streams filter`, `table` and `processor`.
//!
//! After each line of code that is a node of the topology, a [`Tap`] notes the record in a store.
//! Stores are part of a checkpoint, so a trace is rewound with the cluster.

use ottla_streams::{
    Context, KStream, Processor, Record, Result, Serde as _, StoreBuilder, StreamsBuilder,
};

use super::Instance;
use crate::Machines;
use crate::headline::truncate_text;
use crate::view::TopicView;

/// The store of the taps, and the beginning of their nodes' names. The picture leaves both out.
pub(crate) const TAP: &str = "tap";
const TOTALS: &str = "totals";

type Stream = KStream<Option<String>, Option<String>>;

/// An example's code, as Java writes it.
#[derive(Clone, Debug)]
pub(crate) struct Listing {
    /// The word after `sim streams`.
    example: &'static str,
    pub title: &'static str,
    source: String,
    pub lines: Vec<Line>,
}

#[derive(Clone, Debug)]
pub(crate) struct Line {
    pub code: String,
    /// The kind of node that the line adds to the topology, or nothing.
    pub node: &'static str,
}

/// The way of an instance's last record through its code.
#[derive(Debug)]
pub(crate) struct Trace<'a> {
    instance: &'a Instance,
    pub application_id: &'a str,
    pub listing: &'a Listing,
    /// The record after each node that has passed it on.
    pub records: Vec<String>,
    /// The time at which it was processed.
    pub at_ms: i64,
}

/// Builds the example that keeps the records whose value is at least `min`.
pub(crate) fn filter(builder: &StreamsBuilder, from: &str, to: &str, min: i64) -> Listing {
    let orders = tap(&first_stream(builder, from), 0);
    let large = tap(
        &orders.filter(move |_, value| number(value.as_ref()) >= min),
        1,
    );
    let named = tap(
        &large.map_values(|_, value| Some(format!("{} cups", number(value.as_ref())))),
        2,
    );
    tap(&named, 3).to(to);

    let lines = [
        (
            format!("KStream<String, String> orders = builder.stream(\"{from}\");"),
            "source",
        ),
        (
            format!("orders.filter((item, n) -> toInt(n) >= {min})"),
            "filter",
        ),
        (
            "      .mapValues(n -> n + \" cups\")".to_owned(),
            "mapValues",
        ),
        (format!("      .to(\"{to}\");"), "sink"),
    ];
    Listing::new("filter", "KStream", from, lines.into())
}

/// Builds the example that keeps each key's latest value.
pub(crate) fn table(builder: &StreamsBuilder, from: &str) -> Listing {
    builder.add_store(StoreBuilder::key_value(TAP).without_logging());
    let latest = builder.materialized("latest").table::<String, String>(from);
    let changes = latest.named(&format!("{TAP}-changes")).to_stream();
    let keyed = changes
        .named(&format!("{TAP}-keyed"))
        .select_key(|key, _| Some(key.clone()));
    tap(&tap(&keyed, 0), 1);

    let lines = [
        (
            format!("KTable<String, String> latest = builder.table(\"{from}\","),
            "source",
        ),
        ("    Materialized.as(\"latest\"));".to_owned(), "table"),
    ];
    Listing::new("table", "KTable", from, lines.into())
}

/// Builds the example that adds up each key's values by the Processor API.
pub(crate) fn processor(builder: &StreamsBuilder, from: &str, to: &str) -> Listing {
    builder.add_store(StoreBuilder::key_value(TOTALS));
    let orders = tap(&first_stream(builder, from), 0);
    tap(
        &orders.named("sum").process_values(|| Sum, &[TOTALS, TAP]),
        4,
    )
    .to(to);

    let lines = [
        (
            format!(
                "topology.addSource(\"in\", \"{from}\").addProcessor(\"sum\", Sum::new, \"in\");"
            ),
            "source",
        ),
        (
            "public void process(Record<String, String> r) { // class Sum".to_owned(),
            "",
        ),
        (
            format!("    long before = orZero({TOTALS}.get(r.key()));"),
            "sum",
        ),
        (
            format!("    {TOTALS}.put(r.key(), before + toInt(r.value()));"),
            "sum",
        ),
        (
            format!("    context.forward(r.withValue(\"\" + {TOTALS}.get(r.key())));"),
            "sum",
        ),
        ("}".to_owned(), ""),
        (
            format!("topology.addStateStore({TOTALS}Builder, \"sum\");"),
            "",
        ),
        (
            format!("topology.addSink(\"out\", \"{to}\", \"sum\");"),
            "sink",
        ),
    ];
    Listing::new("processor", "Processor API", from, lines.into())
}

fn first_stream(builder: &StreamsBuilder, from: &str) -> Stream {
    builder.add_store(StoreBuilder::key_value(TAP).without_logging());
    builder.stream(from)
}

/// Reads a value as a number. Any other text counts as 0.
fn number(value: Option<&String>) -> i64 {
    value
        .and_then(|text| text.trim().parse::<i32>().ok())
        .unwrap_or(0)
        .into()
}

fn tap(stream: &Stream, step: i64) -> Stream {
    stream
        .named(&format!("{TAP}-{step}"))
        .process_values(move || Tap { step }, &[TAP])
}

type TextContext<'a> = Context<'a, Option<String>, Option<String>>;
type TextRecord = Record<Option<String>, Option<String>>;

/// Notes `text` for a step of the trace. The first step begins a new trace.
fn note(cx: &mut TextContext<'_>, step: i64, text: &str) -> Result {
    let now_ms = cx.wall_clock_time();
    let mut store = cx.key_value_store::<i64, String>(TAP)?;
    if step == 0 {
        for (earlier, _) in store.range(..)? {
            store.delete(&earlier)?;
        }
    }
    store.put(&step, &format!("{now_ms} {text}"))
}

fn shown(TextRecord { key, value, .. }: &TextRecord) -> String {
    let [key, value] = [key, value].map(|text| truncate_text(text.as_deref().unwrap_or("null")));
    format!("{key}: {value}")
}

/// Notes each record, and passes it on.
#[derive(Clone)]
struct Tap {
    step: i64,
}

impl Processor<Option<String>, Option<String>> for Tap {
    fn process(&mut self, cx: &mut TextContext<'_>, record: TextRecord) -> Result {
        note(cx, self.step, &shown(&record))?;
        cx.forward(record)
    }

    fn fork(&self) -> Option<Self> {
        Some(self.clone())
    }
}

/// Adds up each key's values in a store.
struct Sum;

impl Processor<Option<String>, Option<String>> for Sum {
    fn process(&mut self, cx: &mut TextContext<'_>, mut record: TextRecord) -> Result {
        let Some(key) = record.key.clone() else {
            return Ok(());
        };
        let mut totals = cx.key_value_store::<String, String>(TOTALS)?;
        let before: i64 = totals
            .get(&key)?
            .and_then(|total| total.parse().ok())
            .unwrap_or(0);
        let total = before
            .saturating_add(number(record.value.as_ref()))
            .to_string();
        totals.put(&key, &total)?;
        note(cx, 1, &format!("before = {before}"))?;
        note(cx, 2, &format!("{} ← {total}", truncate_text(&key)))?;

        record.value = Some(total);
        note(cx, 3, &shown(&record))?;
        cx.forward(record)
    }

    fn fork(&self) -> Option<Self> {
        Some(Self)
    }
}

impl Listing {
    fn new(
        example: &'static str,
        title: &'static str,
        source: &str,
        lines: Vec<(String, &'static str)>,
    ) -> Self {
        let lines = lines
            .into_iter()
            .map(|(code, node)| Line { code, node })
            .collect();
        Self {
            example,
            title,
            source: source.to_owned(),
            lines,
        }
    }
}

impl<'a> Trace<'a> {
    /// Returns the trace of each running instance that has a listing.
    pub(crate) fn all(world: &'a Machines) -> impl Iterator<Item = Self> {
        world
            .programs()
            .filter_map(|(_, program)| Self::of(program.job.instance()?))
    }

    fn of(instance: &'a Instance) -> Option<Self> {
        let listing = instance.listing.as_ref()?;
        let application_id = instance.application_id();
        let mut trace = Self {
            instance,
            application_id,
            listing,
            records: Vec::new(),
            at_ms: 0,
        };

        for thread in &instance.threads {
            for (task, _) in thread.tasks() {
                let rows = thread
                    .rows(task)
                    .filter(|(name, _)| *name == TAP)
                    .flat_map(|(_, rows)| rows.flatten());
                let notes: Vec<_> = rows
                    .filter_map(|row| String::deserialize(Some(&row.value)).ok())
                    .collect();
                let notes: Vec<_> = notes
                    .iter()
                    .filter_map(|note| note.split_once(' '))
                    .collect();
                let at_ms = notes
                    .first()
                    .and_then(|(time, _)| time.parse().ok())
                    .unwrap_or(0);
                if at_ms > trace.at_ms {
                    trace.at_ms = at_ms;
                    trace.records = notes.iter().map(|(_, text)| (*text).to_owned()).collect();
                }
            }
        }
        Some(trace)
    }

    pub(crate) fn is_of(&self, example: &str) -> bool {
        self.listing.example == example
    }

    /// Tells whether the record has passed all nodes. `None` before the first record.
    pub(crate) fn has_passed(&self) -> Option<bool> {
        let nodes = self
            .listing
            .lines
            .iter()
            .filter(|line| !line.node.is_empty())
            .count();
        (!self.records.is_empty()).then_some(self.records.len() == nodes)
    }

    /// Tells whether two of the newest records that the instance has processed have the same key.
    pub(crate) fn has_repeated_key(&self, topics: &[TopicView]) -> bool {
        let Some(topic) = topics
            .iter()
            .find(|topic| topic.name == self.listing.source)
        else {
            return false;
        };
        let mut keys = Vec::new();

        for thread in &self.instance.threads {
            for (task, _) in thread.tasks() {
                let position = thread
                    .positions(task)
                    .and_then(|all| Some(all.first()?.1))
                    .unwrap_or(0);
                let log = topic
                    .partitions
                    .iter()
                    .find(|partition| partition.index == task.partition)
                    .and_then(|partition| partition.led());
                let processed = log
                    .into_iter()
                    .flat_map(|log| &log.cells)
                    .filter(|cell| cell.offset < position);
                keys.extend(processed.filter_map(|cell| cell.key.as_ref()));
            }
        }

        keys.sort_unstable();
        keys.windows(2).any(|two| two[0] == two[1])
    }
}

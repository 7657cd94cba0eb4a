//! Pipelines as a worker drives them.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::host::*;
use crate::*;

const ID: InstanceId = InstanceId(1);
const STRINGS: &str = "org.apache.kafka.connect.storage.StringConverter";
const TOLERANT: [(&str, &str); 3] = [
    ("errors.tolerance", "all"),
    ("errors.deadletterqueue.topic.name", "dead"),
    ("errors.deadletterqueue.context.headers.enable", "true"),
];
const CAST: [(&str, &str); 3] = [
    ("transforms", "n"),
    ("transforms.n.type", "Cast$Value"),
    ("transforms.n.spec", "int32"),
];

/// A connector of either kind that does as it is told, and notes each call.
#[derive(Clone, Default)]
struct Scripted {
    is_sink: bool,
    polls: Arc<Mutex<VecDeque<Vec<SourceRecord>>>>,
    /// Its puts and its converter fail with these, one after another.
    errors: Arc<Mutex<VecDeque<Error>>>,
    calls: Arc<Mutex<Vec<String>>>,
    context: Arc<Mutex<Option<Context>>>,
}

impl Scripted {
    fn note(&self, call: String) -> Result<()> {
        locked(&self.calls).push(call);
        locked(&self.errors).pop_front().map_or(Ok(()), Err)
    }
}

impl Connector for Scripted {
    fn class(&self) -> &str {
        "Scripted"
    }

    fn kind(&self) -> ConnectorKind {
        if self.is_sink {
            ConnectorKind::Sink
        } else {
            ConnectorKind::Source
        }
    }

    fn definition(&self) -> ConfigDef {
        ConfigDef::new()
    }

    fn start_task(&self, _: &Config, context: &Context) -> Result<Task> {
        *locked(&self.context) = Some(context.clone());
        Ok(if self.is_sink {
            Task::sink(self.clone())
        } else {
            Task::source(self.clone())
        })
    }
}

impl SourceTask for Scripted {
    fn poll(&mut self) -> Result<Vec<SourceRecord>> {
        Ok(locked(&self.polls).pop_front().unwrap_or_default())
    }

    fn acknowledged(&mut self, written: &[Option<Written>]) -> Result<()> {
        self.note(format!(
            "{:?}",
            Vec::from_iter(written.iter().map(|place| place.map(|place| place.offset)))
        ))
    }
}

impl SinkTask for Scripted {
    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        self.note(format!(
            "{:?}",
            Vec::from_iter(records.iter().map(|record| record.original_offset))
        ))
    }
}

impl Converter for Scripted {
    fn encode(&mut self, _: &str, _: &SchemaAndValue) -> Result<Option<Bytes>> {
        self.note("encode".to_owned()).map(|()| None)
    }

    fn decode(&mut self, _: &str, _: Option<&Bytes>) -> Result<SchemaAndValue> {
        self.note("decode".to_owned())
            .map(|()| SchemaAndValue::NULL)
    }
}

struct Rig {
    host: InlineHost,
    script: Scripted,
    now_ms: i64,
}

impl Rig {
    fn start(is_sink: bool, settings: &[&[(&str, &str)]]) -> Self {
        let script = Scripted {
            is_sink,
            ..Scripted::default()
        };
        let mut catalogue = Catalogue::built_in();
        catalogue.add_connector(Arc::new(script.clone()));

        let converter = script.clone();
        let converter = ConverterPlugin::new("Scripted", ConfigDef::new(), move |_, _, _| {
            Ok(Box::new(converter.clone()))
        });
        catalogue
            .converters
            .add_all([converter], catalogue::Origin::BuiltIn);

        let worker = properties([("key.converter", STRINGS), ("value.converter", STRINGS)]);
        let host = InlineHost::new(
            Arc::new(catalogue),
            Arc::new(MemoryFiles::default()),
            worker,
        );
        let config = properties(
            [("name", "c"), ("connector.class", "Scripted")]
                .into_iter()
                .chain(settings.concat()),
        );
        let mut rig = Self {
            host,
            script,
            now_ms: 0,
        };

        let job = Job::Task {
            index: 0,
            config: Properties::new(),
        };
        let started = rig.send(Command::Start(Start {
            config,
            offsets: Vec::new(),
            job,
        }));
        assert!(
            matches!(started[..], [Event::Started { .. }]),
            "{started:?}"
        );

        if is_sink {
            assert_eq!(rig.send(Command::Open(vec![partition()])), [Event::Opened]);
        }
        rig
    }

    fn send(&mut self, command: Command) -> Vec<Event> {
        self.host.send(self.now_ms, ID, command);
        self.pass(0)
    }

    fn pass(&mut self, ms: i64) -> Vec<Event> {
        self.now_ms += ms;
        std::iter::from_fn(|| self.host.poll(self.now_ms))
            .map(|(_, event)| event)
            .filter(|event| !matches!(event, Event::Notices(_)))
            .collect()
    }

    fn poll(&mut self, records: Vec<SourceRecord>) -> Vec<Event> {
        locked(&self.script.polls).push_back(records);
        self.pass(100)
    }

    fn put(&mut self, first: i64, values: &[&str]) -> Vec<Event> {
        let record = |(value, offset): (&&str, i64)| ConsumedRecord {
            value: Some(Bytes::copy_from_slice(value.as_bytes())),
            ..ConsumedRecord::empty(partition(), offset)
        };
        self.send(Command::Put(
            values.iter().zip(first..).map(record).collect(),
        ))
    }

    fn fail_next(&self, error: Error) {
        locked(&self.script.errors).push_back(error);
    }

    fn calls(&self) -> String {
        std::mem::take(&mut *locked(&self.script.calls)).join(" ")
    }

    fn context(&self) -> Context {
        locked(&self.script.context).clone().unwrap()
    }
}

fn partition() -> TopicPartition {
    TopicPartition::new("in", 2)
}

fn flushed(offset: i64) -> Event {
    Event::Flushed([(partition(), offset)].into())
}

fn at(file: &str, line: usize) -> SourceOffset {
    SourceOffset::new(json!({ "file": file }), json!({ "line": line }))
}

fn lines(texts: &[&str]) -> Vec<SourceRecord> {
    let record = |text: &str| Record::new("out", SchemaAndValue::new(Schema::string(), text));
    texts
        .iter()
        .zip(1..)
        .map(|(text, line)| SourceRecord::new(record(text), at("a", line)))
        .collect()
}

fn header(record: &ProducedRecord, name: &str) -> String {
    let found = record
        .headers
        .iter()
        .find(|(key, _)| key.strip_prefix("__connect.errors.") == Some(name));
    String::from_utf8(found.unwrap().1.clone().unwrap().to_vec()).unwrap()
}

#[test]
fn a_source_is_not_polled_beyond_its_credit_or_while_it_is_paused() {
    let mut rig = Rig::start(false, &[]);
    let large = "x".repeat(SOURCE_CREDIT_BYTES / 2);
    locked(&rig.script.polls).extend(vec![lines(&[&large]); 5]);
    assert_eq!(rig.pass(100).len(), 2);
    assert_eq!(rig.host.deadline_ms(), None);
    assert_eq!(rig.send(Command::Acknowledged(vec![None])).len(), 1);
    rig.send(Command::Pause);
    assert_eq!(rig.send(Command::Acknowledged(vec![None])), []);
    assert_eq!(rig.send(Command::Resume).len(), 1);
    assert_eq!(rig.send(Command::Stop), [Event::Stopped]);
    assert_eq!(rig.send(Command::Stop), []);
}

#[test]
fn a_batch_has_the_last_offset_of_each_partition_and_ends_at_a_boundary() {
    let mut rig = Rig::start(false, &[&[("transaction.boundary", "connector")]]);
    let mut records = lines(&["1", "2", "3", "4"]);
    records[1].source_offset = Some(at("b", 9));
    records[2].boundary = Some(Boundary::Abort);
    rig.context().save_offset(at("c", 0));

    let [Event::Batch(first), Event::Batch(second)] = &rig.poll(records)[..] else {
        panic!()
    };
    assert_eq!(
        (first.records.len(), first.boundary),
        (3, Some(Boundary::Abort))
    );
    assert_eq!(first.offsets, [at("b", 9), at("a", 3)]);
    assert_eq!(
        (&second.offsets[..], second.boundary),
        (&[at("a", 4), at("c", 0)][..], None)
    );
}

#[test]
fn a_sources_bad_record_ends_it_behind_the_good_ones() {
    let mut rig = Rig::start(false, &[&CAST]);
    let [Event::Batch(batch), Event::Failed(error)] = &rig.poll(lines(&["1", "둘", "3"]))[..]
    else {
        panic!()
    };
    assert_eq!(
        (batch.records.len(), &batch.offsets[..]),
        (1, &[at("a", 1)][..])
    );
    assert!(error.is_permanent());
    assert_eq!(
        error.to_string(),
        "TRANSFORMATION failed at topic out, partition {\"file\":\"a\"}, offset {\"line\":2}, in \
         org.apache.kafka.connect.transforms.Cast$Value: Value (\"둘\") was out of range for requested data type \
         INT32. With errors.tolerance=all such records are skipped. The key to change is transforms.n.spec."
    );
}

#[test]
fn records_whose_offset_comes_only_after_a_bad_one_are_not_sent() {
    let mut records = lines(&["1", "둘"]);
    records[0].source_offset = None;
    assert!(matches!(
        Rig::start(false, &[&CAST]).poll(records)[..],
        [Event::Failed(_)]
    ));
}

#[test]
fn a_sources_dead_letter_stands_in_its_batch_and_is_not_acknowledged_as_written() {
    let mut rig = Rig::start(false, &[&CAST, &TOLERANT]);
    let [Event::Skipped { log: None }, Event::Batch(batch)] =
        &rig.poll(lines(&["1", "둘", "3"]))[..]
    else {
        panic!()
    };
    let letter = &batch.records[1];
    assert_eq!(
        (
            &*letter.topic,
            letter.value.as_deref(),
            letter.headers.len()
        ),
        ("dead", Some("둘".as_bytes()), 10)
    );

    assert_eq!(header(letter, "offset"), r#"{"line":2}"#);
    rig.send(Command::Acknowledged(Vec::from_iter([7, 0, 8].map(
        |offset| {
            Some(Written {
                partition: 0,
                offset,
            })
        },
    ))));
    assert_eq!(rig.calls(), "[Some(7), None, Some(8)]");
}

#[test]
fn a_converter_is_tried_again_until_the_timeout_and_its_outage_is_never_tolerated() {
    let mut rig = Rig::start(
        false,
        &[
            &[
                ("value.converter", "Scripted"),
                ("errors.retry.timeout", "1000"),
            ],
            &TOLERANT,
        ],
    );
    rig.fail_next(Error::retriable("away"));
    assert!(matches!(
        rig.poll(lines(&["1", "2"]))[..],
        [Event::Retrying(_)]
    ));

    assert_eq!(rig.pass(299), []);
    assert!(matches!(&rig.pass(1)[..], [Event::Batch(batch)] if batch.records.len() == 2));

    (0..4).for_each(|_| rig.fail_next(Error::retriable("away")));
    rig.poll(lines(&["3"]));
    let events = [300, 600, 100].map(|ms| rig.pass(ms)).concat();
    assert!(
        matches!(&events[..], [_, _, Event::Failed(error)] if !error.is_permanent()),
        "{events:?}"
    );
}

#[test]
fn a_sinks_bad_record_is_named_and_those_before_it_are_committed() {
    let mut rig = Rig::start(true, &[&[("value.converter", "JsonConverter")]]);
    let events = rig.put(40, &[r#"{"schema":null,"payload":1}"#, r#"{"a":1}"#, "{}"]);
    let [committed, Event::Failed(error)] = &events[..] else {
        panic!("{events:?}")
    };
    assert_eq!((committed, &*rig.calls()), (&flushed(41), "[40]"));
    assert!(
        error
            .message
            .starts_with("VALUE_CONVERTER failed at topic in, partition 2, offset 41"),
        "{error}"
    );

    assert!(
        error
            .message
            .contains("The bytes look like JSON without a schema."),
        "{error}"
    );
    assert_eq!(error.key.as_deref(), Some("value.converter.schemas.enable"));
}

#[test]
fn a_sinks_skipped_records_count_as_done_after_their_dead_letters() {
    let mut rig = Rig::start(true, &[&CAST, &TOLERANT]);
    let events = rig.put(0, &["1", "x"]);
    let [
        Event::DeadLetters(letters),
        Event::Skipped { .. },
        Event::Taken,
    ] = &events[..]
    else {
        panic!()
    };

    let places = ["topic", "partition", "offset", "stage", "connector.name"]
        .map(|name| header(&letters[0], name));
    assert_eq!(places, ["in", "2", "1", "TRANSFORMATION", "c"]);
    assert_eq!(rig.send(Command::Flush), [flushed(2)]);
}

#[test]
fn a_put_that_is_tried_again_holds_its_credit_and_its_offsets() {
    let mut rig = Rig::start(true, &[]);
    rig.put(0, &["a"]);
    rig.fail_next(Error::retriable("busy"));
    assert!(matches!(rig.put(1, &["b", "c"])[..], [Event::Retrying(_)]));
    assert_eq!(rig.put(3, &["d"]), []);
    assert_eq!(rig.send(Command::Flush), [flushed(1)]);
    assert_eq!(rig.pass(300), [Event::Taken, Event::Taken]);
    assert_eq!(rig.calls(), "[0] [1, 2] [1, 2] [3]");
    assert_eq!(rig.send(Command::Flush), [flushed(4)]);
}

#[test]
fn a_closed_partitions_records_are_never_put() {
    let mut rig = Rig::start(true, &[]);
    rig.put(0, &["a"]);
    rig.fail_next(Error::retriable("busy"));
    rig.put(1, &["b"]);
    let closed = rig.send(Command::Close {
        partitions: vec![partition()],
        lost: false,
    });
    assert_eq!(closed, [flushed(1), Event::Closed(vec![partition()])]);
    assert_eq!(rig.pass(300), [Event::Taken]);
    assert_eq!(rig.calls(), "[0] [1] []");
    assert_eq!(
        rig.send(Command::Flush),
        [Event::Flushed(SinkOffsets::new())]
    );
}

#[test]
fn records_that_were_fetched_before_a_seek_are_discarded() {
    let mut rig = Rig::start(true, &[]);
    rig.context().seek(&partition(), 3);
    assert_eq!(
        rig.put(10, &["a"]),
        [Event::Seek(partition(), 3), Event::Taken]
    );
    assert_eq!(rig.put(11, &["b"]), [Event::Taken]);
    assert_eq!(rig.send(Command::Flush), [flushed(3)]);

    rig.send(Command::Sought(partition()));
    rig.context().request_commit();
    assert_eq!(rig.put(3, &["c"]), [flushed(4), Event::Taken]);
    assert_eq!(rig.calls(), "[10] [] [3]");
}

//! The same changes give the same events in Debezium and in Ottla.

use std::collections::BTreeMap;

use ottla_base::change_events::CHANGE_HEADER;
use ottla_connect_api::Record;
use ottla_connect_api::host::{TABLE_HEADER, TRUNCATE_HEADER};
use ottla_connect_api::testing::SourceHarness;
use ottla_formats::SchemaAndValue;
use ottla_formats::json::{Json, Mapping};
use ottla_tests::part::{Part, eventually};
use ottla_tests::peer::{Kind, Peer};
use ottla_tests::recorded;
use tempfile::TempDir;

use crate::databases::servers::Database;
use crate::databases::worker::{self, Runtime};
use crate::databases::{Settings, json};

const BEFORE: &str = include_str!("before.sql");
const CHANGES: &str = include_str!("changes.sql");
/// Fields and headers that differ from run to run.
const VARYING: [&str; 8] = [
    "ts_ms",
    "ts_us",
    "ts_ns",
    "lsn",
    "txId",
    "sequence",
    "db",
    "__debezium.context.runId",
];

/// The events of each topic: key, value and headers.
type Events = BTreeMap<String, Vec<Json>>;

/// A connector that can be killed.
trait Capture {
    /// All since the first start.
    fn events(&mut self) -> Events;
    fn kill(&mut self);
    fn restart(&mut self);
}

struct Ottla {
    source: SourceHarness<'static>,
    events: Events,
}

impl Capture for Ottla {
    fn events(&mut self) -> Events {
        let with_schema = |data: &SchemaAndValue| {
            let schema = Mapping::default()
                .schema_to_json(data.schema.as_ref()?)
                .expect("a schema");
            Some(Json::object([
                ("schema", schema),
                ("payload", Json::parse(json(data)).expect("JSON")),
            ]))
        };

        for Record {
            topic,
            key,
            value,
            headers,
            ..
        } in self.source.poll().expect("a poll")
        {
            let text = |data: &SchemaAndValue| {
                data.value
                    .as_str()
                    .map_or_else(|| json(data), str::to_owned)
            };
            // Debezium has neither these headers nor a key in a TRUNCATE.
            let is_truncate = headers.iter().any(|header| header.key == TRUNCATE_HEADER);
            let key = if is_truncate {
                SchemaAndValue::NULL
            } else {
                key
            };
            let headers = headers
                .iter()
                .filter(|header| {
                    ![CHANGE_HEADER, TABLE_HEADER, TRUNCATE_HEADER].contains(&&*header.key)
                })
                .map(|header| (header.key.clone(), text(&header.data)));
            self.events
                .entry(topic.to_string())
                .or_default()
                .push(event(with_schema(&key), with_schema(&value), headers));
        }
        self.events.clone()
    }

    fn kill(&mut self) {
        self.source.commit().expect("a commit");
    }

    fn restart(&mut self) {
        self.source.restart().expect("it starts again");
    }
}

struct Debezium {
    worker: Part,
    settings: Settings,
    broker: Peer,
    _offsets: TempDir,
}

impl Debezium {
    fn start(settings: Settings) -> Self {
        let broker = Peer::start(Kind::Ottla, &[]);
        let offsets = TempDir::new().expect("a folder");
        let worker = worker::standalone(Runtime::Java, &broker.bootstrap(), offsets.path());
        worker::create(&worker, "capture", settings.pairs());
        Self {
            worker,
            settings,
            broker,
            _offsets: offsets,
        }
    }
}

impl Capture for Debezium {
    fn events(&mut self) -> Events {
        let mut events = Events::new();
        for record in worker::records(&self.broker.bootstrap(), "shop") {
            let [key, value] =
                [record.key, record.value].map(|bytes| Some(Json::parse(bytes?).expect("JSON")));
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let headers = record
                .headers
                .iter()
                .map(|(key, value)| (text(key), text(value.as_deref().unwrap_or_default())));
            events
                .entry(record.topic.to_string())
                .or_default()
                .push(event(key, value, headers));
        }
        events
    }

    fn kill(&mut self) {
        let has_offset = || {
            self.worker
                .call("GET", "/connectors/capture/offsets", "")
                .text
                .contains("lsn")
        };
        eventually("an offset is saved", || has_offset().then_some(()));
        self.worker.kill();
    }

    fn restart(&mut self) {
        self.worker.restart();
        worker::create(&self.worker, "capture", self.settings.pairs());
    }
}

fn event(
    key: Option<Json>,
    value: Option<Json>,
    headers: impl Iterator<Item = (String, String)>,
) -> Json {
    let headers = Json::object(headers.map(|(key, value)| (key, Json::String(value))));
    let mut event = Json::object([
        ("key", key.unwrap_or_default()),
        ("value", value.unwrap_or_default()),
        ("headers", headers),
    ]);
    mask(&mut event);
    event
}

/// Keeps only the kind of a value that varies. A transaction's `id` is its number and an LSN.
fn mask(json: &mut Json) {
    let fields = match json {
        Json::Object(fields) => fields,
        Json::Array(elements) => return elements.iter_mut().for_each(mask),
        _ => return,
    };
    for (name, value) in fields {
        match value {
            Json::Number(_) if VARYING.contains(&name.as_str()) => {
                *value = Json::String("a number".to_owned());
            }
            Json::String(text) if VARYING.contains(&name.as_str()) || name == "id" => {
                *text = if text.starts_with("[null") {
                    "a first one"
                } else {
                    "a text"
                }
                .to_owned();
            }
            // Debezium counts logical messages under the address of an object.
            Json::String(text) if name == "data_collection" && text.contains('@') => text.clear(),
            _ => mask(value),
        }
    }
}

fn wait_for(capture: &mut dyn Capture, table: &str, count: usize) {
    eventually(&format!("{table} has {count} events"), || {
        capture
            .events()
            .iter()
            .any(|(topic, events)| topic.ends_with(table) && events.len() >= count)
            .then_some(())
    });
}

/// Plays with both, and gives Debezium's events and Ottla's as lines.
fn play(
    name: &str,
    before: &str,
    settings: &[(&str, &str)],
    script: fn(&Database, &mut dyn Capture),
) -> [Vec<String>; 2] {
    let run = |start: fn(Settings) -> Box<dyn Capture>| {
        let database = Database::postgres();
        database.sql(before);
        let mut capture = start(database.capture().with(settings));
        script(&database, &mut *capture);
        let lines = |(topic, events): (String, Vec<Json>)| {
            events
                .into_iter()
                .map(move |event| format!("{topic} {event}\n"))
        };
        capture
            .events()
            .into_iter()
            .flat_map(lines)
            .collect::<String>()
    };

    let asked: Vec<&str> = settings
        .iter()
        .flat_map(|(key, value)| [*key, *value])
        .chain([before, CHANGES])
        .collect();
    let expected = recorded::text_of("debezium-3.7.1", name, &asked, || {
        run(|settings| Box::new(Debezium::start(settings)))
    });
    let found = run(|settings| {
        // Debezium writes null for a value that its field cannot hold, and skips a TRUNCATE.
        let mut settings = settings.with(&[("event.converting.failure.handling.mode", "warn")]);
        if settings.pairs().all(|(key, _)| key != "skipped.operations") {
            settings = settings.with(&[("skipped.operations", "t")]);
        }
        Box::new(Ottla {
            source: settings.source().expect("it starts"),
            events: Events::new(),
        })
    });

    // Debezium leaves this default to the converter, which here keeps nulls.
    let expected = expected.replace(r#""snapshot":null"#, r#""snapshot":"false""#);
    let comparable = |line: &str| {
        let (topic, event) = line.split_once(' ').expect("a topic and an event");
        let mut event = Json::parse(event).expect("JSON");
        drop_generated(&mut event);
        format!("{topic} {event}")
    };
    [
        expected.lines().map(comparable).collect(),
        found.lines().map(str::to_owned).collect(),
    ]
}

/// Debezium's snapshot has a generated column, which its stream lacks.
fn drop_generated(json: &mut Json) {
    match json {
        Json::Object(fields) => {
            fields.shift_remove("doubled");
            fields.values_mut().for_each(drop_generated);
        }
        Json::Array(items) => {
            items.retain(|it| it["field"].as_str() != Some("doubled"));
            items.iter_mut().for_each(drop_generated);
        }
        _ => {}
    }
}

/// Shows where each pair of lines begins to differ.
#[track_caller]
fn assert_same([expected, found]: [Vec<String>; 2]) {
    let difference = |(expected, found): (&String, &String)| {
        let start = expected
            .chars()
            .zip(found.chars())
            .position(|(one, other)| one != other)?
            .saturating_sub(100);
        let [topic, expected, found] = [
            (expected, 0, 40),
            (expected, start, 300),
            (found, start, 300),
        ]
        .map(|(line, start, length)| line.chars().skip(start).take(length).collect::<String>());
        Some(format!(
            "{topic}\nDebezium: {expected}\nOttla:    {found}\n"
        ))
    };

    let differences: String = expected.iter().zip(&found).filter_map(difference).collect();
    assert!(
        differences.is_empty() && expected.len() == found.len(),
        "{} and {} events\n{differences}",
        expected.len(),
        found.len()
    );
}

fn all_changes(database: &Database, capture: &mut dyn Capture) {
    wait_for(capture, "watermarks", 1);
    for (block, count) in CHANGES.split("-- block").zip(2..) {
        database.sql(&format!("{block}; INSERT INTO watermarks DEFAULT VALUES"));
        wait_for(capture, "watermarks", count);
    }

    // Other topics may lag behind that of the watermarks.
    eventually("the last transaction has ended", || {
        let events = capture.events();
        let has_ended = events.get("shop.transaction").is_none_or(|events| {
            events.len() % 2 == 0
                && events
                    .last()
                    .is_some_and(|last| last.to_string().contains("watermarks"))
        });
        (has_ended && events.keys().any(|topic| topic.ends_with("later"))).then_some(())
    });
}

#[test]
#[ignore = "needs databases and Python"]
fn debezium_gives_the_same_events_by_default() {
    assert_same(play("defaults", BEFORE, &[], all_changes));
}

#[test]
#[ignore = "needs databases and Python"]
fn debezium_gives_the_same_events_with_strings_masks_and_transactions() {
    let settings = [
        ("decimal.handling.mode", "string"),
        ("time.precision.mode", "connect"),
        ("binary.handling.mode", "base64"),
        ("hstore.handling.mode", "map"),
        ("interval.handling.mode", "string"),
        ("include.unknown.datatypes", "true"),
        ("provide.transaction.metadata", "true"),
        ("skipped.operations", "none"),
        ("heartbeat.interval.ms", "3600000"),
        ("schema.name.adjustment.mode", "avro"),
        ("field.name.adjustment.mode", "avro_unicode"),
        ("column.mask.with.5.chars", ".*\\.email"),
        ("column.truncate.to.3.chars", ".*\\.name,.*\\.raw"),
        ("message.key.columns", "public.keyless:n"),
        ("table.exclude.list", "public.parted.*"),
    ];
    assert_same(play("strings", BEFORE, &settings, all_changes));
}

#[test]
#[ignore = "needs databases and Python"]
fn debezium_gives_the_same_events_with_doubles_and_filters() {
    let settings = [
        ("decimal.handling.mode", "double"),
        ("time.precision.mode", "isostring"),
        ("binary.handling.mode", "hex"),
        (
            "topic.naming.strategy",
            "io.debezium.schema.SchemaUnicodeTopicNamingStrategy",
        ),
        ("topic.delimiter", "-"),
        ("schema.name.adjustment.mode", "avro"),
        ("tombstones.on.delete", "false"),
        ("extended.headers.enabled", "false"),
        ("skip.messages.without.change", "true"),
        ("unavailable.value.placeholder", "unchanged"),
        ("message.prefix.exclude.list", "aud.*"),
        // Debezium writes an infinite timestamp as a year that means nothing.
        (
            "column.exclude.list",
            "public.keyless.n,public.kinds.moment3?",
        ),
        (
            "snapshot.include.collection.list",
            "public.(customers|kinds|defaults|watermarks)",
        ),
    ];
    assert_same(play("doubles", BEFORE, &settings, all_changes));
}

#[test]
#[ignore = "needs databases and Python"]
fn debezium_repeats_a_killed_snapshot_in_the_same_way() {
    let before = "
        CREATE TABLE early (id int PRIMARY KEY, name text); INSERT INTO early VALUES (1, 'a'), (2, 'b'), (3, 'c');
        CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (1);
        CREATE SEQUENCE gate;
        CREATE FUNCTION opened() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
            WHILE NOT (SELECT is_called FROM gate) LOOP PERFORM pg_sleep(0.05); END LOOP; RETURN true;
        END $$;";
    let settings = [
        ("max.batch.size", "1"),
        ("snapshot.select.statement.overrides", "public.late"),
        (
            "snapshot.select.statement.overrides.public.late",
            "SELECT * FROM late WHERE opened()",
        ),
    ];
    let [expected, mut found] = play("killed-snapshot", before, &settings, |database, capture| {
        wait_for(capture, "early", 2);
        capture.kill();
        database.sql(
            "DELETE FROM early WHERE id = 1; UPDATE early SET name = 'B' WHERE id = 2; \
             INSERT INTO early VALUES (4, 'd')",
        );
        database.sql("SELECT nextval('gate')");
        capture.restart();
        wait_for(capture, "late", 1);
        database.sql("INSERT INTO late VALUES (2)");
        wait_for(capture, "late", 2);
    });

    // Debezium never tells of the changes between its snapshots.
    let deletion: Vec<String> = found.drain(2..6).collect();
    assert!(
        deletion[0].contains(r#""op":"d""#)
            && deletion[1].contains(r#""payload":{"id":1}},"value":null"#),
        "{deletion:?}"
    );
    assert_same([expected, found]);
}

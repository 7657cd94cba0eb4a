use std::ops::Range;

use ottla_base::rng::Rng;
use ottla_formats::json::Json;
use ottla_protocol::messages::fetch_response::{AbortedTransaction, PartitionData};
use ottla_record::compression::{Compression, CompressionType};
use ottla_record::{BatchBuilder, BatchOptions, Compressors, EndTxnMarker, batches};

use super::content::{Content, DecodeOptions, Format, Formats, Side, from_hex, hex, hex_dump};
use super::draft::{Draft, Encoding, EnteredText, batches_of, producer_command};
use super::export::Export;
use super::fetched::{FetchedRecords, Step};
use super::filter::Filter;
use super::query::{Query, format_page_offsets};
use super::scan::{Limit, Order, Scan};
use super::*;
use crate::model::route::Route;

const READING: DecodeOptions = DecodeOptions {
    formats: Formats {
        key: Format::Auto,
        value: Format::Auto,
        has_group_records: false,
    },
    has_registry: true,
    decode: |framed| {
        String::from_utf8(framed.apart.unwrap_or(framed.rest).to_vec()).map_err(|_| "no".into())
    },
};

/// A compacted partition with transactions, and timestamps out of order.
#[derive(Default)]
struct Log {
    /// Each with the offset after it.
    batches: Vec<(i64, Bytes)>,
    /// The offsets of each aborted transaction with its marker, and its producer.
    aborted: Vec<(Range<i64>, i64)>,
    committed: Vec<Record>,
    end: i64,
}

impl Log {
    fn random(rng: &mut Rng) -> Self {
        let mut log = Self::default();
        for _ in 0..rng.below(30) {
            let first = log.end;
            let producer_id = rng.below(3) as i64;
            let is_transactional = rng.below(2) == 0;
            let is_commit = rng.below(3) > 0;
            for _ in 0..=rng.below(2) {
                let options = BatchOptions {
                    producer_id,
                    is_transactional,
                    ..Default::default()
                };
                let records = log.append(rng, options);
                if is_commit || !is_transactional {
                    log.committed.extend(records);
                }
            }

            if is_transactional {
                let mut marker = BatchBuilder::new(BatchOptions {
                    base_offset: log.end,
                    producer_id,
                    is_transactional,
                    is_control: true,
                    ..Default::default()
                });
                let end = EndTxnMarker {
                    is_commit,
                    coordinator_epoch: 0,
                };
                log.end = marker.append_control(0, end.control_type(), &end.value()) + 1;
                log.batches
                    .push((log.end, marker.build(&Compressors::default())));
                if !is_commit {
                    log.aborted.push((first..log.end, producer_id));
                }
            }
            log.end += [0, 0, 7, 100_000][rng.below(4) as usize];
        }
        log
    }

    fn append(&mut self, rng: &mut Rng, options: BatchOptions) -> Vec<Record> {
        let kind = [CompressionType::None, CompressionType::Lz4][rng.below(2) as usize];
        let compression = Compression {
            kind,
            ..options.compression
        };
        let mut batch = BatchBuilder::new(BatchOptions {
            base_offset: self.end,
            compression,
            ..options
        });
        let mut records = Vec::new();

        for _ in 0..=rng.below(9) {
            let offset = self.end + rng.below(3) as i64;
            let value = format!("v{}", rng.below(10));
            let timestamp = (self.batches.len() * 10) as i64 + rng.below(40) as i64;
            batch.append_at(
                offset,
                timestamp,
                None,
                Some(value.as_bytes()),
                std::iter::empty(),
            );
            records.push(Record {
                offset,
                timestamp,
                value: Some(value.into()),
                ..Record::default()
            });
            self.end = offset + 1;
        }

        self.batches
            .push((self.end, batch.build(&Compressors::default())));
        records
    }

    /// As a broker answers: whole batches from the one that holds the offset, the last cut off.
    fn fetch(&self, offset: i64, bytes_max: usize) -> PartitionData {
        let from: Vec<_> = self
            .batches
            .iter()
            .filter(|(end, _)| *end > offset)
            .map(|it| &it.1[..])
            .collect();
        let mut bytes = from.concat();
        bytes.truncate(bytes_max.max(from.first().map_or(0, |first| first.len())));

        let aborted = self
            .aborted
            .iter()
            .filter(|(offsets, _)| offsets.end > offset);
        let aborted = aborted.map(|(offsets, id)| AbortedTransaction {
            producer_id: *id,
            first_offset: offsets.start,
        });
        let records = Bytes::from(bytes).into();
        PartitionData {
            records,
            aborted_transactions: Some(aborted.collect()),
            ..Default::default()
        }
    }
}

fn read(scan: &mut Scan, logs: &[Log], filter: Option<&Filter>, rng: &mut Rng) {
    while let wanted @ [_, ..] = &scan.next_fetches()[..] {
        for wanted in wanted {
            let data =
                logs[wanted.partition as usize].fetch(wanted.offset, rng.below(900) as usize);
            let reader = scan.reader(wanted.partition).unwrap();
            if data.records.is_empty() {
                reader.on_empty_fetch();
            }

            FetchedRecords::new(&data, wanted.offset).all(|step| match step {
                Step::Passed(offset) => reader.advance_to(offset),
                Step::Record(record) => {
                    reader.advance_to(record.offset)
                        && reader.take(
                            &record,
                            filter.is_none_or(|it| it.matches(&record, &READING)),
                        )
                }
                Step::Unreadable { reason, .. } => panic!("{reason}"),
            });
        }
        scan.merge();
    }
}

#[test]
fn pages_of_a_compacted_transactional_topic_show_each_committed_record_once() {
    for seed in 0..200 {
        let rng = &mut Rng::from_seed(seed);
        let logs: Vec<_> = (0..=rng.below(4)).map(|_| Log::random(rng)).collect();
        let limit = Limit {
            rows: 1 + rng.below(30) as usize,
            bytes: [700, 1 << 20][rng.below(2) as usize],
        };
        let from = ["", "oldest"][rng.below(2) as usize];
        let mut route = Route::to("topic")
            .with("from", from)
            .with("q", ["", "v3"][rng.below(2) as usize]);
        let first = Query::from_route(&route).unwrap();
        let mut shown = Vec::new();

        loop {
            let query = Query::from_route(&route).unwrap();
            let ranges = (0..)
                .zip(&logs)
                .map(|(index, log)| (index, query.range(index, 0..log.end, -1)));
            let mut scan = Scan::new(ranges.collect(), query.order(), limit);
            read(&mut scan, &logs, query.filter.as_ref(), rng);
            assert!(scan.rows().len() <= limit.rows);
            shown.extend(scan.rows());
            let Some(next) = scan.next_page() else { break };
            route = route.with("at", format_page_offsets(&next));
        }

        if first.order() == Order::NewestFirst {
            shown.reverse();
        }
        for (partition, log) in (0..).zip(&logs) {
            let matches = |record: &&Record| {
                first
                    .filter
                    .as_ref()
                    .is_none_or(|it| it.matches(record, &READING))
            };
            let shown = shown
                .iter()
                .filter(|row| row.partition == partition)
                .map(|row| &row.record);
            assert!(
                shown.eq(log.committed.iter().filter(matches)),
                "seed {seed}, partition {partition}"
            );
        }
    }
}

fn stamped(offset: i64, timestamp: i64) -> Record {
    Record {
        offset,
        timestamp,
        ..Record::default()
    }
}

#[test]
fn a_match_is_shown_at_once_and_settles_when_no_partition_can_have_a_newer_one() {
    let mut scan = Scan::new(
        vec![(0, 0..1), (1, 0..9)],
        Order::NewestFirst,
        Limit {
            rows: 2,
            bytes: 1 << 20,
        },
    );
    let places = |scan: &Scan| {
        scan.rows()
            .iter()
            .map(|row| row.place())
            .collect::<Vec<_>>()
    };

    scan.reader(0).unwrap().take(&stamped(0, 50), true);
    scan.merge();
    assert_eq!((places(&scan), scan.progress()), (vec![(0, 0)], (1, 10)));
    let other = scan.reader(1).unwrap();
    other.take(&stamped(7, 40), true);
    other.take(&stamped(8, 60), true);
    scan.merge();
    assert_eq!(places(&scan), [(1, 8), (0, 0)]);
    assert_eq!(scan.next_page(), Some(vec![(1, 8)]));
}

#[test]
fn retention_during_a_scan_moves_its_start() {
    for order in [Order::NewestFirst, Order::OldestFirst] {
        let mut scan = Scan::new(
            vec![(0, 0..10)],
            order,
            Limit {
                rows: 100,
                bytes: 1 << 20,
            },
        );
        assert!(scan.reader(0).unwrap().skip_to_log_start(8));
        assert_eq!(scan.next_fetches()[0].offset, 8);
        assert!(!scan.reader(0).unwrap().skip_to_log_start(8));
        assert!(scan.reader(0).unwrap().skip_to_log_start(20));
        assert!(scan.next_fetches().is_empty() && scan.next_page().is_none());
    }
}

#[test]
fn a_seek_is_kept_within_the_log() {
    let range = |name, value, at_time| {
        Query::from_route(&Route::to("topic").with(name, value))
            .map(|it| it.range(0, 5..9, at_time))
    };
    assert_eq!(
        [
            range("offset", "7", -1),
            range("offset", "0", -1),
            range("offset", "1,000", -1)
        ],
        [7..9, 5..9, 9..9].map(Ok)
    );

    assert_eq!(
        [
            range("time", "1", 6),
            range("time", "1", -1),
            range("from", "live", -1)
        ],
        [6..9, 9..9, 9..i64::MAX].map(Ok)
    );
    assert!(range("offset", "-1", -1).is_err() && range("at", "0:x", -1).is_err());
}

#[test]
fn a_damaged_batch_is_named_and_passed() {
    let mut log = Log::default();
    let rng = &mut Rng::from_seed(1);
    log.append(rng, BatchOptions::default());
    let sound = log.append(rng, BatchOptions::default());
    let mut damaged = log.batches[0].1.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    log.batches[0].1 = damaged.into();

    let steps: Vec<_> = FetchedRecords::new(&log.fetch(0, usize::MAX), 0).collect();
    assert!(matches!(&steps[0], Step::Unreadable { offset: 0, reason } if reason.contains("crc")));
    assert_eq!(
        steps[1..3],
        [
            Step::Passed(log.batches[0].0),
            Step::Record(sound[0].clone())
        ]
    );
}

fn record(key: Option<&[u8]>, value: Option<&[u8]>) -> Record {
    Record {
        key: key.map(Bytes::copy_from_slice),
        value: value.map(Bytes::copy_from_slice),
        ..Record::default()
    }
}

fn header(key: &'static str, value: Option<&'static [u8]>) -> Header {
    Header {
        key: key.into(),
        value: value.map(Bytes::from_static),
    }
}

#[test]
fn bytes_are_read_as_what_they_are() {
    let shown = |format, value: Option<&[u8]>| {
        let reading = DecodeOptions {
            formats: Formats {
                key: format,
                value: format,
                ..READING.formats
            },
            ..READING
        };
        match reading.content(&record(None, value), Side::Value) {
            Content::Null => "null".to_owned(),
            Content::Text(text) => format!("'{text}'"),
            Content::Decoded(id, json) => format!("{id}: {json}"),
            Content::Bytes(bytes, reason) => hex(bytes) + reason.map_or("", |_| "!"),
        }
    };

    assert_eq!(
        [None, Some(&b""[..]), Some(b"null")].map(|it| shown(Format::Auto, it)),
        ["null", "''", "'null'"]
    );
    assert_eq!(shown(Format::Auto, Some(b"\xff\x00")), "ff 00");
    assert_eq!(shown(Format::Text, Some(b"\xff")), "ff!");
    assert_eq!(shown(Format::Auto, Some(b"\0\0\0\0\x07{}")), "7: {}");
    assert_eq!(
        shown(Format::Auto, Some(&5_i64.to_be_bytes())),
        "00 00 00 00 00 00 00 05"
    );
    assert_eq!(
        shown(Format::Integer, Some(&i64::MAX.to_be_bytes())),
        "'9223372036854775807'"
    );

    assert_eq!(
        shown(Format::Integer, Some(&(-2_i32).to_be_bytes())),
        "'-2'"
    );
    let named = Record {
        headers: vec![header("__value_schema_id", Some(b"\0\0\0\0\x09"))],
        ..record(None, Some(b"1"))
    };
    assert_eq!(READING.content(&named, Side::Value).text(), Some("1"));
    assert_eq!(hex_dump(b"ab\0", 2).0, "0000  61 62  ab\n0002  00     .\n");
    assert_eq!(
        [from_hex("00 Ff1a"), from_hex("0"), from_hex("가")],
        [Some(vec![0, 255, 26]), None, None]
    );
}

#[test]
fn filters_look_where_they_are_told_to_and_compare_exactly() {
    let value = r#"{"id":9223372036854775807,"items":[{"name":"커피","price":4.50}],"long":"12","gone":null}"#;
    let record = Record {
        headers: vec![header("trace", Some(b"abc"))],
        ..record(Some(b"k1"), Some(value.as_bytes()))
    };
    for (kind, yes, no) in [
        ("", "커피", "k2"),
        ("", "trace=abc", "ABC"),
        ("key", "k1", "k"),
        ("value", "items", "k1"),
        ("header", "abc", "items"),
        ("regex", r"^k\d$", r"^\d"),
        (
            "field",
            "id = 9223372036854775807",
            "id = 9223372036854775806",
        ),
        ("field", "value.items[0].price>=4.5", "items[0].price > 4.5"),
        ("field", "items.0.name == 커피", "items[1].name != x"),
        ("field", "long > 9", "long = true"),
        ("field", "gone = null", "id = null"),
        ("field", r#"key != "k2""#, "key.id = 1"),
    ] {
        let matches = |text| {
            Filter::parse(kind, text)
                .unwrap()
                .unwrap()
                .matches(&record, &READING)
        };
        assert!(matches(yes) && !matches(no), "{yes}, {no}");
    }

    for (kind, text) in [
        ("regex", "("),
        ("regex", "(a{999}){999}"),
        ("field", "price"),
        ("field", "a => 1"),
        ("field", "a ="),
    ] {
        assert!(Filter::parse(kind, text).is_err(), "{text}");
    }
}

#[test]
fn mutated_filters_addresses_and_batches_never_panic() {
    let rng = &mut Rng::from_seed(7);
    let log = Log::random(rng);
    let mut mutated = |sample: &[u8]| {
        let mut bytes = sample.to_vec();
        for _ in 0..=rng.below(3) {
            let to = rng.below(bytes.len() as u64);
            let from = rng.below(bytes.len() as u64);
            bytes[to as usize] =
                [rng.below(256) as u8, sample[from as usize]][rng.below(2) as usize];
        }
        bytes
    };

    let fetched = log.fetch(0, 400).records;
    for _ in 0..3_000 {
        crate::fuzz::search(&mutated(
            b"in=field&q=value.a[0]>=1e9&offset=12&at=0-1.1-9\n{\"a\":[1e400,\"x\"]}",
        ));
        crate::fuzz::fetch(&mutated(fetched.bytes().unwrap()));
    }
}

#[test]
fn exports_keep_null_empty_bytes_and_digits_apart() {
    let headers = vec![header("h", None), header("h", Some(b"\xfe"))];
    let rows = [
        Record {
            offset: i64::MAX,
            headers,
            ..record(None, Some(b""))
        },
        Record {
            timestamp: 1_500,
            ..record(Some(b"=1+1"), Some(b"\xff\0"))
        },
        record(
            Some(b"<img onerror>"),
            Some(b"\0\0\0\0\x01{\"n\":9223372036854775807}"),
        ),
    ];

    let file = |is_csv| {
        let mut export = Export::new(is_csv);
        for record in &rows {
            export.add("t", &Row::detached(2, record), &READING);
        }
        export.finish().2
    };
    let lines = file(false);
    let lines: Vec<_> = lines
        .lines()
        .inspect(|line| assert!(Json::parse(line).is_ok()))
        .collect();
    assert_eq!(
        lines[0],
        r#"{"topic":"t","partition":2,"offset":9223372036854775807,"timestamp":0,"key":null,"value":"","headers":[{"key":"h","value":null},{"key":"h","value_base64":"/g=="}]}"#
    );

    assert!(lines[1].contains(r#""key":"=1+1","value_base64":"/wA=""#));
    assert!(lines[2].contains(r#""value_decoded":{"n":9223372036854775807}"#));
    let csv = file(true);
    let csv: Vec<_> = csv.lines().collect();
    assert!(
        csv[1].starts_with(r#""t",2,9223372036854775807,"1970-01-01T00:00:00.000Z",,"","[{"#),
        "{}",
        csv[1]
    );
    assert_eq!(
        csv[2],
        r#""t",2,0,"1970-01-01T00:00:01.500Z","'=1+1","ff 00","[]","text","hex""#
    );
}

#[test]
fn resent_records_keep_their_bytes_and_their_order() {
    let large = vec![0xff; 200 << 10];
    let odd = Record {
        headers: vec![header("h", None), header("h", Some(b""))],
        ..record(Some(b""), None)
    };
    let records = [
        record(None, Some(&large)),
        odd,
        record(Some(b"\xfe"), Some(&large)),
    ];
    let sent = batches_of(
        &records.each_ref().map(|record| Row::detached(4, record)),
        77,
    );
    assert_eq!(
        sent.iter()
            .map(|(partition, count, _)| (*partition, *count))
            .collect::<Vec<_>>(),
        [(4, 2), (4, 1)]
    );

    let read = sent.iter().flat_map(|(.., bytes)| batches(bytes));
    let read = read.flat_map(|batch| batch.unwrap().records(&Compressors::default()).unwrap());
    assert!(
        read.map(|record| Record {
            offset: 0,
            ..record.unwrap()
        })
        .eq(records.map(|it| Record {
            timestamp: 77,
            ..it
        }))
    );
}

#[test]
fn the_console_producer_is_given_a_record_only_if_its_lines_can_hold_it() {
    let typed = |encoding, text: &str| EnteredText {
        encoding,
        text: text.to_owned(),
    };
    let headers = vec![("h".to_owned(), typed(Encoding::Text, "a b"))];
    let mut draft = Draft {
        key: typed(Encoding::Hex, "6b"),
        value: typed(Encoding::Null, "left over"),
        headers,
    };
    let (command, is_whole) =
        producer_command("t", &[&draft.record(&|_, _| unreachable!()).unwrap()]);
    let command = command.to_string();
    assert!(
        is_whole
            && command
                .starts_with(r"printf '%s\t%s\t%s\n' 'h:a b' k NULL | kafka-console-producer.sh")
    );

    assert!(
        command.ends_with("parse.key=true --reader-property null.marker=NULL"),
        "{command}"
    );
    for text in ["two\nlines", "NULL"] {
        draft.value = typed(Encoding::Text, text);
        assert!(!producer_command("t", &[&draft.record(&|_, _| unreachable!()).unwrap()]).1);
    }

    assert!(
        typed(Encoding::Hex, "xy")
            .bytes(Side::Key, &|_, _| unreachable!())
            .is_err()
    );
}

#[test]
fn a_windowed_key_is_its_text_and_a_plausible_time() {
    let key = |text: &str, ms: i64| [text.as_bytes(), &ms.to_be_bytes()].concat();
    let start_ms = 1_798_761_600_000;
    assert_eq!(
        super::content::windowed_key(&key("커피", start_ms)),
        Some(("커피", start_ms))
    );

    for other in [
        key("", start_ms),
        key("tea", 7),
        key("\0\u{1}", start_ms),
        b"short".to_vec(),
    ] {
        assert_eq!(super::content::windowed_key(&other), None);
    }
}

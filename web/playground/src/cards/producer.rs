//! A record's way through a producer: serializer, partitioner, accumulator and sender.

use ottla_client::Producer;
use ottla_client::partitioner::{murmur2, partition_for_key};
use ottla_client::producer::HeldBatch;
use ottla_record::{Compressors, batches};

use super::{entry, remark};
use crate::headline::{count_with_noun, truncate_text};
use crate::observations::{Observations, newest_producer};
use crate::parts::{Card, Phrase};
use crate::view::{self, TopicView};
use crate::{Machines, View};

const BYTES_SHOWN: usize = 6;
const SENT_SHOWN: usize = 4;
const PARTITIONS_SHOWN: usize = 4;
/// The steps of a meter, which `parts.css` has a class for.
const METER_STEPS: i64 = 20;

/// The newest record, in a batch of the producer or else in the log.
struct LastRecord {
    partition: i32,
    timestamp: i64,
    key: Option<String>,
    value: String,
}

pub(super) fn draw(
    world: &Machines,
    view: &View,
    topic: &str,
    observations: &Observations,
) -> Vec<Card> {
    let Some(topic) = view.topics.iter().find(|candidate| candidate.name == topic) else {
        return Vec::new();
    };
    let client = newest_producer(world);
    let mut held = client.map(Producer::held_batches).unwrap_or_default();
    held.retain(|batch| **batch.topic == *topic.name);

    let last = last_record(topic, &held);

    let stage = |korean: &str, english: &str, cards: Vec<Card>| {
        Card::new("box", Phrase::new(korean, english), "").with(cards)
    };
    let stages = [
        stage("1 시리얼라이저", "1 Serializer", serializer(last.as_ref())),
        stage(
            "2 파티셔너",
            "2 Partitioner",
            partitioner(last.as_ref(), topic.partitions.len()),
        ),
        stage(
            "3 어큐뮬레이터",
            "3 Accumulator",
            accumulator(world, client, topic, &held),
        ),
        stage("4 센더", "4 Sender", sender(observations)),
    ];
    vec![Card::group("boxes stages", stages)]
}

fn last_record(topic: &TopicView, held: &[HeldBatch<'_>]) -> Option<LastRecord> {
    let in_log = topic.partitions.iter().filter_map(|partition| {
        let cell = partition.led()?.cells.last()?.clone();
        Some(LastRecord {
            partition: partition.index,
            timestamp: cell.timestamp,
            key: cell.key,
            value: cell.value,
        })
    });
    let compressors = Compressors::default();
    let in_batch = held.iter().filter_map(|batch| {
        let bytes = batch.builder.build(&compressors);
        let record = batches(&bytes)
            .next()?
            .ok()?
            .records(&compressors)
            .ok()?
            .flatten()
            .last()?;
        Some(LastRecord {
            partition: batch.partition,
            timestamp: record.timestamp,
            key: record.key.as_deref().map(view::text),
            value: record.value.as_deref().map(view::text).unwrap_or_default(),
        })
    });
    in_log.chain(in_batch).max_by_key(|record| record.timestamp)
}

fn serializer(last: Option<&LastRecord>) -> Vec<Card> {
    let mut cards = vec![remark(
        "글자를 바이트(16진수)로 바꿉니다.",
        "Turns text into bytes, here in hex.",
    )];
    let Some(last) = last else { return cards };
    for text in last.key.iter().chain([&last.value]) {
        let mut hex: Vec<_> = text
            .bytes()
            .take(BYTES_SHOWN)
            .map(|byte| format!("{byte:02x}"))
            .collect();
        if text.len() > BYTES_SHOWN {
            hex.push("…".to_owned());
        }

        cards.push(entry(
            "",
            format!("\"{}\"", truncate_text(text)),
            format!("→ {}", hex.join(" ")),
        ));
    }
    cards
}

fn partitioner(last: Option<&LastRecord>, partitions: usize) -> Vec<Card> {
    let mut cards = vec![remark(
        "키로 파티션을 고릅니다.",
        "Chooses a partition by the key.",
    )];
    let Some(LastRecord { partition, key, .. }) = last else {
        return cards;
    };

    let count = i32::try_from(partitions).unwrap_or(1);
    match key {
        Some(key) if partition_for_key(key.as_bytes(), count) == *partition => {
            let hash = murmur2(key.as_bytes()) & i32::MAX;
            cards.push(entry(
                "",
                format!("hash(\"{}\")", truncate_text(key)),
                format!("= {hash}"),
            ));
            cards.push(entry(
                "fresh",
                format!("% {count}"),
                format!("→ P{partition}"),
            ));
        }
        Some(key) => cards.push(entry(
            "fresh",
            truncate_text(key),
            format!("→ P{partition}"),
        )),
        None => cards.push(entry(
            "fresh",
            Phrase::new("키 없음", "no key"),
            format!("→ P{partition}"),
        )),
    }
    cards
}

fn accumulator(
    world: &Machines,
    client: Option<&Producer>,
    topic: &TopicView,
    held: &[HeldBatch<'_>],
) -> Vec<Card> {
    let Some(config) = client.map(Producer::config) else {
        return vec![remark(
            "파티션마다 레코드를 배치로 모읍니다.",
            "Gathers each partition's records in a batch.",
        )];
    };
    let mut cards = Vec::new();

    for partition in topic.partitions.iter().take(PARTITIONS_SHOWN) {
        let name = format!("P{}", partition.index);
        let Some(batch) = held
            .iter()
            .rfind(|batch| batch.partition == partition.index)
        else {
            cards.push(Card::new("job", name, Phrase::new("비어 있음", "empty")));
            continue;
        };

        let records = batch.builder.records_count();
        let note = if batch.is_in_flight {
            Phrase::new("전송 중", "in flight")
        } else {
            Phrase::new(
                format!("레코드 {records}개"),
                count_with_noun(&records, "record"),
            )
        };

        // Tenths of a second are enough to watch, and the page draws each change.
        let waited_ms =
            (world.now().monotonic.ms_since(batch.created) / 100 * 100).min(config.linger_ms);
        let bytes = batch.builder.estimated_size_in_bytes();
        let meters = [
            meter("batch.size", bytes as i64, config.batch_size as i64),
            meter("linger.ms", waited_ms, config.linger_ms),
        ];
        cards.push(Card::new("job work", name, note).with(meters));
    }
    cards
}

/// Draws how far a batch is on its way to the limit that a setting gives it.
fn meter(setting: &str, value: i64, limit: i64) -> Card {
    let steps = (value.saturating_mul(METER_STEPS) / limit.max(1)).min(METER_STEPS);
    Card::new("meter", setting, format!("{value}/{limit}"))
        .with([Card::group("steps-of", (0..steps).map(|_| Card::default()))])
}

fn sender(observations: &Observations) -> Vec<Card> {
    let mut cards = vec![remark(
        "준비된 배치를 브로커로 보냅니다.",
        "Sends ready batches to the broker.",
    )];
    for (age, batch) in observations
        .batches
        .iter()
        .rev()
        .take(SENT_SHOWN)
        .enumerate()
    {
        let (korean, english) = if batch.is_full {
            (" · 가득 참", " · full")
        } else {
            ("", "")
        };
        let note = Phrase::new(
            format!("{}개 · {} B{korean}", batch.records, batch.bytes),
            format!(
                "{} · {} B{english}",
                count_with_noun(&batch.records, "record"),
                batch.bytes
            ),
        );
        cards.push(entry(
            if age == 0 { "fresh" } else { "" },
            format!("P{}", batch.partition),
            note,
        ));
    }
    cards
}

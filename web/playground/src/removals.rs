//! [`Removal`]: the removal of records from a log, found in its leader's traces.

use ottla_base::ids::TopicPartition;
use ottla_node::trace::TraceEvent;
use ottla_protocol::ApiKey;

use crate::headline::{Headline, count_with_noun, truncate_text};
use crate::{Machines, view};

/// The reason why records were removed from a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removal {
    Compaction,
    Retention,
    DeleteRecords,
}

impl Removal {
    /// Recognises a trace event in which the broker `host`, as a partition's leader, removed
    /// records, as by compaction or retention. Returns the cause, the topic and a headline for the
    /// playground's page. Returns `None` for other events and for internal topics.
    pub(crate) fn of<'a>(
        world: &Machines,
        host: i32,
        event: &'a TraceEvent,
    ) -> Option<(Self, &'a str, Headline)> {
        let (partition, (removal, headline)) = match event {
            TraceEvent::LogCleaned {
                partition,
                records_before,
                records_after,
                ..
            } if records_after < records_before => (
                partition,
                (
                    Self::Compaction,
                    compaction_headline(partition, records_before - records_after),
                ),
            ),
            TraceEvent::LogStartOffsetAdvanced {
                partition,
                log_start_offset,
            } => (
                partition,
                log_start_headline(world, partition, *log_start_offset),
            ),
            _ => return None,
        };

        let topic = view::newest(world)?.image.topic(&partition.topic)?;
        let leads = topic.partitions.get(&partition.partition)?.leader == host;
        (leads && !is_internal_topic(&partition.topic)).then_some((
            removal,
            &partition.topic,
            headline,
        ))
    }
}

/// Tells by its name whether a topic is internal to the brokers, Streams or Connect. The playground
/// does not announce record removals in such topics, since they happen all the time.
fn is_internal_topic(topic: &str) -> bool {
    ["_", "connect-"]
        .iter()
        .any(|start| topic.starts_with(start))
        || ["-changelog", "-repartition"]
            .iter()
            .any(|end| topic.ends_with(end))
}

/// Returns the headline for a compaction that removed `count` records.
fn compaction_headline(partition: &TopicPartition, count: u64) -> Headline {
    let topic = truncate_text(&partition.topic);
    let records = count_with_noun(&count, "record");
    Headline::new(
        [
            "컴팩션",
            &format!("컴팩션이 {topic}에서 레코드 {count}개를 지웠습니다"),
            "",
        ],
        [
            "compaction",
            &format!("Compaction removed {records} from {topic}"),
            "",
        ],
    )
}

/// Determines whether DeleteRecords or retention has moved the log start offset to `start`. Returns
/// that cause, and the message that explains it to the visitor.
fn log_start_headline(
    world: &Machines,
    partition: &TopicPartition,
    start: i64,
) -> (Removal, Headline) {
    let mut requests = world
        .present_flights()
        .filter(|(_, flight)| !flight.is_response);
    let is_asked = requests.any(|(_, flight)| {
        flight
            .question
            .is_some_and(|question| question.api == ApiKey::DeleteRecords)
    });
    let (removal, by, subject) = if is_asked {
        (
            Removal::DeleteRecords,
            "DeleteRecords 요청",
            "DeleteRecords",
        )
    } else {
        (Removal::Retention, "retention", "Retention")
    };

    let topic = truncate_text(&partition.topic);
    let headline = Headline::new(
        [
            "삭제",
            &format!("{by}으로 {topic}의 레코드가 지워졌습니다"),
            &format!("로그는 오프셋 {start}부터 시작합니다"),
        ],
        [
            "deleted",
            &format!("{subject} deleted records of {topic}"),
            &format!("the log starts at offset {start}"),
        ],
    );
    (
        removal,
        headline.with_records(&partition.topic, [(partition.partition, start - 1)]),
    )
}

//! The caption above the picture: the last event, or the cluster's state.

use crate::draw::shorten;
use crate::i18n::{Lang, shared, t};
use crate::playground::{
    Event, Fate, Headline, Moment, MomentKind, PartitionView, TopicView, View, Wording,
};
use crate::{clients, quorum};

/// The time before a less important event may replace a caption, in virtual µs.
const STAYS_US: u64 = 4_000_000;

/// The text above the playground's cluster diagram: a sentence, and a second line with the numbers
/// behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caption {
    pub sentence: String,
    pub numbers: String,
}

/// Chooses which event between `since_us` and `now_us` the playground's caption describes. A later
/// event normally wins, but an important event is not replaced by a minor event that follows soon
/// after.
pub fn told(moments: &[Moment], since_us: u64, now_us: u64) -> Option<&Event> {
    let mut told: Option<(u64, &Event)> = None;
    for moment in moments
        .iter()
        .filter(|moment| (since_us..=now_us).contains(&moment.at_us))
    {
        let Some(event) = &moment.event else {
            // A later command clears the caption.
            told.take_if(|(at_us, _)| {
                moment.kind == MomentKind::Command && moment.at_us > *at_us + STAYS_US
            });
            continue;
        };

        let wins = told.is_none_or(|(at_us, last)| match (last, event) {
            (_, Event::Unwell(_) | Event::Healed(_) | Event::Link(_)) => true,
            _ if moment.at_us == at_us => rank(event) < rank(last),
            (Event::Healed(_), Event::Isr { .. }) => now_us >= at_us + STAYS_US,
            (Event::Elected { .. }, Event::Elected { .. }) => true,
            // A lesser event soon after is only a consequence.
            _ => rank(event) <= rank(last) || moment.at_us >= at_us + STAYS_US,
        });

        // A commit is routine: only the timeline shows it.
        if wins && !matches!(event, Event::Committed { .. }) {
            told = Some((moment.at_us, event));
        }
    }
    told.map(|(_, event)| event)
}

/// Ranks a cluster event for choosing which one the diagram's caption describes. A lower number is
/// more important.
fn rank(event: &Event) -> u8 {
    match event {
        Event::Lost(_) | Event::Notice(_) => 0,
        Event::Elected { leader: -1, .. } => 1,
        Event::Elected { .. } => 2,
        Event::Isr { .. } => 3,
        Event::Controls(_) => 4,
        Event::Unwell(_) | Event::Healed(_) | Event::Link(_) => 5,
        Event::Rebalanced { .. } | Event::Committed { .. } => 6,
    }
}

/// Returns the Korean or the English text of a headline from the simulation engine.
pub(crate) fn wording(lang: Lang, headline: &Headline) -> &Wording {
    if lang == Lang::Ko {
        &headline.ko
    } else {
        &headline.en
    }
}

impl Caption {
    /// Builds the cluster diagram's caption, which describes `event` or, without one, the topics.
    /// If the controller quorum has lost its majority, it says that instead.
    pub fn new(lang: Lang, view: &View, event: Option<&Event>) -> Self {
        Self::about(lang, view, event, None)
    }

    /// Builds the cluster diagram's caption. In order of priority, it describes a lost controller
    /// quorum, the `event`, or the state of `topic`, the topic that the user last worked with.
    pub fn about(lang: Lang, view: &View, event: Option<&Event>, topic: Option<&str>) -> Self {
        let (sentence, numbers) = match (quorum::lost(view), event) {
            (Some((well, all)), _) => (
                lang.fill(
                    t(
                        "컨트롤러 과반수가 없습니다",
                        "The controllers have no majority",
                    ),
                    &[],
                ),
                lang.fill(
                    t(
                        "{0}/{1} · 새 리더를 선출할 수 없습니다",
                        "{0} of {1} · no leader can be elected",
                    ),
                    &[&well, &all],
                ),
            ),
            (None, Some(event)) => event_caption(lang, view, event, topic),
            (None, None) => idle_caption(lang, view, topic),
        };
        Self { sentence, numbers }
    }
}

/// Returns the sentence and detail line that describe `event` above the cluster diagram. `used` is
/// the user's most recent topic, which may be described instead if the event is not worth showing.
fn event_caption(lang: Lang, view: &View, event: &Event, used: Option<&str>) -> (String, String) {
    let name = |topic: &str, index: i32| match own_topics(view).count() {
        1 => format!("P{index}"),
        _ => format!("{} P{index}", shorten(topic, 20)),
    };
    let broker = |id: i32| {
        view.brokers
            .iter()
            .find(|broker| broker.id == id)
            .cloned()
            .unwrap_or_default()
    };

    match event {
        Event::Lost(loss) => {
            let first = loss.cells.first().cloned().unwrap_or_default();
            let acks = loss.acks.map_or("", |acks| {
                if acks == 1 {
                    " · acks=1"
                } else {
                    " · acks=all"
                }
            });
            let place = name(&loss.topic, loss.partition);
            let value = shorten(&first.value, 16);
            let text = if loss.count == 1 {
                t("레코드 1개를 잃었습니다", "1 record was lost")
            } else {
                t("레코드 {0}개를 잃었습니다", "{0} records were lost")
            };
            (
                lang.fill(text, &[&loss.count]),
                format!(
                    "{place} {} {} \"{value}\"{acks}",
                    lang.pick("오프셋", "offset"),
                    first.offset
                ),
            )
        }
        Event::Elected {
            topic,
            partition,
            leader: -1,
            ..
        } => (
            lang.fill(shared::OFFLINE, &[&name(topic, *partition)]),
            lang.fill(shared::OFFLINE_WHY, &[]),
        ),
        Event::Elected {
            topic,
            partition,
            leader,
            epoch,
            count,
            ..
        } => {
            let losses = view
                .losses
                .iter()
                .filter(|loss| *count > 1 || (&loss.topic, loss.partition) == (topic, *partition));
            let lost = lang.fill(
                t("잃은 레코드 {0}", "records lost: {0}"),
                &[&losses.map(|loss| loss.count).sum::<usize>()],
            );

            // The producers of a real cluster are out of sight, and so are their losses.
            let is_simulated = broker(*leader).process_id > 0;
            let numbers = [
                (*count == 1).then(|| format!("epoch {epoch}")),
                is_simulated.then_some(lost),
            ];
            let sentence = match count {
                1 => lang.fill(
                    t(
                        "브로커 {0이} {1}의 리더가 되었습니다",
                        "Broker {0} is now the leader of {1}",
                    ),
                    &[leader, &name(topic, *partition)],
                ),
                _ => lang.fill(
                    t(
                        "파티션 {0}개의 리더가 바뀌었습니다",
                        "{0} partitions have new leaders",
                    ),
                    &[count],
                ),
            };
            (
                sentence,
                numbers
                    .into_iter()
                    .flatten()
                    .collect::<Vec<_>>()
                    .join(" · "),
            )
        }
        Event::Committed { .. } => idle_caption(lang, view, used),
        Event::Notice(headline) | Event::Link(headline) => (
            wording(lang, headline).sentence.clone(),
            wording(lang, headline).detail.clone(),
        ),
        Event::Controls(id) => (
            lang.fill(
                t(
                    "브로커 {0이} 액티브 컨트롤러가 되었습니다",
                    "Broker {0} is now the active controller",
                ),
                &[id],
            ),
            String::new(),
        ),
        Event::Unwell(id) => {
            let text = match broker(*id) {
                broker if broker.is_paused => t("브로커 {0이} 멈췄습니다", "Broker {0} is paused"),
                broker if broker.is_cut_off && broker.is_running => {
                    t("브로커 {0}의 연결이 끊겼습니다", "Broker {0} is cut off")
                }
                _ => t("브로커 {0이} 중단되었습니다", "Broker {0} died"),
            };
            let led = partitions(view).find(|(_, partition)| partition.leader == *id);
            let led = led.map(|(topic, partition)| {
                lang.fill(
                    t("{0}에 쓸 수 없습니다", "{0} takes no writes"),
                    &[&name(topic, partition.index)],
                )
            });
            (lang.fill(text, &[id]), led.unwrap_or_default())
        }
        Event::Healed(id) => {
            let behind = partitions(view).filter_map(|(_, partition)| {
                let own = partition
                    .replicas
                    .iter()
                    .find(|replica| replica.broker == *id)?;
                Some((partition.led()?.high_watermark - own.log_end_offset).max(0))
            });
            (
                lang.fill(t("브로커 {0이} 돌아왔습니다", "Broker {0} is back"), &[id]),
                lang.fill(
                    t("따라잡을 레코드 {0}", "{0 record} to catch up"),
                    &[&behind.sum::<i64>()],
                ),
            )
        }
        Event::Isr {
            topic,
            partition,
            broker: id,
            from,
            to,
        } => {
            let text = match to > from {
                true => t(
                    "브로커 {0이} {1}의 ISR에 다시 들어왔습니다",
                    "Broker {0} is back in the ISR of {1}",
                ),
                false if broker(*id).is_fenced => t(
                    "컨트롤러가 브로커 {0을} 제외(fence)했습니다",
                    "The controller fenced broker {0}",
                ),
                false => t(
                    "브로커 {0이} {1}의 ISR에서 빠졌습니다",
                    "Broker {0} left the ISR of {1}",
                ),
            };
            (
                lang.fill(text, &[id, &name(topic, *partition)]),
                format!("ISR {from} → {to}"),
            )
        }
        Event::Rebalanced { group, .. } => {
            let members = view
                .clients
                .iter()
                .filter(|client| client.group.as_ref() == Some(group));
            let shares: Vec<_> = members
                .map(|one| format!("{} {}", clients::name(view, one), clients::doing(lang, one)))
                .collect();
            let is_gone = view
                .groups
                .iter()
                .all(|candidate| candidate.id != *group || candidate.members.is_empty());

            match shares.is_empty() {
                // The group of a console consumer without `--group` is not worth a sentence.
                true if is_gone || group.starts_with("console-consumer-") => {
                    idle_caption(lang, view, used)
                }
                _ => (
                    lang.fill(
                        t("{0이} 리밸런싱되었습니다", "{0} rebalanced"),
                        &[&shorten(group, 24)],
                    ),
                    shares.join(" · "),
                ),
            }
        }
    }
}

/// Returns the headline and detail that the playground shows when there is no event to describe.
/// They give the state of a transaction, or else a consumer, or else a topic, preferably the topic
/// `used`.
fn idle_caption(lang: Lang, view: &View, used: Option<&str>) -> (String, String) {
    if let Some(sentences) =
        transaction_caption(lang, view).or_else(|| consumer_caption(lang, view))
    {
        return sentences;
    }

    let is_used = |topic: &&TopicView| {
        view.clients
            .iter()
            .any(|client| client.topic.as_ref() == Some(&topic.name))
    };
    let last = own_topics(view).find(|topic| Some(topic.name.as_str()) == used);
    let Some(topic) = last
        .or(own_topics(view).find(is_used))
        .or(own_topics(view).next())
    else {
        return (lang.fill(shared::NO_TOPIC, &[]), String::new());
    };

    let name = shorten(&topic.name, 24);
    if let Some(offline) = topic
        .partitions
        .iter()
        .find(|partition| partition.leader < 0)
    {
        let name = format!("{name} P{}", offline.index);
        return (
            lang.fill(shared::OFFLINE, &[&name]),
            lang.fill(shared::OFFLINE_WHY, &[]),
        );
    }

    let logs = || topic.partitions.iter().filter_map(PartitionView::led);
    let start = logs()
        .map(|log| log.log_start_offset)
        .min()
        .filter(|start| *start > 0);

    // Only the newest records are known one by one, and so are the gaps that compaction has left.
    let held: i64 = logs()
        .map(|log| {
            log.cells_from.min(log.log_end_offset) - log.log_start_offset + log.cells.len() as i64
        })
        .sum();
    let text = match written(topic) {
        0 => t("{0은} 아직 비어 있습니다", "{0} is still empty"),
        written if written == held => t("{0}에 레코드 {1}개를 썼습니다", "Wrote {1 record} to {0}"),
        _ => t("{0}에 남은 레코드는 {1}개입니다", "{0} has {1 record} left"),
    };
    let start = start.map(|start| {
        lang.fill(
            t(
                "로그는 오프셋 {0}부터 남아 있습니다",
                "the log now starts at offset {0}",
            ),
            &[&start],
        )
    });
    (lang.fill(text, &[&name, &held]), start.unwrap_or_default())
}

/// Returns a caption for the cluster diagram, saying whether the transaction at the end of a
/// partition's log is open, committed or aborted. Returns `None` if no log ends with a transaction.
/// The caption's two lines give no record count, since markers take up offsets too.
fn transaction_caption(lang: Lang, view: &View) -> Option<(String, String)> {
    partitions(view)
        .filter_map(|(_, partition)| partition.led())
        .find_map(|log| {
            let (sentence, numbers) = match log.fate(log.cells.last()?)? {
                _ if log.last_stable_offset < log.high_watermark => {
                    (shared::WAITS_AT, shared::IS_OPEN)
                }
                Fate::Open => (shared::WAITS_AT, shared::IS_OPEN),
                Fate::Committed => (
                    t("트랜잭션이 커밋되었습니다", "The transaction was committed"),
                    shared::READS_UP_TO,
                ),
                Fate::Aborted => (
                    t("트랜잭션이 abort되었습니다", "The transaction was aborted"),
                    shared::READS_UP_TO,
                ),
            };
            Some((
                lang.fill(sentence, &[&log.last_stable_offset]),
                lang.fill(numbers, &[&log.last_stable_offset]),
            ))
        })
}

/// Returns the id of the terminal that runs a `sim transaction` producer, if that producer's topic
/// has an open transaction.
pub fn open_transaction(view: &View) -> Option<u8> {
    let is_open = |one: &PartitionView| {
        one.led()
            .is_some_and(|log| log.last_stable_offset < log.high_watermark)
    };
    let mut producers = view
        .clients
        .iter()
        .filter(|client| client.program == "transactional-producer");
    let found = producers.find(|producer| {
        partitions(view)
            .any(|(topic, one)| producer.topic.as_deref() == Some(topic) && is_open(one))
    });
    Some(found?.terminal)
}

/// Returns a two-line caption about the newest consumer that reads one partition without a group,
/// or `None` if none applies. The lines say how many records were read and how many the log still
/// holds, to show that reading removes none.
fn consumer_caption(lang: Lang, view: &View) -> Option<(String, String)> {
    let reader = view
        .clients
        .iter()
        .filter(|client| client.group.is_none() && client.positions.len() == 1)
        .max_by_key(|client| client.process)?;
    let at = &reader.positions[0];
    let log = partitions(view)
        .find(|(topic, one)| (*topic, one.index) == (&at.topic, at.partition))?
        .1
        .led()?;
    let first = at.first?;
    let held = log.log_end_offset - log.log_start_offset;

    // Offsets count records only where compaction has left no gap.
    (held == log.cells.len() as i64).then(|| {
        (
            lang.fill(
                t(
                    "오프셋 {0}부터 레코드 {1}개를 읽었습니다",
                    "Read {1 record} from offset {0} on",
                ),
                &[&first, &(at.next - first)],
            ),
            lang.fill(
                t(
                    "로그에는 {0}개가 그대로 있습니다",
                    "the log still holds all {0}",
                ),
                &[&held],
            ),
        )
    })
}

/// Iterates over the topics that are not internal.
pub fn own_topics(view: &View) -> impl Iterator<Item = &TopicView> {
    view.topics.iter().filter(|topic| !topic.internal)
}

/// Counts the records ever written to a topic, as the sum of its partition leaders' log end
/// offsets.
pub fn written(topic: &TopicView) -> i64 {
    topic
        .partitions
        .iter()
        .filter_map(|partition| Some(partition.led()?.log_end_offset))
        .sum()
}

/// Returns the partitions of all topics that are not internal, each paired with its topic's name.
fn partitions(view: &View) -> impl Iterator<Item = (&str, &PartitionView)> {
    own_topics(view).flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| (topic.name.as_str(), partition))
    })
}

//! The sentence for a goal that has just come true, with the records that made it so.
//!
//! A goal has none if its event is told anyway, as elections and rebalances are.

use super::cause::Cause;
use super::shares::ShareGoal;
use super::{Goal, Sight, cells, cells_with_outcome, key_partition_counts, lag};
use crate::headline::{Headline, comma_separated, count_with_noun, truncate_text};
use crate::view::{self, CellView, Fate, TopicView};

/// Values that a sentence lists at most.
const VALUES_MAX: usize = 12;

/// Returns the headline that tells the visitor how a lesson's goal was just reached, if the goal
/// has one.
pub(crate) fn of(goal: &Goal, sight: &Sight<'_>) -> Option<Headline> {
    match goal {
        Goal::By(text) => {
            let (goal, _, cause) = Cause::split(text).ok()?;
            cause_headline(&goal, &cause, sight).or_else(|| of(&goal, sight))
        }
        Goal::Share(text) => text.parse::<ShareGoal>().ok()?.headline(sight),
        Goal::Status { group, status } => sight.verdicts.headline(group, status),
        Goal::Warned { word } => warning_headline(word),
        Goal::Stored { store, values } => {
            let count = values.len();
            let values = comma_separated(values.iter().take(VALUES_MAX));
            let tasks = sight
                .applications
                .iter()
                .flat_map(|application| &application.subtopologies)
                .flat_map(|subtopology| &subtopology.tasks);
            let stores = tasks
                .flat_map(|task| &task.stores)
                .filter(|candidate| candidate.name == *store);
            stores
                .flat_map(|store| &store.rows)
                .find(|row| !row.window.is_empty())?;
            Some(Headline::new(
                [
                    store,
                    &format!("{store} 윈도우 {count}개로 셌습니다"),
                    &values,
                ],
                [
                    store,
                    &format!(
                        "Counted in {}",
                        count_with_noun(&count, &format!("{store} window"))
                    ),
                    &values,
                ],
            ))
        }
        _ => keys_headline(goal, sight)
            .or_else(|| group_headline(goal, sight))
            .or_else(|| write_headline(goal, sight))
            .or_else(|| consumption_headline(goal, sight)),
    }
}

/// Returns the headline that explains how a lesson's `goal` was reached, such as a group becoming
/// empty through a crash. Returns `None` if no headline is specific to this goal and `cause`.
fn cause_headline(goal: &Goal, cause: &Cause, sight: &Sight<'_>) -> Option<Headline> {
    Some(match (goal, cause) {
        (Goal::Empty { group }, Cause::Crash) => Headline::new(
            [
                "만료",
                &format!(
                    "하트비트가 끊긴 멤버가 {}에서 빠졌습니다",
                    truncate_text(group)
                ),
                "session.timeout.ms",
            ],
            [
                "expired",
                &format!("{} dropped its silent member", truncate_text(group)),
                "session.timeout.ms",
            ],
        ),
        (Goal::CaughtUp { group }, Cause::Work(1..)) => Headline::new(
            [
                "커밋",
                &format!("{}의 커밋이 성공했습니다", truncate_text(group)),
                "다음 poll이 한도 안에 왔습니다",
            ],
            [
                "commit",
                &format!("{} committed its job", truncate_text(group)),
                "the next poll came in time",
            ],
        ),
        (Goal::Lag { group, .. }, Cause::Processing) => {
            let at = sight
                .groups
                .iter()
                .find(|candidate| candidate.id == *group)?
                .offsets
                .first()?;
            let printed = sight
                .printed_by(group)
                .filter(|record| record.0 == at.topic && record.1 == at.partition);
            let open = printed
                .filter(|record| record.2 >= at.committed)
                .map(|record| (record.1, record.2));
            let detail = format!("committed offset {}", at.committed);
            Headline::new(
                [
                    "커밋 전",
                    "처리는 했지만 아직 커밋하지 않았습니다",
                    &format!("커밋된 오프셋 {}", at.committed),
                ],
                ["not committed", "Processed, but not committed yet", &detail],
            )
            .with_records(&at.topic, open)
        }
        _ => return None,
    })
}

/// Returns the announcement that explains a keyword in a tool's error output, such as
/// `CommitFailedException`; `None` for an unknown one.
fn warning_headline(word: &str) -> Option<Headline> {
    Some(match word {
        "UnknownHostException" => Headline::new(
            [
                "UnknownHost",
                "호스트는 브로커가 알려 준 이름을 모릅니다",
                word,
            ],
            [
                "UnknownHost",
                "The host cannot resolve the advertised name",
                word,
            ],
        ),
        "CommitFailedException" => Headline::new(
            [
                "커밋 실패",
                "poll이 늦어 그룹에서 빠졌고 커밋이 실패했습니다",
                word,
            ],
            [
                "commit fails",
                "The poll came too late, so the commit failed",
                word,
            ],
        ),
        "partitions:" => Headline::new(
            [
                "조인 거부",
                "파티션 수가 달라 조인할 수 없습니다",
                "co-partitioning",
            ],
            [
                "join refused",
                "The topics differ in partitions, so they cannot be joined",
                "co-partitioning",
            ],
        ),
        _ => return None,
    })
}

/// Builds the caption for a lesson goal about record keys or the partition count. Returns `None` if
/// the cluster's state in `sight` offers nothing to show.
fn keys_headline(goal: &Goal, sight: &Sight<'_>) -> Option<Headline> {
    let marked = |topic: &TopicView, key: &str, ko: [&str; 2], en: [&str; 2]| {
        let mark = format!("key {}", truncate_text(key));
        let is_drawn = |(index, cell): &(i32, &CellView)| {
            let mut partitions = topic.partitions.iter();
            let log = partitions
                .find(|one| one.index == *index)
                .and_then(|one| one.led());
            log.is_some_and(|log| cell.offset >= log.log_end_offset - view::CELLS_MAX)
        };
        let keyed = cells(topic).filter(is_drawn);
        let keyed = keyed.filter(|(_, cell)| cell.key.as_deref() == Some(key));
        let korean = format!("키 {}", truncate_text(key));
        Headline::new(
            [&korean, &format!("{korean}{}", ko[0]), ko[1]],
            [&mark, &format!("K{}{}", &mark[1..], en[0]), en[1]],
        )
        .with_records(&topic.name, keyed.map(|(index, cell)| (index, cell.offset)))
    };
    Some(match goal {
        Goal::KeyTogether { topic, records } => {
            let topic = sight.topic(topic)?;
            let (key, at) = key_partition_counts(topic)
                .into_iter()
                .find(|(_, at)| at.len() == 1 && at[0].1 >= *records)?;
            let (index, count) = at[0];
            let ko = format!("의 레코드 {count}개가 모두 P{index}에 있습니다");
            let en = format!(" always goes to P{index}");
            marked(
                topic,
                key,
                [&ko, ""],
                [&en, &count_with_noun(&count, "record")],
            )
        }
        Goal::KeySplit { topic } => {
            let topic = sight.topic(topic)?;
            let (key, at) = key_partition_counts(topic)
                .into_iter()
                .find(|(_, at)| at.len() > 1)?;
            let all = comma_separated(at.iter().map(|(index, _)| format!("P{index}")));
            let ko = [
                &*format!("의 레코드가 {all}에 나뉘어 있습니다"),
                "둘 사이의 순서는 보장되지 않습니다",
            ];
            marked(
                topic,
                key,
                ko,
                [
                    &format!(" is split over {all}"),
                    "no order holds between them",
                ],
            )
        }
        Goal::KeyCount {
            topic,
            key,
            records: 0,
        } => marked(
            sight.topic(topic)?,
            key,
            ["의 레코드가 모두 사라졌습니다", ""],
            [" is gone altogether", ""],
        ),
        Goal::KeyCount {
            topic,
            key,
            records: 1,
        } => {
            let topic = sight.topic(topic)?;
            let (_, last) = cells(topic).find(|(_, cell)| cell.key.as_ref() == Some(key))?;
            let value = quoted(last);
            marked(
                topic,
                key,
                ["에는 마지막 값만 남았습니다", &value],
                [" keeps only its last value", &value],
            )
        }
        Goal::Partitions { topic, count } => {
            let topic = truncate_text(topic);
            let all = count_with_noun(count, "partition");
            Headline::new(
                [
                    "파티션",
                    &format!("{topic}의 파티션은 이제 {count}개입니다"),
                    "",
                ],
                ["partitions", &format!("{topic} has {all} now"), ""],
            )
        }
        _ => return None,
    })
}

/// Builds the announcement that a lesson's goal about a consumer group is met, such as "The lag of
/// g is 0". Returns `None` for other goals.
fn group_headline(goal: &Goal, sight: &Sight<'_>) -> Option<Headline> {
    Some(match goal {
        Goal::Lag { group, .. } | Goal::CaughtUp { group } => {
            // The Streams tab has a sentence of its own for an application.
            let is_it = |id: &String| {
                id == group
                    && sight
                        .applications
                        .iter()
                        .all(|application| application.id != *id)
            };
            let lag = lag(
                sight.groups.iter().find(|group| is_it(&group.id))?,
                sight.topics,
            );
            let mark = format!("lag {lag}");
            let group = truncate_text(group);
            Headline::new(
                [
                    &format!("랙 {lag}"),
                    &format!("{group}의 랙은 {lag}입니다"),
                    "로그의 끝 − 커밋된 오프셋",
                ],
                [
                    &mark,
                    &format!("The lag of {group} is {lag}"),
                    "end of the log − committed offset",
                ],
            )
        }
        Goal::Empty { group } => Headline::new(
            [
                "빈 그룹",
                &format!("{}에 멤버가 없습니다", truncate_text(group)),
                "커밋된 오프셋은 남아 있습니다",
            ],
            [
                "empty",
                &format!("{} has no members", truncate_text(group)),
                "its committed offsets stay",
            ],
        ),
        Goal::Committed { group, offset } => Headline::new(
            [
                "커밋",
                &format!(
                    "{}의 커밋된 오프셋은 이제 {offset}입니다",
                    truncate_text(group)
                ),
                "",
            ],
            [
                "commit",
                &format!(
                    "The committed offset of {} is now {offset}",
                    truncate_text(group)
                ),
                "",
            ],
        ),
        Goal::Twice { group, .. } => {
            let twice = sight.printed_twice(group);
            let count = twice.len();
            let records = count_with_noun(&twice.len(), "record");
            Headline::new(
                [
                    "두 번 처리",
                    &format!(
                        "{}에서 레코드 {count}개를 두 번 처리했습니다",
                        truncate_text(group)
                    ),
                    "",
                ],
                [
                    "twice",
                    &format!("{} processed {records} twice", truncate_text(group)),
                    "",
                ],
            )
            .with_records(
                twice.first()?.0,
                twice.iter().map(|record| (record.1, record.2)),
            )
        }
        Goal::Skipped { group } => {
            let (topic, partition, offset) = sight.find_skipped_record(group)?;
            Headline::new(
                [
                    "빠뜨림",
                    &format!(
                        "{}에서 오프셋 {offset}의 레코드를 빠뜨렸습니다",
                        truncate_text(group)
                    ),
                    "커밋만 하고 처리하지 않았습니다",
                ],
                [
                    "left out",
                    &format!("{} left out offset {offset}", truncate_text(group)),
                    "committed, but never processed",
                ],
            )
            .with_records(topic, [(partition, offset)])
        }
        _ => return None,
    })
}

/// Builds the caption to show when a lesson's goal about producing is reached, such as a write
/// being acknowledged or refused.
fn write_headline(goal: &Goal, sight: &Sight<'_>) -> Option<Headline> {
    Some(match goal {
        Goal::Withheld { topic } => {
            let (broker, partition, cell) = sight.find_unacknowledged_record(topic)?;
            let value = quoted(cell);
            let headline = Headline::new(
                [
                    "ack 없음",
                    &format!("브로커 {broker}에 기록된 {value}에 ack가 오지 않습니다"),
                    "acks=all은 ISR 전체를 기다립니다",
                ],
                [
                    "no ack",
                    &format!("Broker {broker} holds {value}, but sends no ack"),
                    "acks=all waits for the whole ISR",
                ],
            );
            Headline {
                broker: Some(broker),
                ..headline.with_records(topic, [(partition, cell.offset)])
            }
        }
        Goal::Refused { topic, error } => {
            let isr = sight.topic(topic)?.partitions.first()?.isr.len();
            let configs = view::newest(sight.world)?.image.topic_configs(topic);
            let least = if error == "NOT_ENOUGH_REPLICAS" {
                configs.get("min.insync.replicas")
            } else {
                None
            };
            let detail = least
                .map(|least| format!("ISR {isr} < min.insync.replicas {least}"))
                .unwrap_or_default();
            Headline::new(
                ["거절", &format!("쓰기가 거절되었습니다: {error}"), &detail],
                [
                    "refused",
                    &format!("The write was refused: {error}"),
                    &detail,
                ],
            )
        }
        Goal::Accepted { topic, isr } => {
            let receipt = sight
                .receipts
                .of_topic(topic)
                .filter(|receipt| receipt.isr == *isr)
                .last()?;
            let mark = if receipt.acks == 1 {
                "acks=1"
            } else {
                "acks=all"
            };
            let value = truncate_text(&receipt.value);
            let detail = format!("{mark} · ISR {isr}");
            Headline::new(
                [
                    mark,
                    &format!("\"{value}\" 레코드는 ack을 받았습니다"),
                    &detail,
                ],
                [mark, &format!("\"{value}\" was acknowledged"), &detail],
            )
            .with_records(topic, [(receipt.partition, receipt.offset)])
        }
        Goal::Resent { topic, copies } => {
            let stored = sight.find_retried_record(topic, *copies)?;
            let value = quoted(stored.first()?.1);
            let numbers = comma_separated(stored.iter().map(|(_, cell)| cell.offset));
            let korean = format!("오프셋 {numbers}");
            let offsets = format!("offset {numbers}");
            let times = if *copies == 2 {
                "twice".to_owned()
            } else {
                format!("{copies} times")
            };
            let headline = match copies {
                1 => Headline::new(
                    [
                        "한 번만",
                        &format!("다시 보낸 {value} 레코드가 한 번만 기록되었습니다"),
                        &korean,
                    ],
                    [
                        "once",
                        &format!("{value} was sent again, and written once"),
                        &offsets,
                    ],
                ),
                _ => Headline::new(
                    [
                        "중복",
                        &format!("재전송으로 {value} 레코드가 {copies}번 기록되었습니다"),
                        &korean,
                    ],
                    [
                        "duplicate",
                        &format!("A retry wrote {value} {times}"),
                        &offsets,
                    ],
                ),
            };
            headline.with_records(
                topic,
                stored.iter().map(|(index, cell)| (*index, cell.offset)),
            )
        }
        _ => return None,
    })
}

/// Builds the message shown when the learner reaches a lesson goal about consuming or copying
/// records. `sight` supplies the cluster's current state for the details.
fn consumption_headline(goal: &Goal, sight: &Sight<'_>) -> Option<Headline> {
    Some(match goal {
        Goal::Reordered { topic } => {
            let read = sight.find_reordered_records(topic)?;
            let values = comma_separated(
                read.iter()
                    .take(VALUES_MAX)
                    .map(|cell| truncate_text(&cell.value)),
            );
            Headline::new(
                [
                    "순서",
                    &format!("읽은 순서: {values}"),
                    "순서는 파티션 안에서만 지켜집니다",
                ],
                [
                    "order",
                    &format!("Read in the order {values}"),
                    "order holds only within a partition",
                ],
            )
        }
        Goal::FirstRead { topic, offset } => {
            let log = sight.topic(topic)?.partitions.first()?.led()?;
            if log.log_start_offset != *offset || *offset <= 0 {
                return None;
            }
            Headline::new(
                [
                    "여기부터",
                    &format!("컨슈머가 오프셋 {offset}부터 이어 읽습니다"),
                    "그 앞은 지워졌습니다",
                ],
                [
                    "goes on here",
                    &format!("The consumer goes on at offset {offset}"),
                    "all before it is deleted",
                ],
            )
            .with_records(topic, [(0, *offset)])
        }
        Goal::HostRead { topic } => Headline::new(
            [
                "호스트",
                &format!(
                    "호스트의 컨슈머가 {} 토픽을 읽었습니다",
                    truncate_text(topic)
                ),
                "",
            ],
            [
                "host",
                &format!("A consumer on the host has read {}", truncate_text(topic)),
                "",
            ],
        ),
        Goal::ReadAborted { topic } | Goal::PassedAborted { topic } => {
            let value = quoted(
                cells_with_outcome(sight.topic(topic), Fate::Aborted)
                    .next()?
                    .1,
            );
            let (level, ko, en) = match goal {
                Goal::ReadAborted { .. } => ("read_uncommitted", "도 읽었습니다", "got"),
                _ => ("read_committed", "를 건너뛰었습니다", "skipped"),
            };
            Headline::new(
                [level, &format!("abort된 {value} 레코드{ko}"), level],
                [
                    level,
                    &format!("The consumer {en} the aborted {value}"),
                    level,
                ],
            )
        }
        Goal::Copied { topic, copy } => {
            let topic = truncate_text(topic);
            let copy = truncate_text(copy);
            Headline::new(
                [
                    "exactly once",
                    &format!("{topic}, {copy}의 커밋된 레코드가 같습니다"),
                    "exactly once",
                ],
                [
                    "exactly once",
                    &format!("{topic} and {copy} have committed the same records"),
                    "exactly once",
                ],
            )
        }
        _ => return None,
    })
}

/// Returns the record's value, shortened and in double quotes.
fn quoted(cell: &CellView) -> String {
    format!("\"{}\"", truncate_text(&cell.value))
}

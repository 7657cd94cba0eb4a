//! Goals about the records of a share group.

use std::str::FromStr;

use ottla_base::tree::IntoTree as _;
use ottla_client::share_consumer::AcknowledgeType;

use super::Sight;
use crate::deliveries::Delivery;
use crate::headline::Headline;
use crate::view;

pub(crate) const VERBS: [&str; 4] = ["shared", "released", "redelivered", "archived"];

/// A lesson goal about how a share group's records are delivered and acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShareGoal {
    group: String,
    kind: ShareCondition,
}

/// A lesson's goal for a share group, such as releasing a record or accepting a redelivered one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ShareCondition {
    /// `shared GROUP COUNT`: COUNT running members have accepted records of one partition.
    Shared(usize),
    /// `released GROUP`: a member has given a record back.
    Released,
    /// `redelivered GROUP`: a record was accepted at a later delivery than its first.
    Redelivered,
    /// `archived GROUP`: a record was rejected, or released at its last delivery.
    Archived,
}

impl FromStr for ShareGoal {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (group, kind) = match text.split_whitespace().collect::<Vec<_>>()[..] {
            ["shared", group, count] => (
                group,
                ShareCondition::Shared(
                    count
                        .parse()
                        .map_err(|_| format!("{text}: a number is missing"))?,
                ),
            ),
            ["released", group] => (group, ShareCondition::Released),
            ["redelivered", group] => (group, ShareCondition::Redelivered),
            ["archived", group] => (group, ShareCondition::Archived),
            _ => return Err(format!("{text}: wrong number of words")),
        };
        Ok(Self {
            group: group.to_owned(),
            kind,
        })
    }
}

impl ShareGoal {
    /// Finds the newest share group delivery that meets this lesson goal, such as a record being
    /// released. Returns `None` if the goal is not reached.
    pub(crate) fn witness<'a>(&self, sight: &Sight<'a>) -> Option<&'a Delivery> {
        let all = sight
            .deliveries
            .iter()
            .filter(|delivery| *delivery.group == *self.group);
        let is_accepted = |delivery: &Delivery| delivery.answer == Some(AcknowledgeType::Accept);
        all.clone().rfind(|delivery| match self.kind {
            ShareCondition::Shared(count) => {
                let beside = all
                    .clone()
                    .filter(|other| is_accepted(other) && other.is_of_same_partition(delivery));
                let members = beside.map(|other| other.process).into_set();
                members
                    .iter()
                    .filter(|process| sight.world.program(**process).is_some())
                    .count()
                    >= count
            }
            ShareCondition::Released => delivery.answer == Some(AcknowledgeType::Release),
            ShareCondition::Redelivered => is_accepted(delivery) && delivery.count > 1,
            ShareCondition::Archived => delivery.archives(),
        })
    }

    /// Builds the message that tells the learner that this goal of a share group lesson is reached.
    /// Returns `None` until it is.
    pub(crate) fn headline(&self, sight: &Sight<'_>) -> Option<Headline> {
        let &Delivery {
            topic,
            partition,
            offset,
            count,
            answer,
            ..
        } = self.witness(sight)?;
        let place = format!("offset {offset} · delivery count {count}");
        let korean = format!("오프셋 {offset} · 전달 {count}회");
        let headline = match self.kind {
            ShareCondition::Shared(members) => {
                let ko = format!("컨슈머 {members}개가 P{partition} 하나를 나누어 읽습니다");
                let en = format!("{members} consumers share the one partition P{partition}");
                return Some(Headline::new(
                    ["공유", &ko, "레코드마다 하나에게만 갑니다"],
                    ["shared", &en, "each record goes to one of them"],
                ));
            }
            ShareCondition::Released => Headline::new(
                ["release", "release한 레코드가 큐로 돌아갔습니다", &korean],
                [
                    "released",
                    "The released record is back in the queue",
                    &place,
                ],
            ),
            ShareCondition::Redelivered => Headline::new(
                ["재전달", "다시 전달된 레코드를 accept했습니다", &korean],
                [
                    "redelivered",
                    "The record was delivered again and accepted",
                    &place,
                ],
            ),
            ShareCondition::Archived if answer == Some(AcknowledgeType::Reject) => Headline::new(
                [
                    "archived",
                    "reject한 레코드는 더 전달하지 않습니다",
                    &korean,
                ],
                ["archived", "The rejected record is archived", &place],
            ),
            ShareCondition::Archived => Headline::new(
                [
                    "archived",
                    &format!("{count}번 실패한 레코드는 더 전달하지 않습니다"),
                    &korean,
                ],
                [
                    "archived",
                    &format!("After {count} deliveries the record is archived"),
                    &place,
                ],
            ),
        };
        Some(headline.with_records(
            &view::name_of_topic(sight.world, topic)?,
            [(partition, offset)],
        ))
    }
}

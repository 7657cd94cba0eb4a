//! A real cluster at a glance: its topics and groups, the furthest behind first.

use std::cmp::Reverse;
use std::mem::take;

use crate::caption::{Caption, own_topics, written};
use crate::draw::shorten;
use crate::i18n::{Lang, shared, t};
use crate::playground::{GroupView, View};

/// The topic and consumer group that the web view of a cluster shows first: the topic at the top of
/// the diagram, and the group in the groups tab.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Front {
    pub topic: Option<String>,
    pub group: Option<String>,
}

impl Front {
    /// Orders the overview's topics and groups: the user's selection first, then by descending lag.
    /// Topics are ranked by their lag's order of magnitude, so that they do not move with every
    /// commit. If no group is selected, the most lagging one becomes the selection.
    pub fn arrange(&mut self, view: &mut View) {
        if self.group.is_none() {
            self.group = groups(view)
                .first()
                .filter(|(_, lag)| *lag > 0)
                .map(|(id, _)| (*id).to_owned());
        }

        let lags: Vec<_> = topics(view)
            .into_iter()
            .map(|(name, lag)| (name.to_owned(), lag))
            .collect();
        view.topics = sorted(take(&mut view.topics), |topic| {
            let digits = lags
                .iter()
                .find(|entry| entry.0 == topic.name)
                .and_then(|entry| entry.1.checked_ilog10());
            (
                self.topic.as_ref() != Some(&topic.name),
                Reverse(digits),
                written(topic) == 0,
            )
        });
        view.groups = sorted(take(&mut view.groups), |group| {
            (self.group.as_ref() != Some(&group.id), Reverse(lag(group)))
        });
    }
}

/// Returns each consumer group's id and lag, sorted by lag.
pub fn groups(view: &View) -> Vec<(&str, i64)> {
    sorted_by_lag(
        view.groups
            .iter()
            .map(|group| (group.id.as_str(), lag(group)))
            .collect(),
    )
}

/// The topics, each with the lag of the group that is furthest behind in it.
pub fn topics(view: &View) -> Vec<(&str, i64)> {
    let mut worst: Vec<(&str, i64)> = own_topics(view)
        .map(|topic| (topic.name.as_str(), 0))
        .collect();
    for offsets in view
        .groups
        .iter()
        .flat_map(|group| group.offsets.chunk_by(|a, b| a.topic == b.topic))
    {
        if let Some((_, worst)) = worst.iter_mut().find(|entry| entry.0 == offsets[0].topic) {
            *worst = offsets
                .iter()
                .map(|offset| offset.lag.max(0))
                .sum::<i64>()
                .max(*worst);
        }
    }
    sorted_by_lag(worst)
}

/// Sorts by lag, largest first, and then by name.
fn sorted_by_lag(lags: Vec<(&str, i64)>) -> Vec<(&str, i64)> {
    sorted(lags, |(name, lag)| (Reverse(*lag), *name))
}

/// Sorts items by `key` with a stable insertion sort. Each use of the standard library's sorts
/// would add 4 kB to the page's WebAssembly.
fn sorted<T, K: Ord>(items: Vec<T>, key: impl Fn(&T) -> K) -> Vec<T> {
    let mut keys = Vec::new();
    let mut sorted = Vec::new();
    for item in items {
        let own = key(&item);
        let at = keys.partition_point(|other| *other <= own);
        keys.insert(at, own);
        sorted.insert(at, item);
    }
    sorted
}

/// Sums a group's lag over its partitions, ignoring negative values.
fn lag(group: &GroupView) -> i64 {
    group.offsets.iter().map(|offset| offset.lag.max(0)).sum()
}

/// Builds the overview's caption, which names the consumer group with the most lag and counts the
/// topics and groups.
pub fn caption(lang: Lang, view: &View) -> Caption {
    let sentence = match groups(view).first() {
        Some((id, lag @ 1..)) => lang.fill(
            t(
                "{0이} 레코드 {1}개만큼 뒤처져 있습니다",
                "{0} is {1 record} behind",
            ),
            &[&shorten(id, 24), &thousands(*lag)],
        ),
        Some(_) => lang.fill(t("뒤처진 그룹이 없습니다", "No group is behind"), &[]),
        None if own_topics(view).next().is_some() => lang.fill(shared::NO_GROUP, &[]),
        None => lang.fill(shared::NO_TOPIC, &[]),
    };
    let counts = lang.fill(
        t("토픽 {0}개 · 그룹 {1}개", "{0 topic} · {1 group}"),
        &[&own_topics(view).count(), &view.groups.len()],
    );
    Caption {
        sentence,
        numbers: format!(
            "{} · {counts}",
            lang.pick("이 서버의 클러스터", "This server's cluster")
        ),
    }
}

/// Formats a non-negative count with commas between thousands, as in `20,000`.
pub fn thousands(count: i64) -> String {
    match count / 1000 {
        0 => count.to_string(),
        more => format!("{},{:03}", thousands(more), count % 1000),
    }
}

/// Builds the `kafka-consumer-groups.sh --describe` command line for the group `id`, with the first
/// broker as the bootstrap server.
pub fn describe_group(view: &View, id: &str) -> String {
    let port = view.brokers.first().map_or(9092, |broker| broker.port);
    let is_plain = !id.is_empty()
        && id
            .chars()
            .all(|letter| letter.is_alphanumeric() || "-_.".contains(letter));
    let id = if is_plain {
        id.to_owned()
    } else {
        format!("'{}'", id.replace('\'', r"'\''"))
    };
    format!("kafka-consumer-groups.sh --bootstrap-server localhost:{port} --describe --group {id}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::playground::{BrokerView, OffsetView, TopicView};

    fn view(lags: &[(&str, &str, i64)]) -> View {
        let topic = |name: &str| TopicView {
            name: name.into(),
            ..TopicView::default()
        };
        let group = |(id, topic, lag): &(&str, &str, i64)| GroupView {
            id: (*id).into(),
            offsets: vec![OffsetView {
                topic: (*topic).into(),
                lag: *lag,
                ..OffsetView::default()
            }],
            ..GroupView::default()
        };
        View {
            brokers: vec![BrokerView {
                port: 19092,
                ..BrokerView::default()
            }],
            topics: ["audit", "clicks", "orders"].map(topic).into(),
            groups: lags.iter().map(group).collect(),
            ..View::default()
        }
    }

    fn arranged(front: &mut Front, lags: &[(&str, &str, i64)]) -> String {
        let mut view = view(lags);
        front.arrange(&mut view);
        let names = view
            .topics
            .iter()
            .map(|topic| &*topic.name)
            .chain(view.groups.iter().map(|group| &*group.id));
        names.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_furthest_behind_comes_first_and_stays_while_lags_waver() {
        let mut front = Front::default();
        let lags = [
            ("a", "audit", 0),
            ("b", "orders", 20_000),
            ("c", "clicks", 5),
        ];
        assert_eq!(arranged(&mut front, &lags), "orders clicks audit b c a");

        let lags = [
            ("a", "audit", 0),
            ("b", "orders", 20_000),
            ("c", "audit", 20_001),
        ];
        assert_eq!(arranged(&mut front, &lags), "audit orders clicks b c a");
        front.topic = Some("clicks".into());
        assert_eq!(arranged(&mut front, &lags), "clicks audit orders b c a");
    }

    #[test]
    fn the_caption_names_the_group_that_is_behind() {
        let sentence = |lags| caption(Lang::En, &view(lags)).sentence;
        assert_eq!(
            sentence(&[("a", "audit", 0), ("b", "orders", 1_020_000)]),
            "b is 1,020,000 records behind"
        );
        assert_eq!(sentence(&[("a", "audit", 0)]), "No group is behind");
    }

    #[test]
    fn the_command_has_the_port_and_quotes_the_name() {
        let command = describe_group(&view(&[]), "it's <b>");
        assert!(
            command.ends_with(r"localhost:19092 --describe --group 'it'\''s <b>'"),
            "{command}"
        );
    }
}

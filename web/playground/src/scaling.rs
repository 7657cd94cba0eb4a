//! [`Scaling`]: brokers that join and leave, and the reassignments between them.

use ottla_base::small_map::{SmallMap, SmallSet};
use ottla_node::broker::cluster_view::is_internal;
use ottla_node::metadata::MetadataImage;
use ottla_node::metadata::goals::Goals;
use ottla_protocol::{Str, Uuid};

use super::headline::{Headline, comma_separated, count_with_noun, truncate_text};
use super::{Machines, view};

/// Moves that finish within this time are reported as one reassignment, in virtual µs.
const TOGETHER_US: u64 = 3_000_000;
/// Moves that are remembered; the oldest go first.
const MOVES_MAX: usize = 100;

/// A tracker of the brokers that join or leave the cluster, and of completed partition
/// reassignments.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scaling {
    /// Each partition's replicas when it was last not moving.
    replicas: SmallMap<(Uuid, i32), Vec<i32>>,
    moves: Vec<Move>,
    /// Brokers that have served, and are still registered.
    members: SmallSet<i32>,
    removed: SmallSet<i32>,
}

/// A completed reassignment of one partition.
#[derive(Clone, Debug)]
struct Move {
    at_us: u64,
    topic: Str,
    partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
}

impl Scaling {
    /// Checks the cluster's metadata for changes since the last call. Returns a caption for the
    /// playground if a broker has left or joined, or a reassignment has completed.
    pub(crate) fn look(&mut self, world: &Machines) -> Option<Headline> {
        let image = &view::newest(world)?.image;
        let now_us = world.now().monotonic.0;
        let moved = self
            .find_moves(image, now_us)
            .then(|| self.reassignment_headline(world, image, now_us))
            .flatten();
        let joined = image
            .brokers()
            .filter(|broker| !broker.fenced && self.members.insert(broker.id))
            .map(|broker| broker.id)
            .max();
        let left = self
            .members
            .iter()
            .copied()
            .find(|id| image.broker(*id).is_none());

        if let Some(id) = left {
            self.members.remove(&id);
            self.removed.insert(id);
        }
        self.removed.retain(|id| image.broker(*id).is_none());

        let news = left
            .map(|id| broker_left_headline(id, self.members.len()))
            .or(joined.map(|id| broker_joined_headline(image, id)));
        news.or(moved)
    }

    /// Whether a reassignment has brought a replica of the topic to this broker.
    pub(crate) fn has_moved_to(&self, topic: &str, broker: i32) -> bool {
        self.moves
            .iter()
            .any(|replica_move| replica_move.topic == topic && replica_move.to.contains(&broker))
    }

    /// Tells whether a broker has left the cluster: it is unregistered and down, and is assigned no
    /// replica.
    pub(crate) fn is_gone(&self, world: &Machines, broker: i32) -> bool {
        self.removed.contains(&broker)
            && world
                .hosts()
                .all(|(id, host)| id != broker || host.node().is_none())
            && view::newest(world).is_some_and(|newest| replicas_on(&newest.image, broker) == 0)
    }

    /// Records the partition reassignments that have completed since the last call, and returns
    /// whether there were any.
    fn find_moves(&mut self, image: &MetadataImage, at_us: u64) -> bool {
        let known = self.moves.len();
        self.replicas
            .retain(|(topic, _), _| image.topic_by_id(*topic).is_some());
        for topic in image
            .topics_by_name()
            .filter(|topic| !is_internal(&topic.name))
        {
            for (&partition, state) in &topic.partitions {
                let is_moving =
                    !state.adding_replicas.is_empty() || !state.removing_replicas.is_empty();
                let now = &state.replicas;
                let before = self
                    .replicas
                    .or_insert_with((topic.id, partition), || now.clone());
                if is_moving || before == now {
                    continue;
                }

                let only =
                    |a: &[i32], b: &[i32]| a.iter().copied().filter(|id| !b.contains(id)).collect();
                let from: Vec<_> = only(before, now);
                let to: Vec<_> = only(now, before);
                before.clone_from(now);

                if !from.is_empty() || !to.is_empty() {
                    self.moves.push(Move {
                        at_us,
                        topic: topic.name.clone(),
                        partition,
                        from,
                        to,
                    });
                }
            }
        }

        let has_new_moves = self.moves.len() > known;
        self.moves
            .drain(..self.moves.len().saturating_sub(MOVES_MAX));
        has_new_moves
    }

    /// Builds one caption for the playground that sums up the partition reassignments just
    /// completed, within the last `TOGETHER_US`. Returns `None` if there were none.
    fn reassignment_headline(
        &self,
        world: &Machines,
        image: &MetadataImage,
        now_us: u64,
    ) -> Option<Headline> {
        let recent: Vec<&Move> = self
            .moves
            .iter()
            .filter(|replica_move| replica_move.at_us + TOGETHER_US > now_us)
            .collect();
        let ends = |ids: &[i32]| {
            if ids.is_empty() {
                "–".to_owned()
            } else {
                comma_separated(ids)
            }
        };

        let ways = recent.iter().rev().take(3).rev();
        let ways = ways.map(|replica_move| {
            format!(
                "P{}: broker {} → {}",
                replica_move.partition,
                ends(&replica_move.from),
                ends(&replica_move.to)
            )
        });
        let ways = ways.collect::<Vec<_>>().join(" · ");
        let drained = recent
            .iter()
            .flat_map(|replica_move| &replica_move.from)
            .find(|id| replicas_on(image, **id) == 0);

        let last = recent.last()?;
        let (ko, en) = match (drained, recent.len()) {
            (Some(id), _) => (
                format!("브로커 {id}의 복제본을 모두 옮겼습니다"),
                format!("Broker {id} is drained"),
            ),
            (None, 1) => {
                let name = format!("{} P{}", truncate_text(&last.topic), last.partition);
                (
                    format!("{name}의 복제본을 옮겼습니다"),
                    format!("{name} was reassigned"),
                )
            }
            (None, count) => (
                format!("파티션 {count}개를 재할당했습니다"),
                format!("{count} partitions were reassigned"),
            ),
        };

        let headline = Headline::new(["재할당", &ko, &ways], ["reassigned", &en, &ways]);
        // The records are marked in their new replica.
        let topic = image.topic(&last.topic)?;
        let broker = last.to.first().copied();
        let copies = recent
            .iter()
            .filter(|replica_move| replica_move.topic == last.topic)
            .filter_map(|replica_move| {
                let broker = broker.filter(|broker| replica_move.to.contains(broker))?;
                let end = view::find_replica(world, topic, replica_move.partition, broker)?
                    .0
                    .log()
                    .log_end_offset();
                Some(
                    ((end - view::CELLS_MAX).max(0)..end)
                        .map(|offset| (replica_move.partition, offset)),
                )
            });
        Some(Headline {
            broker,
            ..headline.with_records(&last.topic, copies.flatten())
        })
    }
}

/// Counts the replicas assigned to a broker, including those of internal topics.
pub(crate) fn replicas_on(image: &MetadataImage, broker: i32) -> usize {
    let partitions = image
        .topics_by_name()
        .flat_map(|topic| topic.partitions.values());
    partitions
        .filter(|partition| partition.replicas.contains(&broker))
        .count()
}

/// Returns the headline for a broker that joined the cluster.
fn broker_joined_headline(image: &MetadataImage, id: i32) -> Headline {
    let count = replicas_on(image, id);
    let (ko, en) = if Goals::stored(image).is_automatic {
        (
            "밸런서가 복제본을 나눠 줍니다",
            "the balancer gives it its share",
        )
    } else {
        ("저절로 옮겨지지 않습니다", "nothing moves by itself")
    };
    Headline::new(
        [
            "브로커 합류",
            "새 브로커가 클러스터에 들어왔습니다",
            &format!("브로커 {id} · 복제본 {count}개 · {ko}"),
        ],
        [
            "broker joins",
            &format!("Broker {id} joined the cluster"),
            &format!("{} · {en}", count_with_noun(&count, "replica")),
        ],
    )
}

/// Builds the playground's announcement that broker `id` has been unregistered. `others` is the
/// number of brokers that remain.
fn broker_left_headline(id: i32, others: usize) -> Headline {
    Headline::new(
        [
            "등록 해제",
            &format!("브로커 {id}의 등록을 해제했습니다"),
            &format!("남은 브로커 {others}대"),
        ],
        [
            "unregistered",
            &format!("Broker {id} is unregistered"),
            &format!("{} left", count_with_noun(&others, "broker")),
        ],
    )
}

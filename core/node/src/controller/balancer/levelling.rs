//! Levels replicas and then preferred leaders, within each topic and then over all.
//!
//! A move narrows a gap of two or more, and widens none that an earlier stage has closed, so
//! levelling terminates.

use std::ops::Range;

use ottla_planted::Mutation;

use super::layout::{Broker, Layout};
use super::planner::FULL_PERCENT;
use super::report::Cause;

/// The partitions that one step reads again, to plan ahead of its first move.
const REREAD_MAX: usize = 30_000;
/// Across a wider gap no move is wasted, so the search need not find the very widest.
const WIDE_GAP: i64 = 8;

/// How many replicas or preferred leaders of one topic each broker has.
#[derive(Default)]
pub(super) struct Counts {
    by_broker: Vec<i64>,
    topic: Range<usize>,
    /// The partition of the last lookup, with the replicas that it was counted with.
    last: (usize, Vec<usize>),
}

/// One stage of evening out the brokers' load. It balances either replicas or preferred leaders,
/// and does so either per topic or across all topics.
#[derive(Clone, Copy)]
struct Stage {
    is_of_leaders: bool,
    is_of_topic: bool,
}

/// A candidate move of a replica or a preferred leadership between two brokers.
#[derive(Clone, Copy)]
struct Move {
    /// The gaps between source and target: in the counts that the stage levels, and in the others.
    gaps: (i64, i64),
    at: usize,
    from: usize,
    to: usize,
}

impl Counts {
    /// Recounts how many of a topic's replicas each broker has, or only preferred leaders if
    /// `is_of_leaders`. `topic` is the index range of the topic's partitions in `layout`.
    fn recount(&mut self, layout: &Layout<'_>, topic: Range<usize>, is_of_leaders: bool) {
        self.by_broker.clear();
        self.by_broker.resize(layout.plan.brokers.len(), 0);
        for at in topic.clone() {
            counted_replicas(layout.replicas(at), is_of_leaders)
                .iter()
                .for_each(|broker| self.by_broker[*broker] += 1);
        }
        self.topic = topic;
    }

    /// Returns how many replicas of one topic each broker has. The topic is that of the partition
    /// at index `at` in `layout`. Until the next call, the caller may reassign only that partition,
    /// since the counts are updated incrementally.
    pub(super) fn topic_replica_counts(&mut self, layout: &Layout<'_>, at: usize) -> &[i64] {
        let (last, before) = std::mem::replace(&mut self.last, (at, layout.replicas(at).to_vec()));
        if self.topic.contains(&at) {
            before
                .iter()
                .for_each(|broker| self.by_broker[*broker] -= 1);
            layout
                .replicas(last)
                .iter()
                .for_each(|broker| self.by_broker[*broker] += 1);
        } else {
            self.recount(
                layout,
                layout.topics[layout.topics.partition_point(|topic| topic.end <= at)].clone(),
                false,
            );
        }
        &self.by_broker
    }
}

/// Returns the replicas of a partition that count towards the brokers' balance. That is only the
/// preferred leader if `is_of_leaders`, and otherwise all of them.
fn counted_replicas(replicas: &[usize], is_of_leaders: bool) -> &[usize] {
    if is_of_leaders {
        replicas.get(..1).unwrap_or_default()
    } else {
        replicas
    }
}

impl Stage {
    /// Returns the broker's number of preferred leaderships if this stage balances leaders, and
    /// otherwise its number of replicas.
    fn total(self, broker: &Broker) -> i64 {
        if self.is_of_leaders {
            broker.preferred
        } else {
            broker.replicas
        }
    }
}

impl Layout<'_> {
    /// Plans reassignments that even out the number of replicas per broker. The numbers of
    /// preferred leaders are evened out only once no replica moves are planned or under way.
    pub(super) fn level(&mut self) {
        let mut topics = self.topics.clone();
        let mut counts = Counts::default();
        let mut budget = REREAD_MAX;
        for (is_of_leaders, is_of_topic) in
            [(false, true), (false, false), (true, true), (true, false)]
        {
            let stage = Stage {
                is_of_leaders,
                is_of_topic,
            };
            let totals = || {
                self.plan
                    .brokers
                    .iter()
                    .filter(|broker| broker.is_up())
                    .map(|broker| stage.total(broker))
            };
            let widest = totals().max().unwrap_or(0) - totals().min().unwrap_or(0);

            if self.plan.planned > 0 || is_of_leaders && self.plan.under_way > 0 {
                return;
            } else if is_of_topic {
                topics
                    .chunks(1)
                    .filter(|chunk| chunk[0].len() > 1)
                    .for_each(|topic| {
                        self.plan_levelling_moves(stage, topic, i64::MAX, &mut counts, &mut budget);
                    });
            } else if widest >= self.min_imbalance(stage) {
                // Any topic will do for these moves, so the smallest go first.
                topics.sort_by_cached_key(|topic| {
                    topic.clone().take(4).map(|at| self.size(at)).max()
                });
                self.plan_levelling_moves(stage, &topics, widest, &mut counts, &mut budget);
            }
        }
    }

    /// Returns the smallest difference between two brokers' replica or leader counts that justifies
    /// a move. It is 2, since a move at a difference of 1 would only swap the counts. A bug planted
    /// by a test may lower it.
    fn min_imbalance(&self, stage: Stage) -> i64 {
        2 - i64::from(
            stage.is_of_leaders && self.facts.cluster.planted.is(Mutation::LevelsGapOfOne),
        )
    }

    /// Plans moves that even out the replicas or preferred leaders of `topics` among the brokers;
    /// `stage` says which. Each move narrows the widest gap found between two brokers' counts. A
    /// gap of `enough` ends the search for a wider gap. Planning stops when no move helps, or after
    /// examining `budget` partitions.
    fn plan_levelling_moves(
        &mut self,
        stage: Stage,
        topics: &[Range<usize>],
        mut enough: i64,
        counts: &mut Counts,
        budget: &mut usize,
    ) {
        while *budget > 0 {
            let mut best = None::<Move>;
            let mut read = 0;
            for topic in topics {
                counts.recount(self, topic.clone(), stage.is_of_leaders);
                self.find_better_move(stage, counts, &mut best);
                read += topic.len();
                if best.is_some_and(|best| best.gaps.0 >= enough) {
                    break;
                }
            }

            let Some(Move {
                gaps: (gap, _),
                at,
                from,
                to,
            }) = best
            else {
                return;
            };

            self.shift(
                if stage.is_of_leaders {
                    Cause::Leaders
                } else {
                    Cause::Levelling
                },
                at,
                Some(from),
                Some(to),
            );
            *budget = budget.saturating_sub(read);
            enough = if gap > WIDE_GAP { gap - 2 } else { gap };
        }
    }

    /// Replaces `best` if one topic offers a move that evens out the brokers' load more. `counts`
    /// gives that topic's load on each broker. `stage` says whether to move replicas or leaders,
    /// and whether to level the topic's load or the total.
    fn find_better_move(&self, stage: Stage, counts: &Counts, best: &mut Option<Move>) {
        let brokers = &self.plan.brokers;
        let least = self.min_imbalance(stage);
        let load = |broker: usize| {
            let own = counts.by_broker[broker];
            let total = stage.total(&brokers[broker]);
            if stage.is_of_topic {
                (own, total)
            } else {
                (total, own)
            }
        };
        let up = || (0..brokers.len()).filter(|broker| brokers[*broker].is_up());
        let mut lowest_in_rack = vec![i64::MAX; brokers.len()];
        let mut ascending = None;
        up().for_each(|broker| {
            lowest_in_rack[brokers[broker].rack] =
                lowest_in_rack[brokers[broker].rack].min(load(broker).0);
        });

        let lowest = lowest_in_rack.iter().copied().min().unwrap_or(0);
        if up().all(|broker| load(broker).0 - lowest < least) {
            return;
        }
        for at in counts
            .topic
            .clone()
            .filter(|at| self.partitions[*at].is_free)
        {
            let replicas = self.replicas(at);
            for &from in counted_replicas(replicas, stage.is_of_leaders)
                .iter()
                .filter(|broker| brokers[**broker].is_up() && load(**broker).0 - lowest >= least)
            {
                let high = load(from);
                let beaten = best.map_or((least, i64::MIN), |best| {
                    (
                        best.gaps.0,
                        if stage.is_of_topic {
                            best.gaps.1
                        } else {
                            i64::MAX
                        },
                    )
                });
                let to = |&to: &usize| Move {
                    gaps: (high.0 - load(to).0, high.1 - load(to).1),
                    at,
                    from,
                    to,
                };

                let helps = |candidate: &Move| {
                    candidate.gaps > beaten && (stage.is_of_topic || candidate.gaps.1 > 0)
                };
                let found = if stage.is_of_leaders {
                    replicas
                        .iter()
                        .filter(|broker| brokers[**broker].is_up())
                        .map(to)
                        .filter(helps)
                        .max_by_key(|candidate| candidate.gaps)
                } else if high.0 - lowest_in_rack[brokers[from].rack] < least
                    && self.is_in_each_rack_once(at)
                {
                    None
                } else {
                    let ascending: &Vec<_> = ascending.get_or_insert_with(|| {
                        let mut all = Vec::from_iter(up());
                        all.sort_by_key(|broker| load(*broker));
                        all
                    });
                    ascending
                        .iter()
                        .map(to)
                        .take_while(|candidate| candidate.gaps > beaten)
                        .find(|candidate| helps(candidate) && self.allows_move(candidate))
                };
                *best = found.or(*best);
            }
        }
    }

    /// Tells whether partition `at` has exactly one planned replica in every rack, all on brokers
    /// that are up.
    fn is_in_each_rack_once(&self, at: usize) -> bool {
        self.replicas(at).len() == self.racks
            && self.replicas(at).iter().all(|broker| {
                self.plan.brokers[*broker].is_up() && !self.shares_rack(at, *broker, None)
            })
    }

    /// Tells whether a replica move preserves rack diversity and fits on the target broker's disks.
    /// The move may not fill the target beyond `FULL_PERCENT`, unless the source broker is about as
    /// full. That exception keeps moves possible between brokers that share one disk.
    fn allows_move(&self, &Move { at, from, to, .. }: &Move) -> bool {
        let source = self.plan.brokers[from].usage_percent(0);
        let target = &self.plan.brokers[to];
        let are_alike = source + 1 >= FULL_PERCENT.max(target.usage_percent(0));
        let fits = |bytes| {
            target.has_room(bytes) && (target.usage_percent(bytes) <= FULL_PERCENT || are_alike)
        };
        !self.replicas(at).contains(&to) && self.keeps_racks(at, from, to) && fits(self.size(at))
    }
}

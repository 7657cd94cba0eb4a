//! A cluster's faults (offline and under-replicated partitions, full disks) and its logs' growth.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_base::tree::IntoTree as _;
use ottla_protocol::messages::DescribeLogDirsResponse;

use super::cluster::{Cluster, Partition};

/// A disk with less of its space left is nearly full.
const FREE_PERCENT_MIN: i64 = 10;
/// How far back a plot reaches.
const HISTORY_MS: i64 = 10 * 60_000;

/// A log directory of a broker.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Disk {
    pub broker: i32,
    pub path: String,
    pub is_offline: bool,
    /// The bytes that Kafka's logs take.
    pub log_bytes: i64,
    /// Free and total bytes of its volume, which old brokers do not tell.
    pub space: Option<(i64, i64)>,
}

/// The log directories and partition sizes of all brokers that have answered DescribeLogDirs.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Storage {
    pub disks: Vec<Disk>,
    /// For each topic, the bytes of each partition's largest replica.
    sizes: BTreeMap<String, BTreeMap<i32, i64>>,
}

impl Storage {
    /// Records a broker's log directories and partition sizes. A partition's size is that of its
    /// largest replica.
    pub(crate) fn add(&mut self, broker: i32, response: DescribeLogDirsResponse) {
        for directory in response.results {
            let mut log_bytes = 0_i64;
            for topic in directory.topics {
                let sizes = self.sizes.entry(topic.name.into()).or_default();
                for partition in topic.partitions {
                    log_bytes = log_bytes.saturating_add(partition.partition_size);
                    let size = sizes.entry(partition.partition_index).or_default();
                    *size = partition.partition_size.max(*size);
                }
            }

            let space = (directory.total_bytes > 0)
                .then_some((directory.usable_bytes, directory.total_bytes));
            let path = directory.log_dir.into();
            let is_offline = directory.error_code != 0;
            self.disks.push(Disk {
                broker,
                path,
                is_offline,
                log_bytes,
                space,
            });
        }
    }

    /// Sums a topic's bytes, counting one replica of each partition.
    pub(crate) fn topic_bytes(&self, topic: &str) -> Option<i64> {
        Some(
            self.sizes
                .get(topic)?
                .values()
                .fold(0, |sum, size| sum.saturating_add(*size)),
        )
    }

    /// Returns the size in bytes of a partition's largest replica, if any broker has reported one.
    pub(crate) fn partition_bytes(&self, topic: &str, partition: i32) -> Option<i64> {
        self.sizes.get(topic)?.get(&partition).copied()
    }
}

/// The bytes in the remote store, for each tiered topic and partition.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct RemoteBytes(BTreeMap<String, BTreeMap<i32, i64>>);

impl RemoteBytes {
    /// Records how many bytes each of a topic's partitions has in tiered storage. `lines` is a
    /// leader's report, with one `PARTITION BYTES` pair per line.
    pub(crate) fn add(&mut self, topic: &str, lines: &str) {
        for (partition, bytes) in lines.lines().filter_map(|line| line.split_once(' ')) {
            if let (Ok(partition), Ok(bytes)) = (partition.parse(), bytes.parse()) {
                self.0
                    .entry(topic.to_owned())
                    .or_default()
                    .insert(partition, bytes);
            }
        }
    }

    /// Sums a topic's bytes in the remote store. Returns `None` for a topic that is not tiered.
    pub(crate) fn topic_bytes(&self, topic: &str) -> Option<i64> {
        Some(
            self.0
                .get(topic)?
                .values()
                .fold(0, |sum, size| sum.saturating_add(*size)),
        )
    }

    /// Returns the bytes that a partition has in remote storage, if known.
    pub(crate) fn partition_bytes(&self, topic: &str, partition: i32) -> Option<i64> {
        self.0.get(topic)?.get(&partition).copied()
    }
}

/// The totals against which the console shows the balancer's progress: the peak number of pending
/// replica moves, and the peak of pending bytes.
#[derive(Debug, Default)]
pub(crate) struct MoveProgress {
    moves_max: usize,
    bytes_max: i64,
}

impl MoveProgress {
    /// Updates a reassignment's progress from the partition `moves` and `bytes` that remain.
    /// Returns the total number of moves and the fraction done. That fraction averages progress by
    /// count and by bytes, since many small partitions take as long as a few large ones.
    pub(crate) fn sample(&mut self, moves: usize, bytes: i64) -> (usize, f64) {
        *self = match moves {
            0 => Self::default(),
            _ => Self {
                moves_max: self.moves_max.max(moves),
                bytes_max: self.bytes_max.max(bytes),
            },
        };

        let by_count = moves as f64 / self.moves_max.max(1) as f64;
        let by_bytes = if self.bytes_max > 0 {
            bytes as f64 / self.bytes_max as f64
        } else {
            by_count
        };
        (self.moves_max, 1.0 - by_count.midpoint(by_bytes))
    }
}

impl Disk {
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.space
            .is_some_and(|(free, total)| free < total / 100 * FREE_PERCENT_MIN)
    }
}

impl Cluster {
    /// The brokers that hold replicas and are not in the cluster now.
    pub(crate) fn missing_brokers(&self) -> Vec<i32> {
        let holders: BTreeSet<i32> = self
            .partitions()
            .flat_map(|partition| partition.replicas.iter().copied())
            .into_set();
        holders
            .into_iter()
            .filter(|id| self.brokers.iter().all(|broker| broker.id != *id))
            .collect()
    }

    /// Iterates over the partitions of all the cluster's topics.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.topics.iter().flat_map(|topic| &topic.partitions)
    }
}

/// The last values of a measurement, each with its time in ms.
#[derive(Debug, Default)]
pub(crate) struct Samples(VecDeque<(i64, f64)>);

impl Samples {
    /// Appends a value, and drops those older than `HISTORY_MS`. A value whose time is not later
    /// than the last one's is ignored.
    pub(crate) fn push(&mut self, at_ms: i64, value: f64) {
        if self.0.back().is_none_or(|(last, _)| *last < at_ms) {
            self.0.push_back((at_ms, value));
            self.0.retain(|(taken_ms, _)| at_ms - taken_ms < HISTORY_MS);
        }
    }

    /// Returns the samples as pairs of a time in ms and a value, for plotting.
    pub(crate) fn points(&self) -> Vec<(i64, f64)> {
        self.0.iter().copied().collect()
    }
}

/// The recent write rates in offsets per second, computed from successive readings of the log end
/// offsets.
#[derive(Debug, Default)]
pub(crate) struct Throughput {
    last: Option<(i64, BTreeMap<(String, i32), i64>)>,
    pub rates: Samples,
}

impl Throughput {
    /// Records the log end offsets, and the rate at which they have grown since the last call. Only
    /// partitions present both times count, so one that comes back causes no spike.
    pub(crate) fn sample(&mut self, at_ms: i64, ends: BTreeMap<(String, i32), i64>) {
        if let Some((before_ms, before)) = self
            .last
            .as_ref()
            .filter(|(before_ms, _)| *before_ms < at_ms)
        {
            let grown = ends
                .iter()
                .filter_map(|(partition, end)| Some((end - before.get(partition)?).max(0) as f64));
            self.rates.push(
                at_ms,
                grown.sum::<f64>() * 1_000.0 / (at_ms - before_ms) as f64,
            );
        }
        self.last = Some((at_ms, ends));
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ErrorCode;

    use super::*;
    use crate::model::cluster::{Broker, Topic};

    #[test]
    fn a_partition_that_comes_back_or_begins_anew_is_no_burst() {
        let ends = |ends: &[(i32, i64)]| {
            ends.iter()
                .map(|(index, end)| (("t".to_owned(), *index), *end))
                .collect()
        };
        let mut throughput = Throughput::default();
        throughput.sample(1_000, ends(&[(0, 10), (2, 500)]));
        throughput.sample(3_000, ends(&[(0, 30), (1, 9_000), (2, 0)]));
        assert_eq!(throughput.rates.points(), [(3_000, 10.0)]);
        (4..1_000).for_each(|second| throughput.sample(second * 1_000, ends(&[])));
        assert_eq!(throughput.rates.points().len(), 600);
    }

    #[test]
    fn moves_progress_from_their_start_and_begin_anew() {
        let mut progress = MoveProgress::default();
        let samples = [(4, 800), (4, 400), (1, 200), (0, 0), (2, 0), (1, 0)];
        let expected = [(4, 0.0), (4, 0.25), (4, 0.75), (0, 1.0), (2, 0.0), (2, 0.5)];
        assert_eq!(
            samples.map(|(moves, bytes)| progress.sample(moves, bytes)),
            expected
        );
    }

    #[test]
    fn remote_bytes_add_up_over_leaders() {
        let mut remote = RemoteBytes::default();
        for it in &[("old", "0 10\n2 5\n"), ("old", "1 7\n"), ("new", "")] {
            remote.add(it.0, it.1);
        }
        assert_eq!(
            [remote.topic_bytes("old"), remote.topic_bytes("new")],
            [Some(22), None]
        );
    }

    #[test]
    fn a_broker_is_missed_by_its_replicas() {
        let partitions = vec![Partition {
            index: 0,
            leader: 1,
            replicas: vec![1, 3],
            in_sync: vec![1],
        }];
        let topics = vec![Topic {
            id: Default::default(),
            name: "t".into(),
            error: ErrorCode::None,
            is_internal: false,
            partitions,
        }];

        let brokers = vec![Broker {
            id: 1,
            host: "a".into(),
            port: 1,
            rack: None,
        }];
        assert_eq!(
            Cluster {
                id: String::new(),
                brokers,
                topics
            }
            .missing_brokers(),
            [3]
        );
    }
}

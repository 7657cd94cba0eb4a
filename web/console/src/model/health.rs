//! A cluster's faults (offline and under-replicated partitions, full disks) and its logs' growth.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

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
    /// Of Kafka's logs.
    pub log_bytes: i64,
    /// Free and total bytes of its volume, which old brokers do not tell.
    pub space: Option<(i64, i64)>,
}

/// The disks of all brokers that have answered.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Storage {
    pub disks: Vec<Disk>,
    /// For each topic, the bytes of each partition's largest replica.
    sizes: BTreeMap<String, BTreeMap<i32, i64>>,
}

impl Storage {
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
            let space =
                (directory.total_bytes > 0).then_some((directory.usable_bytes, directory.total_bytes));
            let (path, is_offline) = (directory.log_dir.into(), directory.error_code != 0);
            self.disks.push(Disk { broker, path, is_offline, log_bytes, space });
        }
    }

    /// Of one copy.
    pub(crate) fn topic_bytes(&self, topic: &str) -> Option<i64> {
        Some(self.sizes.get(topic)?.values().fold(0, |sum, size| sum.saturating_add(*size)))
    }

    pub(crate) fn partition_bytes(&self, topic: &str, partition: i32) -> Option<i64> {
        self.sizes.get(topic)?.get(&partition).copied()
    }
}

impl Disk {
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.space.is_some_and(|(free, total)| free < total / 100 * FREE_PERCENT_MIN)
    }
}

impl Cluster {
    /// The brokers that hold replicas and are not in the cluster now.
    pub(crate) fn missing_brokers(&self) -> Vec<i32> {
        let holders: BTreeSet<i32> = self.partitions().flat_map(|it| it.replicas.iter().copied()).collect();
        holders.into_iter().filter(|id| self.brokers.iter().all(|broker| broker.id != *id)).collect()
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.topics.iter().flat_map(|topic| &topic.partitions)
    }
}

/// The last values of a measurement, each with its time in ms.
#[derive(Debug, Default)]
pub(crate) struct Samples(VecDeque<(i64, f64)>);

impl Samples {
    /// A time that is not later than the last one is left out.
    pub(crate) fn push(&mut self, at_ms: i64, value: f64) {
        if self.0.back().is_none_or(|(last, _)| *last < at_ms) {
            self.0.push_back((at_ms, value));
            self.0.retain(|(taken_ms, _)| at_ms - taken_ms < HISTORY_MS);
        }
    }

    pub(crate) fn points(&self) -> Vec<(i64, f64)> {
        self.0.iter().copied().collect()
    }
}

/// Offsets per second, from samples of log ends.
#[derive(Debug, Default)]
pub(crate) struct Throughput {
    last: Option<(i64, BTreeMap<(String, i32), i64>)>,
    pub rates: Samples,
}

impl Throughput {
    /// Only partitions of both samples count: one that comes back brings no burst.
    pub(crate) fn sample(&mut self, at_ms: i64, ends: BTreeMap<(String, i32), i64>) {
        if let Some((before_ms, before)) = self.last.as_ref().filter(|(before_ms, _)| *before_ms < at_ms) {
            let grown =
                ends.iter().filter_map(|(partition, end)| Some((end - before.get(partition)?).max(0) as f64));
            self.rates.push(at_ms, grown.sum::<f64>() * 1_000.0 / (at_ms - before_ms) as f64);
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
        let ends =
            |ends: &[(i32, i64)]| ends.iter().map(|(index, end)| (("t".to_owned(), *index), *end)).collect();
        let mut throughput = Throughput::default();
        throughput.sample(1_000, ends(&[(0, 10), (2, 500)]));
        throughput.sample(3_000, ends(&[(0, 30), (1, 9_000), (2, 0)]));
        assert_eq!(throughput.rates.points(), [(3_000, 10.0)]);
        (4..1_000).for_each(|second| throughput.sample(second * 1_000, ends(&[])));
        assert_eq!(throughput.rates.points().len(), 600);
    }

    #[test]
    fn a_broker_is_missed_by_its_replicas() {
        let partitions = vec![Partition { index: 0, leader: 1, replicas: vec![1, 3], in_sync: vec![1] }];
        let topics = vec![Topic { name: "t".into(), error: ErrorCode::None, is_internal: false, partitions }];
        let brokers = vec![Broker { id: 1, host: "a".into(), port: 1, rack: None }];
        assert_eq!(Cluster { id: String::new(), brokers, topics }.missing_brokers(), [3]);
    }
}

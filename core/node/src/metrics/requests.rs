//! Requests by API and version, and how long they took.

use ottla_base::tree::BTreeMap;
use ottla_protocol::ApiKey;

use super::increment;

/// The API, size and duration of a completed request, for the request metrics. A request is
/// complete once its response is ready, or if it needs none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answered {
    pub api: ApiKey,
    pub version: i16,
    /// The time from the start of handling (which earlier requests may delay) to the response, in
    /// µs.
    pub took_us: u64,
    /// The request's size in bytes, without the length prefix.
    pub request_bytes: usize,
}

/// The upper bounds of the latency histogram's buckets, in µs. Prometheus gets them in seconds.
pub(crate) const BOUNDS_US: [u64; 11] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 50_000, 100_000, 500_000, 1_000_000,
];

/// The count, latency histogram and size of one API's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestMeter {
    /// The number of requests in each bucket of [`BOUNDS_US`], not cumulative.
    pub classes: [u64; BOUNDS_US.len()],
    /// The number of requests.
    pub count: u64,
    /// The total time of the requests, in µs.
    pub total_us: u64,
    /// The total size of the requests, in bytes.
    pub request_bytes: u64,
}

/// A stage in handling a Produce request, timed for the latency metrics. If the request spans
/// several shards, every stage except the last is timed once per shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProduceStage {
    /// The request is decoded, and waits for its shard.
    Received,
    /// The shard's own work: checksums, records, sequences.
    Validated,
    /// The writes to the log's files.
    Appended,
    /// The request waits for replicas, for the disk, or for its transaction's coordinator.
    Replicated,
    /// The response is encoded and handed to the socket.
    Answered,
}

impl ProduceStage {
    /// Returns the metric label of this stage in handling a Produce request, such as `validated` or
    /// `replicated`.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Received => "received",
            Self::Validated => "validated",
            Self::Appended => "appended",
            Self::Replicated => "replicated",
            Self::Answered => "answered",
        }
    }
}

/// The request metrics of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestMeters {
    /// The metrics by API.
    pub(crate) by_api: BTreeMap<ApiKey, RequestMeter>,
    /// The number of requests by API and version.
    pub(crate) by_version: BTreeMap<(ApiKey, i16), u64>,
    pub(super) by_produce_stage: BTreeMap<ProduceStage, RequestMeter>,
}

impl RequestMeter {
    /// Records one duration in the histogram.
    fn record_duration(&mut self, took_us: u64) {
        let class = BOUNDS_US.partition_point(|bound| *bound < took_us);
        if let Some(class) = self.classes.get_mut(class) {
            increment(class, 1);
        }
        increment(&mut self.count, 1);
        increment(&mut self.total_us, took_us);
    }

    /// Adds the counts and totals of `other` to this meter.
    fn add(&mut self, other: &Self) {
        for (own, other) in self.classes.iter_mut().zip(other.classes) {
            increment(own, other);
        }
        increment(&mut self.count, other.count);
        increment(&mut self.total_us, other.total_us);
        increment(&mut self.request_bytes, other.request_bytes);
    }
}

impl RequestMeters {
    /// Adds another set of request metrics to these.
    pub fn add(&mut self, other: &Self) {
        for (api, meter) in &other.by_api {
            self.by_api.entry(*api).or_default().add(meter);
        }
        for (version, meter) in &other.by_version {
            increment(self.by_version.entry(*version).or_default(), *meter);
        }
        for (stage, meter) in &other.by_produce_stage {
            self.by_produce_stage.entry(*stage).or_default().add(meter);
        }
    }

    /// Records how long a Produce request spent in one stage of its processing.
    pub fn passed(&mut self, stage: ProduceStage, took_us: u64) {
        self.by_produce_stage
            .entry(stage)
            .or_default()
            .record_duration(took_us);
    }

    /// Adds a completed request's duration, size and version to its API's metrics.
    pub fn answered(&mut self, answered: &Answered) {
        let api = answered.api;
        let meter = self.by_api.entry(api).or_default();
        meter.record_duration(answered.took_us);
        increment(&mut meter.request_bytes, answered.request_bytes as u64);
        increment(
            self.by_version.entry((api, answered.version)).or_default(),
            1,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_sorted_by_their_upper_bounds() {
        let mut meters = RequestMeters::default();
        for took_us in [0, 100, 101, 1_000_000, 1_000_001] {
            meters.answered(&Answered {
                api: ApiKey::Produce,
                version: 9,
                took_us,
                request_bytes: 10,
            });
        }

        let meter = meters.by_api[&ApiKey::Produce];
        assert_eq!(meter.classes, [2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(
            (meter.count, meter.total_us, meter.request_bytes),
            (5, 2_000_202, 50)
        );
        assert_eq!(meters.by_version[&(ApiKey::Produce, 9)], 5);
    }
}

//! Chooses a record's partition: by its key, like other Kafka clients, or else a sticky one
//! (KIP-480, KIP-794).

use ottla_base::rng::Rng;

use crate::producer::BorrowedRecord;

/// The built-in ways to choose the partition of a record that names none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Partitioning {
    /// By the key's hash. Records without a key go to a sticky partition.
    #[default]
    ByKey,
    /// All records go to a sticky partition (`partitioner.ignore.keys`).
    Sticky,
    /// Each record goes to the next partition that has a leader (`RoundRobinPartitioner`).
    RoundRobin,
}

impl Partitioning {
    /// Looks up a value of `partitioner.class`; `None` for a class that is not Kafka's own.
    pub fn of_class(class: &str) -> Option<Self> {
        match class
            .strip_prefix("org.apache.kafka.clients.producer.")
            .unwrap_or(class)
        {
            "internals.DefaultPartitioner" => Some(Self::ByKey),
            "UniformStickyPartitioner" => Some(Self::Sticky),
            "RoundRobinPartitioner" => Some(Self::RoundRobin),
            _ => None,
        }
    }
}

/// A custom strategy for choosing a produced record's partition. Any closure with the signature of
/// `partition` implements it.
pub trait Partitioner: Send + Sync {
    /// Chooses a partition below `partitions` for a record that names none. `None` leaves the
    /// choice to the producer: by the key's hash, or a sticky partition.
    fn partition(&self, record: BorrowedRecord<'_>, partitions: i32) -> Option<i32>;
}

impl<F: Fn(BorrowedRecord<'_>, i32) -> Option<i32> + Send + Sync> Partitioner for F {
    fn partition(&self, record: BorrowedRecord<'_>, partitions: i32) -> Option<i32> {
        self(record, partitions)
    }
}

impl std::fmt::Debug for dyn Partitioner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Partitioner")
    }
}

/// Kafka's murmur2 of a key, as `org.apache.kafka.common.utils.Utils` computes it.
pub fn murmur2(key: &[u8]) -> i32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    const R: u32 = 24;
    let mut hash = SEED ^ u32::try_from(key.len()).unwrap_or(u32::MAX);
    let (words, rest) = key.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> R;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }

    if !rest.is_empty() {
        hash ^= rest
            .iter()
            .rev()
            .fold(0_u32, |k, byte| (k << 8) | u32::from(*byte));
        hash = hash.wrapping_mul(M);
    }

    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    (hash ^ (hash >> 15)).cast_signed()
}

/// Chooses a key's partition by its murmur2 hash, as Java's producer does. `partitions` is the
/// partition count, and must be positive.
pub fn partition_for_key(key: &[u8], partitions: i32) -> i32 {
    (murmur2(key) & i32::MAX)
        .checked_rem(partitions)
        .unwrap_or(0)
}

/// The sticky partitioner's state for one topic: the current partition for records without a key,
/// and the bytes sent to it.
#[derive(Clone, Copy, Debug)]
pub struct Sticky {
    partition: i32,
    /// Bytes sent there since it was chosen.
    bytes: usize,
}

impl Sticky {
    /// Picks at random the partition that the sticky partitioner fills next. `partitions` is the
    /// topic's partition count.
    pub fn choose(partitions: i32, rng: &mut Rng) -> Self {
        let below = u64::try_from(partitions.max(1)).unwrap_or(1);
        Self {
            partition: i32::try_from(rng.below(below)).unwrap_or(0),
            bytes: 0,
        }
    }

    /// Returns the partition for the next record. Another one is chosen after about `batch_size`
    /// bytes.
    pub fn next(
        &mut self,
        record_bytes: usize,
        batch_size: usize,
        partitions: i32,
        rng: &mut Rng,
    ) -> i32 {
        if self.bytes >= batch_size || self.partition >= partitions {
            *self = Self::choose(partitions, rng);
        }
        self.bytes = self.bytes.saturating_add(record_bytes);
        self.partition
    }
}

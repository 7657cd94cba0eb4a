//! [`Feeder`]: writes numbered records for an application to work on.

use bytes::Bytes;
use ottla_client::{Producer, ProducerConfig, ProducerRecord};

use super::{Client, Stage};
use crate::ProcessId;

pub const INPUT: &str = "input";

pub struct Feeder {
    pub process: ProcessId,
    /// The records have the numbers below this.
    pub count: u64,
}

impl Feeder {
    pub(super) fn start(stage: &mut Stage) -> Self {
        let config = ProducerConfig { session: stage.session(), ..Default::default() };
        Self {
            process: stage.world.spawn(Client::Producer(Producer::new(config, stage.rng.fork()))),
            count: 0,
        }
    }

    pub(super) fn feed(&mut self, stage: &mut Stage) {
        if !stage.rng.chance(1, 8) {
            return;
        }
        for _ in 0..=stage.rng.below(4) {
            let (now, record) = (stage.world.now(), record(INPUT, self.count, 0));
            stage.producer(self.process).send(now, record);
            self.count += 1;
        }
        stage.world.tell(self.process, ());
    }
}

/// A record whose key and value are numbers.
pub fn record(topic: &str, key: u64, value: u64) -> ProducerRecord {
    let bytes = |number: u64| Some(Bytes::copy_from_slice(&number.to_be_bytes()));
    ProducerRecord { topic: topic.into(), key: bytes(key), value: bytes(value), ..Default::default() }
}

/// The key or value of such a record.
pub fn number(bytes: Option<&Bytes>) -> u64 {
    bytes.and_then(|bytes| bytes.first_chunk().copied()).map_or(u64::MAX, u64::from_be_bytes)
}

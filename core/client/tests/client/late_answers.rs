//! An answer about a position that the caller has replaced meanwhile says nothing of the new one.

use std::cell::Cell;

use bytes::Bytes;
use ottla_base::time::{Instant, Now};
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponse, OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use ottla_protocol::messages::{ListOffsetsRequest, SyncGroupResponse};
use ottla_protocol::records::embedded::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition,
};
use ottla_protocol::{ApiKey, Encoder, Message as _};

use super::brokers::{Asked, Brokers, Client};
use super::consuming::{found_coordinator, joined, member};
use ottla_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, ConsumerEvent, LinkEffect, LinkEvent,
};

/// A consumer whose caller acts once, between a request and its answer.
struct Interrupted<'a> {
    consumer: Consumer,
    has_asked: &'a Cell<bool>,
    act: Option<fn(&mut Consumer, Instant)>,
}

impl Client for Interrupted<'_> {
    fn tick(&mut self, now: Now) {
        Client::tick(&mut self.consumer, now);
    }

    fn handle(&mut self, now: Now, event: LinkEvent) {
        if let Some(act) = self.act.take_if(|_| self.has_asked.get()) {
            act(&mut self.consumer, now.monotonic);
        }
        Client::handle(&mut self.consumer, now, event);
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.consumer.take_effects()
    }
}

fn partition() -> ottla_base::ids::TopicPartition {
    ottla_base::ids::TopicPartition::new("t", 0)
}

fn resumed(auto_offset_reset: AutoOffsetReset, from: i64, leader_epoch: i32) -> Consumer {
    let config = ConsumerConfig {
        session: Brokers::session(),
        auto_offset_reset,
        ..Default::default()
    };
    let mut consumer = Consumer::assign(config, Vec::new());
    consumer.resume_partition(Instant(0), partition(), from, leader_epoch);
    consumer
}

/// The position in the end, if the caller acts while the first request of `api` is under way.
fn position_after(consumer: Consumer, api: ApiKey, act: fn(&mut Consumer, Instant)) -> Option<i64> {
    let has_asked = Cell::new(false);
    let mut client = Interrupted {
        consumer,
        has_asked: &has_asked,
        act: Some(act),
    };
    Brokers::new(&[(1, 2)]).pass(&mut client, 300, |asked| {
        has_asked.set(has_asked.get() || asked.api == api);
        answer(asked)
    });
    assert!(client.act.is_none(), "{api:?} was never asked");
    client.consumer.position(&partition())
}

/// The log has the offsets up to 100, its epoch 1 ends at 50, and the group has committed 30.
pub fn answer(asked: &mut Asked) -> Option<Bytes> {
    Some(match asked.api {
        ApiKey::OffsetForLeaderEpoch => {
            let end = EpochEndOffset {
                leader_epoch: 1,
                end_offset: 50,
                ..Default::default()
            };
            let topics = vec![OffsetForLeaderTopicResult {
                topic: "t".into(),
                partitions: vec![end],
            }];
            asked.with(&OffsetForLeaderEpochResponse {
                topics,
                ..Default::default()
            })
        }
        ApiKey::ListOffsets => {
            let request = ListOffsetsRequest::decode(&mut asked.body, asked.version).unwrap();
            let offset = if request.topics[0].partitions[0].timestamp == -2 {
                0
            } else {
                100
            };
            let partitions = vec![ListOffsetsPartitionResponse {
                offset,
                ..Default::default()
            }];
            let topics = vec![ListOffsetsTopicResponse {
                name: "t".into(),
                partitions,
            }];
            asked.with(&ListOffsetsResponse {
                topics,
                ..Default::default()
            })
        }
        ApiKey::OffsetFetch => {
            let partitions = vec![OffsetFetchResponsePartition {
                committed_offset: 30,
                ..Default::default()
            }];
            let topics = vec![OffsetFetchResponseTopic {
                name: "t".into(),
                partitions,
            }];
            asked.with(&OffsetFetchResponse {
                topics,
                ..Default::default()
            })
        }
        ApiKey::FindCoordinator => found_coordinator(asked),
        ApiKey::JoinGroup => joined(asked),
        ApiKey::SyncGroup => {
            let assigned_partitions = vec![TopicPartition {
                topic: "t".into(),
                partitions: vec![0],
            }];
            let mut encoder = Encoder::new();
            let version = 0;
            encoder.put_i16(version);

            let assignment = ConsumerProtocolAssignment {
                assigned_partitions,
                user_data: None,
            };
            assignment.encode(&mut encoder, version).unwrap();
            asked.with(&SyncGroupResponse {
                assignment: encoder.into_bytes().unwrap(),
                ..Default::default()
            })
        }
        _ => return None,
    })
}

#[test]
fn the_end_of_an_old_epoch_does_not_cut_a_newer_position() {
    let consumer = resumed(AutoOffsetReset::Earliest, 49, 1);
    let resume = |consumer: &mut Consumer, now| consumer.resume_partition(now, partition(), 86, 2);
    assert_eq!(
        position_after(consumer, ApiKey::OffsetForLeaderEpoch, resume),
        Some(86)
    );
}

#[test]
fn the_end_of_a_log_is_not_taken_for_its_beginning() {
    let consumer = resumed(AutoOffsetReset::Earliest, -1, -1);
    let rewind = |consumer: &mut Consumer, now| consumer.add_partition(now, partition(), -2);
    assert_eq!(
        position_after(consumer, ApiKey::ListOffsets, rewind),
        Some(0)
    );
}

#[test]
fn a_committed_offset_does_not_undo_a_seek() {
    let seek = |consumer: &mut Consumer, _| consumer.seek(&partition(), 7);
    assert_eq!(position_after(member(), ApiKey::OffsetFetch, seek), Some(7));
}

#[test]
fn a_new_position_does_not_inherit_the_complaint_about_the_old_one() {
    let mut brokers = Brokers::new(&[(1, 2)]);
    let mut consumer = resumed(AutoOffsetReset::None, 60, 1);
    brokers.pass(&mut consumer, 300, answer);
    assert_eq!(
        consumer.clone().take_events(),
        [ConsumerEvent::NoOffset(partition())]
    );

    let mut sought = consumer.clone();
    sought.seek(&partition(), 86);
    consumer.resume_partition(brokers.now().monotonic, partition(), 86, 2);
    for mut consumer in [consumer, sought] {
        assert_eq!(consumer.take_events(), []);
        let mut apis = Vec::new();
        brokers.pass(&mut consumer, 100, |asked| {
            apis.push(asked.api);
            None
        });
        assert_eq!(apis, [ApiKey::Fetch]);
    }
}

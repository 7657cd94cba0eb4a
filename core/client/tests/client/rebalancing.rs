//! A member whose caller takes part in rebalances, and commits offsets of its own choice.

use bytes::Bytes;
use ottla_base::ids::TopicPartition;
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::messages::{
    FetchResponse, HeartbeatResponse, OffsetCommitRequest, OffsetCommitResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Message as _, Uuid};
use ottla_record::BatchOptions;

use super::brokers::{Asked, Brokers};
use super::consuming::{batch, fetch_offset, fetched, member_that_commits};
use super::late_answers::answer;
use ottla_client::Consumer;
use ottla_client::consumer::{CommittedOffset, ConsumerOptions, Rebalance};

/// A coordinator that gives partition 0 to the member, from offset 30 on.
struct Group {
    brokers: Brokers,
    consumer: Consumer,
    heartbeat_error: ErrorCode,
    commit_errors: Vec<ErrorCode>,
    commits: Vec<i64>,
}

impl Group {
    fn joined() -> Self {
        Self::joined_in(Uuid::ZERO)
    }

    fn joined_in(topic_id: Uuid) -> Self {
        let options = ConsumerOptions {
            coordinator_backoff_ms: 100,
            ..Default::default()
        };
        let mut group = Self {
            brokers: Brokers::new(&[(1, 0)]),
            consumer: member_that_commits(false).with_options(options),
            heartbeat_error: ErrorCode::None,
            commit_errors: Vec::new(),
            commits: Vec::new(),
        };
        group.brokers.topic_id = topic_id;
        group.consumer.announce_rebalances();
        group.pass(200);
        assert_eq!(
            group.consumer.take_rebalance(),
            Some(Rebalance::Assigned(vec![TopicPartition {
                topic: "t".into(),
                partition: 0
            }]))
        );
        group
    }

    /// The APIs that were asked meanwhile.
    fn pass(&mut self, ms: u64) -> Vec<ApiKey> {
        let mut apis = Vec::new();
        self.brokers.pass(&mut self.consumer, ms, |asked| {
            apis.push(asked.api);
            match asked.api {
                ApiKey::Heartbeat => Some(asked.with(&HeartbeatResponse {
                    error_code: self.heartbeat_error.code(),
                    ..Default::default()
                })),
                ApiKey::OffsetCommit => {
                    let request =
                        OffsetCommitRequest::decode(&mut asked.body, asked.version).unwrap();
                    self.commits
                        .push(request.topics[0].partitions[0].committed_offset);
                    Some(commit_response(
                        asked,
                        self.commit_errors.pop().unwrap_or(ErrorCode::None),
                    ))
                }
                ApiKey::Fetch => Some(match fetch_offset(asked) {
                    // These records name their topic, which later versions cannot.
                    30 if asked.version < 13 => {
                        let options = BatchOptions {
                            base_offset: 30,
                            ..Default::default()
                        };
                        fetched(asked, batch(options, &["a", "b"]), &[])
                    }
                    // An error stands for the wait of a fetch, which would hold up its link.
                    _ => asked.with(&FetchResponse {
                        error_code: -1,
                        ..Default::default()
                    }),
                }),
                _ => answer(asked),
            }
        });
        apis
    }

    fn commit(&mut self, partition: i32, offset: i64) {
        let give_up = self.brokers.now().monotonic.plus_ms(2_000);
        self.consumer.commit_offsets(
            vec![(
                TopicPartition {
                    topic: "t".into(),
                    partition,
                },
                CommittedOffset::new(offset),
            )],
            give_up,
        );
    }

    fn outcomes(&mut self) -> Vec<Result<(), ErrorCode>> {
        self.consumer
            .take_commit_outcomes()
            .into_iter()
            .map(|(_, outcome)| outcome)
            .collect()
    }
}

fn commit_response(asked: &Asked, error: ErrorCode) -> Bytes {
    let partitions = vec![OffsetCommitResponsePartition {
        partition_index: 0,
        error_code: error.code(),
    }];
    let topics = vec![OffsetCommitResponseTopic {
        name: "t".into(),
        partitions,
        ..Default::default()
    }];
    asked.with(&OffsetCommitResponse {
        topics,
        ..Default::default()
    })
}

#[test]
fn a_commit_that_is_retried_after_its_topic_was_created_again_names_the_old_topic() {
    let [old, new] = [1, 2].map(Uuid::from_u128);
    let mut group = Group::joined_in(old);
    group.commit(0, 31);
    group.brokers.topic_id = new;
    let mut named = Vec::new();
    group
        .brokers
        .pass(&mut group.consumer, 1_500, |asked| match asked.api {
            ApiKey::OffsetCommit => {
                named.push(
                    OffsetCommitRequest::decode(&mut asked.body, asked.version)
                        .unwrap()
                        .topics[0]
                        .topic_id,
                );

                let error = if named.len() < 12 {
                    ErrorCode::CoordinatorLoadInProgress
                } else {
                    ErrorCode::UnknownTopicId
                };
                Some(commit_response(asked, error))
            }
            ApiKey::Heartbeat => Some(asked.with(&HeartbeatResponse::default())),
            ApiKey::Fetch => Some(asked.with(&FetchResponse {
                error_code: -1,
                ..Default::default()
            })),
            _ => answer(asked),
        });
    assert_eq!(named, [old; 12]);
    assert_eq!(group.outcomes(), [Err(ErrorCode::UnknownTopicOrPartition)]);
}

#[test]
fn a_member_keeps_its_session_and_joins_only_after_its_caller_has_finished() {
    let mut group = Group::joined();
    group.heartbeat_error = ErrorCode::RebalanceInProgress;
    group.pass(600);

    // The caller has not had the news yet, so it cannot have finished.
    group.consumer.finish_revocation();
    assert_eq!(
        group.consumer.take_rebalance(),
        Some(Rebalance::Revoking(vec![TopicPartition {
            topic: "t".into(),
            partition: 0
        }]))
    );
    assert_eq!(group.consumer.poll(10), []);
    assert_eq!(group.pass(1_500), [ApiKey::Heartbeat; 3]);

    group.commit(0, 31);
    group.consumer.finish_revocation();
    group.heartbeat_error = ErrorCode::None;
    let apis = group.pass(100);
    let at = |api| apis.iter().position(|asked| *asked == api).unwrap();
    assert!(at(ApiKey::OffsetCommit) < at(ApiKey::JoinGroup), "{apis:?}");
    assert_eq!(group.outcomes(), [Ok(())]);
    assert_eq!(
        group.consumer.take_rebalance(),
        Some(Rebalance::Assigned(vec![TopicPartition {
            topic: "t".into(),
            partition: 0
        }]))
    );
}

#[test]
fn a_caller_that_does_not_finish_loses_its_partitions_after_max_poll_interval_ms() {
    let mut group = Group::joined();
    group.heartbeat_error = ErrorCode::RebalanceInProgress;
    assert!(!group.pass(3_000).contains(&ApiKey::JoinGroup));
    group.heartbeat_error = ErrorCode::None;
    assert!(group.pass(1_000).contains(&ApiKey::JoinGroup));
    assert_eq!(
        group.consumer.take_rebalance(),
        Some(Rebalance::Lost(vec![TopicPartition {
            topic: "t".into(),
            partition: 0
        }]))
    );
}

#[test]
fn a_transaction_gets_no_offsets_after_a_partition_of_its_records_was_lost() {
    let mut group = Group::joined();
    assert_eq!(group.consumer.poll(1).len(), 1);
    assert_eq!(
        group
            .consumer
            .take_group_offsets()
            .unwrap()
            .unwrap()
            .offsets[0]
            .1,
        31
    );

    assert_eq!(group.consumer.poll(1).len(), 1);
    group.heartbeat_error = ErrorCode::UnknownMemberId;
    group.pass(600);
    assert_eq!(group.consumer.assignment().count(), 1);
    assert_eq!(
        group.consumer.take_group_offsets().unwrap().unwrap_err(),
        ErrorCode::IllegalGeneration
    );
}

#[test]
fn a_retried_commit_is_not_overtaken_and_a_foreign_partition_is_refused() {
    let mut group = Group::joined();
    group.commit_errors = vec![
        ErrorCode::NotCoordinator,
        ErrorCode::CoordinatorLoadInProgress,
    ];
    group.commit(0, 31);
    group.commit(1, 5);
    group.commit(0, 32);
    group.pass(1_000);
    assert_eq!(group.commits, [31, 31, 31, 32]);
    assert_eq!(
        group.outcomes(),
        [Ok(()), Err(ErrorCode::IllegalGeneration), Ok(())]
    );
}

#[test]
fn a_coordinator_that_keeps_failing_is_looked_up_after_a_pause() {
    let mut group = Group::joined();
    group.heartbeat_error = ErrorCode::NotCoordinator;
    let lookups = group
        .pass(1_000)
        .into_iter()
        .filter(|api| *api == ApiKey::FindCoordinator)
        .count();
    assert!((5..=10).contains(&lookups), "{lookups}");
}

#[test]
fn a_held_partition_keeps_its_records_back_until_it_is_resumed() {
    let mut group = Group::joined();
    let partition = TopicPartition::new("t", 0);
    group.consumer.hold(&partition, true);
    assert_eq!(
        (group.consumer.poll(10), group.consumer.position(&partition)),
        (Vec::new(), Some(30))
    );
    group.consumer.hold(&partition, false);
    assert_eq!(group.consumer.poll(10).len(), 2);
}

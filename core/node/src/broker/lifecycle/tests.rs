//! A broker's requests to the controller, and their timing.

use crate::trace::Traces;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Now;
use ottla_log::MemoryStore;
use ottla_protocol::messages::assign_replicas_to_dirs_request;
use ottla_protocol::messages::assign_replicas_to_dirs_response::{
    DirectoryData, PartitionData, TopicData,
};
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::{
    FeatureLevelRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};
use ottla_record::Compressors;

use super::*;
use crate::machine::Effects;
use crate::metadata::{MetadataDelta, MetadataImage};

/// The directories of broker 1.
const DIRECTORIES: [Uuid; 2] = [Uuid([1; 16]), Uuid([2; 16])];
const TOPIC: Uuid = Uuid([3; 16]);

/// Broker 1 of a cluster of two, as its driver sees it.
struct Harness {
    lifecycle: Lifecycle,
    now: Now,
    image: MetadataImage,
    offset: i64,
    /// The requests that the controller has not answered yet.
    asked: Vec<(u64, ControllerRequest)>,
    /// That clients may go, that the controller is to stop, that shards are to stop.
    said: Vec<&'static str>,
}

impl Harness {
    fn new() -> Self {
        Self::of(BrokerConfig::default())
    }

    fn of(config: BrokerConfig) -> Self {
        let mut harness = Self::unregistered(config);
        let response = BrokerRegistrationResponse {
            broker_epoch: 1,
            ..BrokerRegistrationResponse::default()
        };
        harness.answer(ControllerResponse::BrokerRegistration(response));
        harness.publish(&[broker(1)]);
        harness.beat(|_| ());
        harness
    }

    fn unregistered(config: BrokerConfig) -> Self {
        let config = Arc::new(BrokerConfig {
            node_id: 1,
            ..config
        });
        let me = Incarnation {
            incarnation_id: Uuid::ONE,
            directories: DIRECTORIES.to_vec(),
            previous_epoch: -1,
        };
        let published = Published::first(MetadataImage::default(), -1, -1, 0);
        let mut harness = Self {
            lifecycle: Lifecycle::new(config, 1, me, published, false),
            now: Now::default(),
            image: MetadataImage::default(),
            offset: -1,
            asked: Vec::new(),
            said: Vec::new(),
        };
        harness.publish(&[broker(2)]);
        harness
    }

    /// Refuses the registration once a second.
    fn refuse(&mut self, error: ErrorCode, seconds: u32) {
        for _ in 0..seconds {
            let response = BrokerRegistrationResponse {
                error_code: error.code(),
                ..Default::default()
            };
            self.answer(ControllerResponse::BrokerRegistration(response));
            self.wait(1_000);
        }
    }

    fn tell(&mut self, event: LifecycleEvent) {
        let mut store = MemoryStore::new();
        let compressors = Compressors::default();
        let mut effects = Effects::default();
        let mut traces = Traces::default();
        let mut cx = Cx {
            now: self.now,
            store: &mut store,
            compressors: &compressors,
            effects: &mut effects,
            traces: &mut traces,
        };
        self.lifecycle.handle(&mut cx, event);
        self.said.extend(traces.take().iter().map(|_| "fault"));

        for effect in effects.drain() {
            match effect {
                Effect::Tell(Message::Controller(ControllerEvent::Request {
                    token,
                    request,
                    ..
                })) => {
                    self.asked.push((token.request, *request));
                }
                Effect::Tell(Message::Controller(ControllerEvent::Stop)) => {
                    self.said.push("hand over");
                }
                Effect::Tell(Message::Shard(_, ShardEvent::Stop)) => self.said.push("stop"),
                Effect::Relieved => self.said.push("relieved"),
                Effect::Halt { .. } => self.said.push("halt"),
                _ => {}
            }
        }
    }

    fn publish(&mut self, records: &[MetadataRecord]) {
        let before = self.image.clone();
        records
            .iter()
            .for_each(|record| self.image.replay(record).unwrap());
        self.offset += i64::try_from(records.len()).unwrap();
        self.publish_led_by(2, MetadataDelta::between(&before, &self.image, records));
    }

    fn publish_led_by(&mut self, leader_id: i32, delta: MetadataDelta) {
        let image = self.image.clone();
        let offset = self.offset;
        let published = Published {
            image,
            delta,
            offset,
            epoch: 1,
            leader_id,
            kraft_version: 0,
            lost: SmallMap::new(),
            balance: None,
        };
        self.tell(LifecycleEvent::Metadata(Arc::new(published)));
    }

    fn answer(&mut self, response: ControllerResponse) {
        let (request, _) = self.asked.remove(0);
        self.tell(LifecycleEvent::Answered {
            request,
            response: Box::new(response),
        });
    }

    /// Answers the heartbeat that is under way: what it said.
    fn beat(
        &mut self,
        change: impl FnOnce(&mut BrokerHeartbeatResponse),
    ) -> BrokerHeartbeatRequest {
        let Some((_, ControllerRequest::BrokerHeartbeat(said))) = self.asked.first().cloned()
        else {
            panic!("no heartbeat: {:?}", self.asked)
        };
        let mut response = BrokerHeartbeatResponse {
            is_fenced: false,
            ..BrokerHeartbeatResponse::default()
        };
        change(&mut response);
        self.answer(ControllerResponse::BrokerHeartbeat(response));
        said
    }

    /// When the next heartbeat is due, ms from now.
    fn due_ms(&self) -> Option<i64> {
        let due = Machine::<MemoryStore>::deadline(&self.lifecycle)?;
        Some(due.ms_since(self.now.monotonic))
    }

    fn wait(&mut self, ms: i64) {
        self.now.monotonic = self.now.monotonic.plus_ms(ms);
        self.tell(LifecycleEvent::Tick);
    }
}

fn broker(broker_id: i32) -> MetadataRecord {
    let broker_epoch = i64::from(broker_id);
    let log_dirs = vec![DIRECTORIES[0]];
    RegisterBrokerRecord {
        broker_id,
        broker_epoch,
        fenced: false,
        log_dirs,
        ..RegisterBrokerRecord::default()
    }
    .into()
}

fn metadata_version(feature_level: i16) -> MetadataRecord {
    FeatureLevelRecord {
        name: "metadata.version".into(),
        feature_level,
    }
    .into()
}

fn partition(index: i32, directory: Uuid) -> MetadataRecord {
    PartitionRecord {
        partition_id: index,
        topic_id: TOPIC,
        replicas: vec![1, 2],
        isr: vec![1, 2],
        leader: 2,
        directories: vec![directory, DIRECTORIES[1]],
        ..PartitionRecord::default()
    }
    .into()
}

fn fenced(broker_id: i32) -> MetadataRecord {
    let broker_epoch = i64::from(broker_id);
    RegisterBrokerRecord {
        broker_id,
        broker_epoch,
        fenced: true,
        ..RegisterBrokerRecord::default()
    }
    .into()
}

fn leaving(broker_id: i32) -> MetadataRecord {
    let broker_epoch = i64::from(broker_id);
    let fenced = false;
    RegisterBrokerRecord {
        broker_id,
        broker_epoch,
        fenced,
        in_controlled_shutdown: true,
        ..RegisterBrokerRecord::default()
    }
    .into()
}

#[test]
fn heartbeats_are_frequent_enough_for_silence_to_say_something() {
    let mut harness = Harness::new();
    assert_eq!(harness.due_ms(), Some(FAST_INTERVAL_MS));
    harness.wait(FAST_INTERVAL_MS);
    assert_eq!(harness.asked.len(), 1);
}

#[test]
fn a_broker_that_leaves_is_told_at_once_that_its_leaders_are_known() {
    let mut harness = Harness::new();
    harness.publish(&[leaving(2)]);
    let said = harness.beat(|_| ());
    assert_eq!(said.current_metadata_offset, harness.offset);
    assert_eq!(harness.due_ms(), Some(FAST_INTERVAL_MS), "once");
    // Metadata that arrives during a heartbeat triggers the next heartbeat at once.
    harness.wait(FAST_INTERVAL_MS);
    harness.publish(&[leaving(2)]);
    harness.beat(|_| ());
    harness.wait(0);
    assert_eq!(harness.beat(|_| ()).current_metadata_offset, harness.offset);
}

#[test]
fn a_new_controller_is_told_at_once_who_is_there() {
    let mut harness = Harness::new();
    harness.publish_led_by(3, MetadataDelta::default());
    harness.beat(|_| ());
}

#[test]
fn clients_are_served_until_others_lead() {
    let mut harness = Harness::new();
    harness.tell(LifecycleEvent::Leave);
    assert!(harness.beat(|_| ()).want_shut_down);
    assert!(harness.said.is_empty());
    harness.wait(LEAVING_INTERVAL_MS);
    harness.beat(|beat| beat.should_shut_down = true);
    assert_eq!(harness.said, ["relieved", "hand over"]);

    harness.tell(LifecycleEvent::ControllerStopped);
    assert_eq!(
        harness.said,
        ["relieved", "hand over"],
        "clients are sent away first"
    );
    harness.tell(LifecycleEvent::Stop);
    assert_eq!(harness.said, ["relieved", "hand over", "stop"]);
}

#[test]
fn a_broker_does_not_wait_for_a_controller_that_is_gone() {
    let mut harness = Harness::new();
    harness.tell(LifecycleEvent::Leave);
    harness.wait(PATIENCE_MS - 1);
    harness.beat(|_| ());
    harness.wait(PATIENCE_MS - 1);
    assert!(harness.said.is_empty(), "it was answered meanwhile");
    harness.wait(1);
    assert_eq!(harness.said, ["relieved", "hand over"]);
}

#[test]
fn the_last_broker_that_leaves_hardly_waits() {
    for last in [leaving(2), fenced(2)] {
        let mut harness = Harness::new();
        harness.tell(LifecycleEvent::Leave);
        harness.publish(&[last]);
        harness.wait(PATIENCE_OF_THE_LAST_MS);
        assert_eq!(harness.said, ["relieved", "hand over"]);
    }
}

#[test]
fn a_broker_that_was_unregistered_has_nothing_to_leave() {
    let mut harness = Harness::new();
    harness.tell(LifecycleEvent::Leave);
    harness.beat(|beat| beat.error_code = ErrorCode::StaleBrokerEpoch.code());
    assert_eq!(harness.said, ["relieved", "hand over"]);
}

#[test]
fn a_stop_without_a_controlled_shutdown_asks_nobody() {
    let mut harness = Harness::of(BrokerConfig {
        controlled_shutdown_enable: false,
        ..BrokerConfig::default()
    });
    harness.tell(LifecycleEvent::Stop);
    assert!(harness.asked.is_empty());
    harness.tell(LifecycleEvent::ControllerStopped);
    assert_eq!(harness.said, ["relieved", "hand over", "stop"]);
}

#[test]
fn a_stop_leaves_first() {
    let mut harness = Harness::new();
    harness.tell(LifecycleEvent::Stop);
    harness.beat(|beat| beat.should_shut_down = true);
    harness.tell(LifecycleEvent::ControllerStopped);
    assert_eq!(harness.said, ["relieved", "hand over", "stop"]);
    harness.tell(LifecycleEvent::Stop);
    assert_eq!(harness.said.len(), 3, "once");
}

#[test]
fn a_directory_that_fails_is_told_of_at_once_and_for_ever() {
    let mut harness = Harness::new();
    harness.publish(&[metadata_version(30)]);
    harness.tell(LifecycleEvent::DirectoryFailed(DIRECTORIES[1]));
    assert_eq!(harness.due_ms(), Some(30_000), "log.dir.failure.timeout.ms");
    assert_eq!(harness.beat(|_| ()).offline_log_dirs, [DIRECTORIES[1]]);

    harness.wait(FAST_INTERVAL_MS);
    // One that fails while a heartbeat is under way goes with the next, at once.
    harness.tell(LifecycleEvent::DirectoryFailed(DIRECTORIES[0]));
    assert_eq!(harness.beat(|_| ()).offline_log_dirs, [DIRECTORIES[1]]);
    harness.wait(0);
    assert_eq!(harness.beat(|_| ()).offline_log_dirs, DIRECTORIES);
    assert!(harness.said.is_empty());
}

#[test]
fn a_broker_ends_that_cannot_tell_of_a_directory_that_failed() {
    let mut harness = Harness::new();
    harness.publish(&[metadata_version(30)]);
    harness.wait(FAST_INTERVAL_MS);
    harness.tell(LifecycleEvent::DirectoryFailed(DIRECTORIES[1]));
    harness.wait(29_999);
    assert!(harness.said.is_empty());
    harness.wait(1);
    assert_eq!(harness.said, ["halt"], "log.dir.failure.timeout.ms");
}

#[test]
fn heartbeats_of_old_clusters_know_no_directories() {
    let mut harness = Harness::new();
    harness.publish(&[metadata_version(16)]);
    harness.tell(LifecycleEvent::DirectoryFailed(DIRECTORIES[1]));
    assert!(harness.beat(|_| ()).offline_log_dirs.is_empty());
    harness.wait(60_000);
    assert!(harness.said.is_empty(), "there is nothing to tell");
}

#[test]
fn directories_are_registered_once_the_cluster_knows_of_them() {
    let mut harness = Harness::new();
    harness.publish(&[metadata_version(16)]);
    let nameless = RegisterBrokerRecord {
        broker_id: 1,
        broker_epoch: 1,
        incarnation_id: Uuid::ONE,
        fenced: false,
        ..RegisterBrokerRecord::default()
    };
    harness.publish(&[nameless.into()]);
    harness.publish(&[metadata_version(17)]);

    let [(_, ControllerRequest::BrokerRegistration(request))] = &harness.asked[..] else {
        panic!("{:?}", harness.asked)
    };
    assert_eq!(
        (&request.log_dirs[..], request.incarnation_id),
        (&DIRECTORIES[..], Uuid::ONE)
    );
}

#[test]
fn the_controller_is_told_where_replicas_are() {
    let mut harness = Harness::new();
    let topic = TopicRecord {
        name: "t".into(),
        topic_id: TOPIC,
    };
    let unassigned = crate::metadata::topics::DIRECTORY_UNASSIGNED;
    let partitions = [
        partition(0, unassigned),
        partition(1, unassigned),
        partition(2, DIRECTORIES[0]),
    ];
    harness.publish(&[metadata_version(17), topic.into()]);
    harness.publish(&partitions);

    for (index, directory) in [
        (0, DIRECTORIES[0]),
        (1, DIRECTORIES[1]),
        (2, DIRECTORIES[0]),
        (7, DIRECTORIES[0]),
    ] {
        harness.tell(LifecycleEvent::Placed(
            TopicIdPartition {
                topic_id: TOPIC,
                partition: index,
            },
            directory,
        ));
    }

    let asked = |harness: &Harness| -> Vec<(Uuid, Vec<i32>)> {
        let [(_, ControllerRequest::AssignReplicasToDirs(request))] = &harness.asked[..] else {
            panic!("{:?}", harness.asked)
        };
        assert_eq!((request.broker_id, request.broker_epoch), (1, 1));
        let indexes = |directory: &assign_replicas_to_dirs_request::DirectoryData| {
            directory
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .map(|one| one.partition_index)
                .collect()
        };
        request
            .directories
            .iter()
            .map(|directory| (directory.id, indexes(directory)))
            .collect()
    };

    assert_eq!(
        asked(&harness),
        [(DIRECTORIES[0], vec![0])],
        "one request at a time"
    );

    // The controller has not noted it: it is said again, with what has come meanwhile, but for what
    // the metadata knows.
    let said = |error_code| {
        let partitions = vec![PartitionData {
            partition_index: 0,
            error_code,
        }];
        let topics = vec![TopicData {
            topic_id: TOPIC,
            partitions,
        }];
        let directories = vec![DirectoryData {
            id: DIRECTORIES[0],
            topics,
        }];
        ControllerResponse::AssignReplicasToDirs(AssignReplicasToDirsResponse {
            directories,
            ..AssignReplicasToDirsResponse::default()
        })
    };

    harness.answer(said(ErrorCode::UnknownTopicId.code()));
    harness.wait(RETRY_MS);
    assert_eq!(
        asked(&harness),
        [(DIRECTORIES[0], vec![0]), (DIRECTORIES[1], vec![1])]
    );

    harness.answer(said(0));
    harness.wait(RETRY_MS);
    assert_eq!(asked(&harness), [(DIRECTORIES[1], vec![1])]);
}

#[test]
fn a_broker_waits_for_absent_controllers_and_its_earlier_life_but_not_for_a_twin() {
    let mut harness = Harness::unregistered(BrokerConfig::default());
    harness.refuse(ErrorCode::DuplicateBrokerRegistration, 10);
    harness.refuse(ErrorCode::NotController, 100);
    harness.refuse(ErrorCode::DuplicateBrokerRegistration, 10);
    assert!(harness.said.is_empty());
    harness.refuse(ErrorCode::DuplicateBrokerRegistration, 50);
    assert_eq!(harness.said, ["fault"]);
    harness.refuse(ErrorCode::DuplicateBrokerRegistration, 1);
    assert_eq!(harness.said, ["fault", "halt"]);
}

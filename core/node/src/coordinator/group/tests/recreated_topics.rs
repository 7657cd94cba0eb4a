//! Offsets of a topic that was deleted and created again under its name.

use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::records::group::OffsetCommitValue;
use ottla_protocol::records::metadata::TopicRecord;
use ottla_protocol::{ErrorCode, Uuid};

use super::harness::{GROUP, House, Member, commit_request, now, replayed};
use crate::config::BrokerConfig;
use crate::coordinator::group::{GroupConfig, GroupCoordinator, GroupRecord, GroupState};
use crate::coordinator::{ReplayAt, Runtime};
use crate::metadata::{MetadataImage, Published};

const OLD: Uuid = Uuid::from_u128(100);
const NEW: Uuid = Uuid::from_u128(101);

fn with_new_topic() -> Arc<Published> {
    let mut image = MetadataImage::default();
    image.replay(&TopicRecord { name: "t".into(), topic_id: NEW }.into()).unwrap();
    Published::first(image, 9, 0, 0)
}

fn commit(house: &mut House, group: &'static str, topic_id: Uuid) {
    let mut request = commit_request(&Member { group, ..Member::new() }, "t", 50);
    request.topics[0].topic_id = topic_id;
    house.commit_with(request, 9);
}

/// Replaces the coordinator with one that has only ever seen the new topic.
fn load(house: &mut House, state: GroupState) {
    let coordinator =
        GroupCoordinator::in_cluster(GroupConfig::default(), BrokerConfig::default(), with_new_topic());
    house.runtime = Runtime::loaded(coordinator, state, now(0), Rng::from_seed(1));
}

#[test]
fn a_coordinator_that_missed_the_deletion_deletes_only_the_old_offsets() {
    let mut house = House::new();
    let groups = [("old", OLD), ("new", NEW), ("unknown", Uuid::ZERO)];
    for (group, topic_id) in groups {
        commit(&mut house, group, topic_id);
    }
    let state = replayed(&house.log);
    load(&mut house, state);
    house.log.failure = Some(ErrorCode::NotEnoughReplicas);
    house.pass(0);
    assert_eq!(groups.map(|(group, _)| house.committed(group, "t")), [-1, 50, 50]);
    house.pass(GroupConfig::default().offsets_retention_check_interval_ms);
    let stored = replayed(&house.log);
    assert_eq!(groups.map(|(group, _)| stored.offsets().of_group(group).is_some()), [false, true, true]);
}

#[test]
fn a_commit_that_the_deletion_has_overtaken_is_never_fetched() {
    let mut house = House::new();
    load(&mut house, GroupState::default());
    commit(&mut house, GROUP, OLD);
    assert_eq!(house.committed(GROUP, "t"), -1);
    let all = OffsetFetchRequestGroup { group_id: GROUP.into(), topics: None, ..Default::default() };
    assert_eq!(house.fetch(all, false).topics, []);
}

#[test]
fn a_late_sweep_keeps_a_transactions_offset_for_the_new_topic() {
    let mut house = House::new();
    commit(&mut house, GROUP, OLD);
    let mut state = replayed(&house.log);
    let value = OffsetCommitValue { offset: 7, topic_id: NEW, ..Default::default() };
    let at = ReplayAt { offset: 1, timestamp: 0, producer_id: 5, producer_epoch: 0 };
    state.replay(at, &GroupRecord::offset_commit(&GROUP.into(), &"t".into(), 0, value));
    load(&mut house, state);
    house.runtime.coordinator_mut().topics_deleted(now(0).monotonic, ["t".into()]);
    house.pass(0);
    house.runtime.appended_elsewhere(2, |state| state.replay_end_marker(5, true));
    house.runtime.high_watermark_advanced(3);
    assert_eq!(house.committed(GROUP, "t"), 7);
}

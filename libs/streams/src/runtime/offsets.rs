//! A task's offsets in its group, and the marks that are committed with them.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestTopic};
use ottla_protocol::{Str, Uuid};

use super::admin::{Admin, Call};
use crate::serdes::{put_sized, take, take_sized};
use crate::state::Store;
use crate::task::Task;
use crate::{Result, Serde as _};

/// Java's format of an offset's metadata: this byte, the stream time, then numbers by name.
const VERSION: u8 = 2;
/// The numbers that fit into the default of `offset.metadata.max.bytes`, before Base64.
const NUMBERS_BYTES_MAX: usize = 3_000;

/// The stream times of nodes by their names, and the ends of changelogs by their topic ids.
#[derive(Clone, Default)]
pub(super) struct Marks(BTreeMap<String, i64>);

impl Marks {
    pub fn changelog_end(&self, store: &Store) -> i64 {
        self.0.get(&changelog_id(store)).copied().unwrap_or(0)
    }

    /// Adds the numbers of an offset's metadata, and returns its stream time.
    fn read(&mut self, metadata: &str) -> Option<i64> {
        let bytes = BASE64_STANDARD.decode(metadata).ok()?;
        let (1..=VERSION, mut rest) = bytes.split_first()? else { return None };
        let stream_time = i64::from_be_bytes(take(&mut rest).ok()?);
        for _ in 0..take(&mut rest).map_or(0, i32::from_be_bytes) {
            let name = take_sized(&mut rest).and_then(String::deserialize).ok()?;
            let number = self.0.entry(name).or_default();
            *number = i64::from_be_bytes(take(&mut rest).ok()?).max(*number);
        }
        Some(stream_time)
    }
}

fn changelog_id(store: &Store) -> String {
    Uuid::from_u128(store.checkpoint.topic_id).to_string()
}

pub(super) fn metadata(task: &Task) -> Str {
    let times =
        task.node_times.iter().map(|(node, time)| (task.plan.topology.nodes[*node].name.clone(), time));
    let logged = task.stores.iter().filter(|(id, _)| task.plan.changelogs[**id].is_some());
    let ends = logged.filter_map(|(_, store)| {
        Some((changelog_id(store), store.checkpoint.offsets.get(&task.id.partition)?))
    });
    let (mut numbers, mut count) = (Vec::new(), 0_i32);
    for (name, number) in times.chain(ends) {
        if numbers.len() + name.len() < NUMBERS_BYTES_MAX {
            put_sized(&mut numbers, Some(name.as_bytes()));
            numbers.extend(number.to_be_bytes());
            count += 1;
        }
    }
    let stream_time = task.inputs.stream_time().to_be_bytes();
    BASE64_STANDARD.encode([&[VERSION][..], &stream_time, &count.to_be_bytes(), &numbers].concat()).into()
}

/// Gives a task its committed offsets and times, once the group has told them.
pub(super) fn fetch(admin: &mut Admin, ask: &mut Call, task: &mut Task) -> Result<Option<Marks>> {
    let answer = admin.poll_group(ask, 7, |group_id| {
        let partitions = task.inputs.queues.iter().map(|queue| queue.partition.clone());
        let topics =
            partitions.map(|(name, index)| OffsetFetchRequestTopic { name, partition_indexes: vec![index] });
        OffsetFetchRequest {
            group_id,
            topics: Some(topics.collect()),
            require_stable: true,
            ..Default::default()
        }
    })?;
    let Some(answer) = answer else { return Ok(None) };
    let found = || answer.topics.iter().filter_map(|topic| Some((&topic.name, topic.partitions.first()?)));
    let code = found().map(|(_, it)| it.error_code).find(|code| *code != 0).unwrap_or(answer.error_code);
    if !admin.is_accepted(ErrorCode::of(code))? {
        return Ok(None);
    }
    let mut marks = Marks::default();
    for (topic, it) in found().filter(|(_, it)| it.committed_offset >= 0) {
        let queues = task.inputs.queues.iter_mut().filter(|queue| queue.partition.0 == *topic);
        queues.for_each(|queue| {
            (queue.committed, queue.first_epoch) = (Some(it.committed_offset), it.committed_leader_epoch);
        });
        task.inputs.advance(it.metadata.as_ref().and_then(|text| marks.read(text)).unwrap_or(-1));
    }
    let nodes = task.plan.topology.nodes.iter().enumerate();
    task.node_times = nodes.filter_map(|(id, node)| Some((id, *marks.0.get(&node.name)?))).collect();
    Ok(Some(marks))
}

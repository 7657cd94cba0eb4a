//! The metadata and the assignments of Connect's incremental cooperative protocols (KIP-415), byte
//! for byte as Java's workers write them.

use std::collections::BTreeSet;

use bytes::{Buf as _, BufMut as _, Bytes};
use ottla_base::ids::grouped;

use crate::job::Job;

pub(crate) const PROTOCOL_TYPE: &str = "connect";
/// The task number that denotes the connector itself.
const CONNECTOR_TASK: i32 = -1;
/// The error of an assignment whose leader is behind in the config topic.
const CONFIG_MISMATCH: i16 = 1;

/// A value of `connect.protocol`. The discriminant is the protocol version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protocol {
    Compatible = 1,
    /// Requests between workers are signed (KIP-507).
    Sessioned = 2,
}

/// A worker's metadata in its JoinGroup request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) url: String,
    pub(crate) config_offset: i64,
    /// Its last assignment, with all the jobs that it has in `assigned`.
    pub(crate) last: Option<Assignment>,
}

/// The connectors and tasks that the Connect group's leader tells one worker to start or stop. It
/// lists only the changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) has_failed: bool,
    pub(crate) leader: String,
    pub(crate) leader_url: String,
    pub(crate) config_offset: i64,
    pub(crate) assigned: BTreeSet<Job>,
    pub(crate) revoked: BTreeSet<Job>,
    /// The workers join again after this time, if it is not 0.
    pub(crate) delay_ms: i32,
}

impl Protocol {
    pub(crate) const ALL: [Self; 2] = [Self::Sessioned, Self::Compatible];

    /// Returns the rebalance protocol's name, as in `connect.protocol`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Compatible => "compatible",
            Self::Sessioned => "sessioned",
        }
    }

    /// Looks up a Connect rebalance protocol by its name, ignoring case.
    pub(crate) fn by_name(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }
}

impl Member {
    /// Encodes a worker's JoinGroup metadata: its URL, its config offset and its last assignment.
    pub(crate) fn encode(&self, protocol: Protocol) -> Bytes {
        let mut output = Vec::new();
        output.put_i16(protocol as i16);
        put_string(&mut output, &self.url);
        output.put_i64(self.config_offset);
        match self.last.as_ref().map(|last| last.encode(protocol)) {
            Some(last) => {
                put_count(&mut output, last.len());
                output.put(last);
            }
            None => output.put_i32(-1),
        }
        output.into()
    }

    /// Decodes a worker's JoinGroup metadata: its URL, config offset and last assignment. Returns
    /// `None` if it is malformed.
    pub(crate) fn decode(mut input: &[u8]) -> Option<Self> {
        input.try_get_i16().ok()?;
        let url = read_string(&mut input)?;
        let config_offset = input.try_get_i64().ok()?;

        // Version 0 ends here.
        let last = match input
            .try_get_i32()
            .ok()
            .and_then(|length| usize::try_from(length).ok())
        {
            Some(length) => Some(Assignment::decode(input.get(..length)?)?),
            None => None,
        };
        Some(Self {
            url,
            config_offset,
            last,
        })
    }
}

impl Assignment {
    /// Encodes a Connect worker's assignment of connectors and tasks, for SyncGroup.
    pub(crate) fn encode(&self, protocol: Protocol) -> Bytes {
        let mut output = Vec::new();
        output.put_i16(protocol as i16);
        output.put_i16(if self.has_failed { CONFIG_MISMATCH } else { 0 });
        put_string(&mut output, &self.leader);
        put_string(&mut output, &self.leader_url);
        output.put_i64(self.config_offset);
        put_jobs(&mut output, &self.assigned);
        put_jobs(&mut output, &self.revoked);
        output.put_i32(self.delay_ms);
        output.into()
    }

    /// Decodes a Connect worker's assignment of connectors and tasks from a SyncGroup response.
    /// Returns `None` if it is malformed.
    pub(crate) fn decode(mut input: &[u8]) -> Option<Self> {
        input.try_get_i16().ok()?;
        Some(Self {
            has_failed: input.try_get_i16().ok()? != 0,
            leader: read_string(&mut input)?,
            leader_url: read_string(&mut input)?,
            config_offset: input.try_get_i64().ok()?,
            assigned: read_jobs(&mut input)?,
            revoked: read_jobs(&mut input)?,
            delay_ms: input.try_get_i32().unwrap_or(0),
        })
    }
}

/// Writes a string after its length as an `i16`. A string that does not fit is truncated, though
/// callers already limit the length of names and URLs.
fn put_string(output: &mut Vec<u8>, text: &str) {
    let text = &text[..text.floor_char_boundary(i16::MAX as usize)];
    output.put_i16(text.len() as i16);
    output.put(text.as_bytes());
}

/// Writes a length or an item count as a big-endian `i32`, saturating if it does not fit.
fn put_count(output: &mut Vec<u8>, count: usize) {
    output.put_i32(count.try_into().unwrap_or(i32::MAX));
}

/// Encodes connectors and tasks as a list of connector names, each with its task numbers.
/// `CONNECTOR_TASK` stands for the connector itself.
fn put_jobs(output: &mut Vec<u8>, jobs: &BTreeSet<Job>) {
    let numbered = jobs
        .iter()
        .map(|job| (&job.connector, job.task.unwrap_or(CONNECTOR_TASK)));
    let connectors: Vec<_> = grouped(numbered).collect();
    put_count(output, connectors.len());
    for (connector, tasks) in connectors {
        put_string(output, connector);
        put_count(output, tasks.len());
        tasks.into_iter().for_each(|task| output.put_i32(task));
    }
}

/// Reads a UTF-8 string with a 16-bit length, or returns `None` if it is null or malformed.
fn read_string(input: &mut &[u8]) -> Option<String> {
    let length = usize::try_from(input.try_get_i16().ok()?).ok()?;
    str::from_utf8(input.split_off(..length)?)
        .ok()
        .map(str::to_owned)
}

/// Decodes a list of connectors and tasks in Connect's group protocol. A null or missing list is
/// empty.
fn read_jobs(input: &mut &[u8]) -> Option<BTreeSet<Job>> {
    let mut jobs = BTreeSet::new();
    for _ in 0..input.try_get_i32().unwrap_or(0) {
        let connector =
            read_string(input).filter(|name| name.len() <= crate::stores::NAME_BYTES_MAX)?;
        for _ in 0..input.try_get_i32().ok()? {
            let task = Some(input.try_get_i32().ok()?).filter(|task| *task != CONNECTOR_TASK);
            jobs.insert(Job {
                connector: connector.clone(),
                task,
            });
        }
    }
    Some(jobs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_lists_a_connector_as_its_task_minus_one() {
        let assignment = Assignment {
            leader: "m".into(),
            leader_url: "u".into(),
            config_offset: 7,
            assigned: [Job::connector("a"), Job::task("a", 0)].into(),
            delay_ms: 5,
            ..Assignment::default()
        };
        let bytes: &[u8] = b"\0\x02\0\0\0\x01m\0\x01u\0\0\0\0\0\0\0\x07\
            \0\0\0\x01\0\x01a\0\0\0\x02\xff\xff\xff\xff\0\0\0\0\0\0\0\0\0\0\0\x05";
        assert_eq!(assignment.encode(Protocol::Sessioned), bytes);

        let member = Member {
            url: "http://가/".into(),
            config_offset: -1,
            last: Some(assignment),
        };
        assert_eq!(
            Member::decode(&member.encode(Protocol::Compatible)),
            Some(member)
        );
    }

    #[test]
    fn a_member_without_an_assignment_has_none() {
        let member = Member {
            url: "u".into(),
            config_offset: 3,
            last: None,
        };
        let bytes = member.encode(Protocol::Sessioned);
        assert_eq!(Member::decode(&bytes).as_ref(), Some(&member));
        assert_eq!(Member::decode(&bytes[..bytes.len() - 4]), Some(member));
    }
}

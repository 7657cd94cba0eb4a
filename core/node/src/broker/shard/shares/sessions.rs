//! Share sessions: the partitions that each member of a share group fetches from this broker.

use ottla_base::ids::{ConnectionId, TopicIdPartition};
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_protocol::{ErrorCode, Str};

use super::ShareMember;

/// The most partitions in one session.
const PARTITIONS_MAX: usize = 100_000;

/// The change that a ShareFetch or ShareAcknowledge makes to its share session: the session epoch,
/// and the partitions added and forgotten.
#[derive(Clone, Debug)]
pub struct SessionStep {
    pub epoch: i32,
    pub added: Vec<TopicIdPartition>,
    pub forgotten: Vec<TopicIdPartition>,
}

impl SessionStep {
    /// The epoch that opens a session.
    pub const OPEN: i32 = 0;
    /// The epoch that closes a session.
    pub const CLOSE: i32 = -1;
}

/// The node's share sessions, by share group member. They are all kept on one shard, since a member
/// may acknowledge records on a different connection from the one on which it fetched them.
#[derive(Clone, Debug, Default)]
pub(super) struct Sessions(BTreeMap<ShareMember, Session>);

/// One member's share session: its connection, its partitions and the session epoch expected next.
#[derive(Clone, Debug)]
struct Session {
    connection: ConnectionId,
    next_epoch: i32,
    partitions: BTreeSet<TopicIdPartition>,
}

impl Sessions {
    /// Opens, updates or closes a member's share session, according to the epoch in `step`. Returns
    /// the partitions that the session has afterwards.
    pub(crate) fn step(
        &mut self,
        member: &ShareMember,
        connection: ConnectionId,
        step: SessionStep,
        sessions_max: usize,
    ) -> Result<Vec<TopicIdPartition>, ErrorCode> {
        if step.epoch == SessionStep::CLOSE {
            return self
                .0
                .remove(member)
                .map(|_| Vec::new())
                .ok_or(ErrorCode::ShareSessionNotFound);
        }

        if step.epoch == SessionStep::OPEN {
            if self.0.remove(member).is_none() && self.0.len() >= sessions_max {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            self.0.insert(
                member.clone(),
                Session {
                    connection,
                    next_epoch: step.epoch,
                    partitions: BTreeSet::new(),
                },
            );
        }

        let session = self
            .0
            .get_mut(member)
            .ok_or(ErrorCode::ShareSessionNotFound)?;
        if session.next_epoch != step.epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        if session.partitions.len() + step.added.len() > PARTITIONS_MAX {
            return Err(ErrorCode::InvalidRequest);
        }

        session.next_epoch = step.epoch.checked_add(1).unwrap_or(1);
        session.partitions.extend(step.added);
        step.forgotten
            .iter()
            .for_each(|partition| _ = session.partitions.remove(partition));
        Ok(session.partitions.iter().copied().collect())
    }

    /// Tells whether any member of this share group has a share session here.
    pub(crate) fn has_group(&self, group: &Str) -> bool {
        let first = ShareMember {
            group: group.clone(),
            id: Str::default(),
        };
        self.0
            .range(first..)
            .next()
            .is_some_and(|(member, _)| member.group == *group)
    }

    /// Ends the sessions of a closed connection. Returns the groups that have no session left.
    pub(crate) fn connection_closed(&mut self, connection: ConnectionId) -> BTreeSet<Str> {
        let ended = self
            .0
            .extract_if(.., |_, session| session.connection == connection);
        let mut groups: BTreeSet<Str> = ended.map(|(member, _)| member.group).into_set();
        groups.retain(|group| !self.has_group(group));
        groups
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_gone_with_its_last_session() {
        let mut sessions = Sessions::default();
        for (group, id, connection) in [("g", "a", 1), ("g", "b", 2), ("h", "a", 3)] {
            let member = ShareMember {
                group: group.into(),
                id: id.into(),
            };
            let step = SessionStep {
                epoch: SessionStep::OPEN,
                added: Vec::new(),
                forgotten: Vec::new(),
            };
            sessions
                .step(&member, ConnectionId(connection), step, 10)
                .unwrap();
        }

        assert_eq!(sessions.connection_closed(ConnectionId(1)), BTreeSet::new());
        assert_eq!(
            sessions.connection_closed(ConnectionId(2)),
            BTreeSet::from([Str::from("g")])
        );
        assert!(sessions.has_group(&Str::from("h")));
    }
}

//! A thread's own requests: to its group's coordinator, and to leaders.

use std::collections::BTreeSet;

use ottla_base::time::Instant;
use ottla_client::{Destination, Failure, Reply, RequestId, Session, Target, Topics};
use ottla_protocol::messages::FindCoordinatorRequest;
use ottla_protocol::{ErrorCode, Request, Str};

use super::events::Obstacle;
use super::{Event, refused};
use crate::topology::Plan;
use crate::{ErrorKind, Result};

#[derive(Clone)]
pub(super) struct Admin {
    pub session: Session,
    pub group_id: Str,
    pub now: Instant,
    pub coordinator: Option<Target>,
    finding: Ask,
    under_way: BTreeSet<RequestId>,
    /// The replies of this tick. A request whose reply is not taken is sent again.
    replies: Vec<Reply>,
    obstacle: Obstacle,
}

/// A request that is repeated, after a pause, for as long as its owner polls it.
#[derive(Clone, Copy, Default)]
pub(super) struct Ask {
    id: Option<RequestId>,
    pub not_before: Instant,
    /// An attempt has had no answer.
    pub was_lost: bool,
}

impl Ask {
    pub fn is_under_way(&self) -> bool {
        self.id.is_some()
    }
}

impl Admin {
    pub fn new(plan: &Plan) -> Self {
        let mut topics: Vec<Str> = plan.globals.iter().map(|global| global.topic.clone()).collect();
        for it in plan.subtopologies.values() {
            topics.extend(
                it.sources.keys().chain(it.stores.iter().flat_map(|id| &plan.changelogs[*id])).cloned(),
            );
        }
        let mut session = Session::new(plan.settings.consumer.session.clone());
        session.want_topics(Instant(0), Topics::Named(topics), false);
        Self {
            session,
            group_id: plan.settings.application_id.clone(),
            now: Instant(0),
            coordinator: None,
            finding: Ask::default(),
            under_way: BTreeSet::new(),
            replies: Vec::new(),
            obstacle: Obstacle::default(),
        }
    }

    pub fn tick(&mut self, now: Instant, events: &mut Vec<Event>) {
        self.now = now;
        self.session.tick(now);
        self.replies = self.session.take_replies(now);
        self.replies.retain(|reply| self.under_way.remove(&reply.id));
        let trouble =
            self.session.trouble().filter(|_| !self.session.is_ready()).map(|failure| match failure {
                Failure::Disconnected(cause) | Failure::Malformed(cause) => {
                    format!("no broker answers: {cause}")
                }
                _ => "no broker answers".to_owned(),
            });
        self.obstacle.set(trouble, events);
    }

    /// Asks for metadata. It has come when the session's epoch is above the returned one.
    pub fn refresh(&mut self) -> u64 {
        self.session.refresh_soon(self.now);
        self.session.tick(self.now);
        self.session.metadata_epoch()
    }

    /// The count of a topic's partitions; 0 while it is missing.
    pub fn partitions(&self, topic: &Str) -> Result<i32> {
        match self.session.cluster().topics.get(topic).and_then(|it| it.error) {
            Some(error) if !error.is_retriable() => Err(refused(topic, error)),
            _ => Ok(self.session.cluster().partition_count(topic)),
        }
    }

    pub fn leader(&self, (topic, partition): &(Str, i32)) -> Option<Destination> {
        self.session.cluster().leader(topic, *partition).map(|(id, _)| Destination::Node(id))
    }

    /// Sends the request if it is due, or takes its answer.
    pub fn poll<R: Request + crate::Shared>(
        &mut self,
        ask: &mut Ask,
        to: Option<Destination>,
        versions: (i16, i16),
        request: impl FnOnce() -> R,
    ) -> Result<Option<R::Response>> {
        let Some(id) = ask.id else {
            match to {
                _ if self.now < ask.not_before || !self.session.is_ready() => {}
                Some(to) => ask.id = self.session.send(self.now, &to, versions, request()),
                None => self.session.refresh_after_backoff(self.now),
            }
            self.under_way.extend(ask.id);
            return Ok(None);
        };
        if self.under_way.contains(&id) {
            return Ok(None);
        }
        (ask.id, ask.not_before) = (None, self.now.plus_ms(self.session.config().retry_backoff_ms));
        match self.replies.iter().find(|reply| reply.id == id).map(Reply::decode) {
            Some(Ok(answer)) => Ok(Some(answer)),
            Some(Err(Failure::UnsupportedVersion { api })) => Err(ErrorKind::Cluster.because(format!(
                "the broker does not serve {api:?}: streams groups need Ottla or Apache Kafka 4.2"
            ))),
            _ => {
                ask.was_lost = true;
                self.coordinator.take_if(|_| matches!(to, Some(Destination::Coordinator(_))));
                self.session.refresh_after_backoff(self.now);
                Ok(None)
            }
        }
    }

    /// The same with the group's coordinator.
    pub fn poll_group<R: Request + crate::Shared>(
        &mut self,
        ask: &mut Ask,
        version: i16,
        request: impl FnOnce(Str) -> R,
    ) -> Result<Option<R::Response>> {
        if self.coordinator.is_none() {
            self.find_coordinator()?;
        }
        let (to, group_id) = (self.coordinator.clone().map(Destination::Coordinator), self.group_id.clone());
        self.poll(ask, to, (version, version), || request(group_id))
    }

    fn find_coordinator(&mut self) -> Result {
        let (mut ask, key) = (self.finding, self.group_id.clone());
        let found = self.poll(&mut ask, Some(Destination::Any), (1, 3), || FindCoordinatorRequest {
            key,
            ..Default::default()
        })?;
        self.finding = ask;
        if let Some(found) = found
            && self.is_accepted(ErrorCode::of(found.error_code))?
        {
            self.coordinator =
                found.port.try_into().ok().map(|port| Target { host: found.host.detached(), port });
        }
        Ok(())
    }

    /// Judges the coordinator's answer: false if the request has to be repeated.
    pub fn is_accepted(&mut self, error: ErrorCode) -> Result<bool> {
        match error {
            ErrorCode::None => return Ok(true),
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => self.coordinator = None,
            error if error.is_retriable() => {}
            error => return Err(refused(format_args!("group {}", self.group_id), error)),
        }
        Ok(false)
    }
}

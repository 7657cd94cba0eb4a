//! The active controller looks after brokers: their sessions, and the signs that they are gone.

use ottla_base::time::Instant;
use ottla_client::network::Target;
use ottla_log::LogStore;

use super::peers::Look;
use super::{MetadataReplica, Told, suspects};
use crate::config::{is_loopback, is_wildcard};
use crate::effect::Cx;
use crate::metadata::cluster::BrokerRegistration;
use crate::quorum::OpenError;

impl<S: LogStore> MetadataReplica<S> {
    /// When something is due for a broker, or for tokens, which are given to clients of other
    /// brokers; never on a node that is alone with its broker, which lives and dies with it.
    pub(super) fn brokers_deadline(&self) -> Option<Instant> {
        self.log.runtime().filter(|_| !self.is_alone || self.published.brokers().count() > 1)?.deadline()
    }

    /// Looks whether brokers are there whose connection has closed.
    pub(super) fn look_at_suspects(&mut self, cx: &mut Cx<'_, S, impl Told>) -> Result<(), OpenError> {
        let now = cx.now.monotonic;
        if !self.log.leads() || !self.config.ottla_broker_fast_fencing_enable {
            self.suspects.forget();
            self.intervals.forget();
            return Ok(());
        }
        while let Some((broker, epoch)) = self.intervals.take_silent(now) {
            self.lose(cx, broker, epoch)?;
        }
        for id in self.suspects.take_due(now) {
            let broker = self.published.broker(id).filter(|broker| !broker.fenced);
            let listener = &self.config.inter_broker_listener_name;
            let endpoint = broker.and_then(|broker| suspects::endpoint(broker, listener, self.is_local()));
            match endpoint {
                Some(at) => {
                    self.peers.look(now, id, &Target { host: at.host.clone(), port: at.port });
                }
                None => _ = self.suspects.looked(now, id, Look::Answered, true),
            }
        }
        self.take_answers(cx)
    }

    pub(super) fn may_pause(&self, broker: i32) -> bool {
        self.published.broker(broker).is_none_or(BrokerRegistration::may_pause)
    }

    /// Whether the controllers know each other by addresses that lead nowhere but to this machine.
    pub(super) fn is_local(&self) -> bool {
        let (voters, quorum) = (self.quorum().voters(), self.quorum().config());
        // A lone controller on every interface says `localhost` only for want of a name.
        let is_nameless = quorum.static_voters.is_empty()
            && quorum.bootstrap_servers.is_empty()
            && self.config.advertised_controller_listeners.iter().any(|it| is_wildcard(&it.host));
        let mut peers = voters.ids().into_iter().filter_map(|id| voters.peer(id, &quorum.listener));
        !is_nameless && peers.any(|peer| is_loopback(&peer.host))
    }

    /// A broker is gone, or hangs.
    pub(super) fn lose(
        &mut self,
        cx: &mut Cx<'_, S, impl Told>,
        broker: i32,
        epoch: i64,
    ) -> Result<(), OpenError> {
        let Some(runtime) = self.log.runtime_mut() else { return Ok(()) };
        let image = runtime.tip().tip().clone();
        runtime.coordinator_mut().suspect(&image, broker, epoch);
        self.look_after_brokers(cx)
    }

    pub(super) fn look_after_brokers(&mut self, cx: &mut Cx<'_, S, impl Told>) -> Result<(), OpenError> {
        if self.brokers_deadline().is_none_or(|due| due > cx.now.monotonic) {
            return Ok(());
        }
        let effects = self.tick_decisions(cx)?;
        self.carry_out(cx, effects.into())
    }
}

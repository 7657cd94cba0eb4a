//! Stops an application whose cluster does not give it transactions, with the cause and the cure.
//!
//! A cluster that cannot create its transaction log only answers that no coordinator is available,
//! as it does during an election. So a thread that has waited asks whether that topic exists.

use ottla_base::time::Instant;
use ottla_client::Destination;
use ottla_client::producer::TransactionStatus;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};

use super::StreamThread;
use super::admin::Call;
use crate::{ErrorKind, Result};

const TRANSACTION_TOPIC: &str = "__transaction_state";
/// The time that a cluster has to create its transaction log.
const CREATION_MS: i64 = 5_000;
const WITHOUT_TRANSACTIONS: &str =
    "Or set processing.guarantee=at_least_once, with which a crash can repeat results";

/// A thread's wait for its first transactional producer.
#[derive(Clone, Copy, Default)]
pub(super) struct TransactionWait {
    since: Option<Instant>,
    call: Call,
}

impl StreamThread {
    /// Fails if the first transactional producer is refused, if the cluster has no transaction log,
    /// or if the producer is not ready within `max.block.ms`.
    pub(super) fn check_transactions(&mut self) -> Result {
        let Some(wait) = &mut self.transaction_wait else {
            return Ok(());
        };
        let settings = &self.plan.settings;
        match self.writer.producer.transaction_status() {
            Some(TransactionStatus::Busy) => {}
            Some(TransactionStatus::Failed(ErrorCode::TransactionalIdAuthorizationFailed)) => {
                return Err(ErrorKind::Cluster.because(format!(
                    "exactly-once processing needs Write on the transactional ids that begin with \
                     {0}-. Grant it: kafka-acls --add --allow-principal User:NAME --operation Write \
                     --transactional-id {0}- --resource-pattern-type prefixed. {WITHOUT_TRANSACTIONS}",
                    settings.application_id
                )));
            }
            _ => {
                self.transaction_wait = None;
                return Ok(());
            }
        }

        // The time in which the group is unavailable too does not count.
        let now = self.now.monotonic;
        if self.tasks.is_empty() || !self.member.has_lease(now) {
            *wait = TransactionWait::default();
            return Ok(());
        }
        let waited_ms = now.ms_since(*wait.since.get_or_insert(now));
        if waited_ms < CREATION_MS {
            return Ok(());
        }

        let request = || MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(TRANSACTION_TOPIC.into()),
                ..Default::default()
            }]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let anywhere = Some(Destination::Any);
        let response = self
            .admin
            .poll(&mut wait.call, anywhere, (4, 12), request)?;
        let is_missing = response
            .iter()
            .flat_map(|response| &response.topics)
            .any(|topic| ErrorCode::of(topic.error_code) == ErrorCode::UnknownTopicOrPartition);
        if is_missing || waited_ms > settings.producer.max_block_ms {
            return Err(ErrorKind::Cluster.because(format!(
                "exactly-once processing needs transactions, and the cluster has no transaction \
                 coordinator. With fewer than three brokers, lower their \
                 transaction.state.log.replication.factor and transaction.state.log.min.isr. \
                 {WITHOUT_TRANSACTIONS}"
            )));
        }
        Ok(())
    }
}

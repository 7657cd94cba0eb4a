//! [`OwnRegistration`]: how a controller makes itself known to the active one (KIP-919).

use ottla_base::time::Instant;
use ottla_protocol::Uuid;
use ottla_protocol::messages::ControllerRegistrationRequest;
use ottla_protocol::messages::controller_registration_request::{Feature, Listener};
use ottla_protocol::records::metadata::RegisterControllerRecord;

/// Pause after an attempt that failed, ms.
const RETRY_MS: i64 = 100;
/// How long a registration that was accepted may take to arrive in the metadata, ms.
const ARRIVES_WITHIN_MS: i64 = 5_000;

/// The state of this controller's attempts to register itself with the active controller: its
/// incarnation id and the time of the next retry.
#[derive(Clone, Debug)]
pub(crate) struct OwnRegistration {
    incarnation_id: Uuid,
    /// When to try again; `None` while there is nothing to do.
    retry_at: Option<Instant>,
}

impl OwnRegistration {
    /// Creates the state that tracks this controller's registration with the active controller.
    /// `incarnation_id` identifies this run of the process.
    pub(crate) fn new(incarnation_id: Uuid) -> Self {
        Self {
            incarnation_id,
            retry_at: None,
        }
    }

    /// Returns the id of this run of the controller.
    pub(crate) fn incarnation_id(&self) -> Uuid {
        self.incarnation_id
    }

    /// Stops retrying this node's registration. Call it once the registration is in the metadata,
    /// or if there is no controller to ask.
    pub(crate) fn done(&mut self) {
        self.retry_at = None;
    }

    /// Tells whether this controller may send its own registration now, that is, whether any retry
    /// backoff has passed.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.retry_at.is_none_or(|at| at <= now)
    }

    /// Records that this controller has sent its registration request, and schedules a retry after
    /// `timeout_ms`.
    pub(crate) fn sent(&mut self, now: Instant, timeout_ms: i64) {
        self.retry_at = Some(now.plus_ms(timeout_ms));
    }

    /// Schedules this controller's next attempt to register, after a response from the active
    /// controller. Even an accepted registration is retried if it does not appear in the metadata
    /// in time.
    pub(crate) fn answered(&mut self, now: Instant, is_accepted: bool) {
        self.retry_at = Some(now.plus_ms(if is_accepted {
            ARRIVES_WITHIN_MS
        } else {
            RETRY_MS
        }));
    }

    /// Returns when this controller should next retry its own registration, if at all.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }
}

/// Builds a ControllerRegistration request with the same contents as `record`.
pub(crate) fn request(record: RegisterControllerRecord) -> ControllerRegistrationRequest {
    let listeners = record.end_points.into_iter().map(|endpoint| Listener {
        name: endpoint.name,
        host: endpoint.host,
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
    });
    let features = record.features.into_iter().map(|feature| Feature {
        name: feature.name,
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
    });
    ControllerRegistrationRequest {
        controller_id: record.controller_id,
        incarnation_id: record.incarnation_id,
        zk_migration_ready: record.zk_migration_ready,
        listeners: listeners.collect(),
        features: features.collect(),
    }
}

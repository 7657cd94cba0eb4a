//! Refused broker registrations: when the reason is logged, and when the broker gives up.

use crate::trace::TraceEvent;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_protocol::ErrorCode;

use crate::config::BrokerConfig;
use crate::machine::{Cx, Effect};
use crate::metadata::MetadataImage;

/// A record of how long the controller has kept refusing this broker's registration. An unavailable
/// controller is no refusal: the broker waits for it indefinitely.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Refusals {
    since: Option<Instant>,
    are_told: bool,
}

impl Refusals {
    /// Handles the result of a registration. Logs a refusal once, and halts the node if refusals
    /// last for `initial.broker.registration.timeout.ms`.
    pub(super) fn handle_result<S: LogStore>(
        &mut self,
        cx: &mut Cx<'_, S>,
        config: &BrokerConfig,
        image: &MetadataImage,
        error: ErrorCode,
    ) {
        let Some(reason) = reason(config, image, error) else {
            *self = Self::default();
            return;
        };
        let now = cx.now.monotonic;
        let refused_ms = now.ms_since(*self.since.get_or_insert(now));

        // After a crash, the broker's previous incarnation holds the id until its session expires.
        let is_passing = error == ErrorCode::DuplicateBrokerRegistration
            && conflicting_address(config, image).is_none()
            && refused_ms <= 2 * i64::from(config.broker_session_timeout_ms);
        if is_passing {
            return;
        }

        if refused_ms >= config.initial_broker_registration_timeout_ms.into() {
            cx.effects.push(Effect::Halt { reason });
        } else if !std::mem::replace(&mut self.are_told, true) {
            cx.traces.fault(TraceEvent::NodeRefused { reason });
        }
    }
}

/// Explains a refused registration to the operator; `None` for an error without a known cause.
fn reason(config: &BrokerConfig, image: &MetadataImage, error: ErrorCode) -> Option<String> {
    let cause = match error {
        ErrorCode::DuplicateBrokerRegistration => {
            let place = conflicting_address(config, image)
                .unwrap_or_else(|| "the same advertised address".into());
            let id = config.node_id;
            &format!(
                "node.id={id} is taken: the broker at {place} has it. Each broker needs a number of its own"
            )
        }
        ErrorCode::InvalidRegistration => {
            "log.dirs: another broker has a directory with the same directory.id. Format a new one instead of a copy"
        }
        ErrorCode::UnsupportedVersion => {
            "the cluster has a feature level that this broker lacks: kafka-features describe lists them"
        }
        _ => return None,
    };
    Some(format!("{cause} ({})", error.name()))
}

/// Looks for a sign that another process uses this broker's id. Returns a `host:port` that is
/// registered under the id but that this broker does not advertise.
fn conflicting_address(config: &BrokerConfig, image: &MetadataImage) -> Option<String> {
    let own = &config.advertised_listeners;
    let mut endpoints = image.broker(config.node_id)?.endpoints.iter();
    let other = endpoints.find(|endpoint| {
        !own.iter()
            .any(|own| *own.host == *endpoint.host && own.port == endpoint.port)
    })?;
    Some(format!("{}:{}", other.host, other.port))
}

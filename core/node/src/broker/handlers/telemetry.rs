//! GetTelemetrySubscriptions and PushTelemetry: client metrics (KIP-714). They are always answered,
//! as in Apache Kafka, but advertised only with `ottla.client.telemetry.enable`.

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse,
};
use ottla_record::compression::{DecompressError, DecompressionLimits};
use ottla_record::{CompressionType, Compressors};

use super::{Env, Handled, Outcome};
use crate::broker::request::Request;
use crate::broker::telemetry::Push;
use crate::machine::Effect;
use crate::metrics::clients::{Pushed, read};

/// The compression types that clients may push with, in order of preference.
const ACCEPTED: [CompressionType; 4] = [
    CompressionType::Zstd,
    CompressionType::Lz4,
    CompressionType::Gzip,
    CompressionType::Snappy,
];

/// Handles a GetTelemetrySubscriptions request.
pub(crate) fn subscriptions<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let asked: GetTelemetrySubscriptionsRequest = request.decode(body)?;
    let configs = &env.published.image.configs;
    let wanted = env.telemetry.subscribe(
        env.cx.now.monotonic,
        asked.client_instance_id,
        &request.context,
        configs,
    );
    let response = match wanted {
        Ok((client_instance_id, subscription)) => GetTelemetrySubscriptionsResponse {
            client_instance_id,
            subscription_id: subscription.id,
            accepted_compression_types: ACCEPTED.map(|kind| kind as i8).to_vec(),
            push_interval_ms: subscription.interval_ms,
            telemetry_max_bytes: env.config.telemetry_max_bytes,
            delta_temporality: true,
            requested_metrics: subscription.metrics.clone(),
            ..GetTelemetrySubscriptionsResponse::default()
        },
        Err(error) => GetTelemetrySubscriptionsResponse {
            error_code: error.code(),
            ..Default::default()
        },
    };
    Ok(Outcome::Reply(request.respond(&response, [])))
}

/// Handles a PushTelemetry request: validates the client's metrics, and passes them on if client
/// telemetry is enabled.
pub(crate) fn push<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let pushed: PushTelemetryRequest = request.decode(body)?;
    let bytes_max = usize::try_from(env.config.telemetry_max_bytes).unwrap_or(0);
    let compression = CompressionType::from_id(pushed.compression_type.into());
    let push = Push {
        instance: pushed.client_instance_id,
        subscription_id: pushed.subscription_id,
        is_terminating: pushed.terminating,
        bytes: pushed.metrics.len(),
        is_compression_known: compression.is_some(),
    };
    let configs = &env.published.image.configs;
    let judged = env.telemetry.push(
        env.cx.now.monotonic,
        push,
        bytes_max,
        &request.context,
        configs,
    );

    let judged = judged.and_then(|()| match compression {
        Some(compression) if env.config.ottla_client_telemetry_enable => {
            let limits = DecompressionLimits {
                bytes_max,
                ..DecompressionLimits::default()
            };
            let compressors = Compressors {
                limits,
                ..*env.cx.compressors
            };
            let data = compressors
                .decompress(compression, &pushed.metrics)
                .map_err(|error| match error {
                    DecompressError::TooLarge { .. } => ErrorCode::TelemetryTooLarge,
                    DecompressError::Corrupt => ErrorCode::InvalidRecord,
                })?;
            let samples = read(data).map_err(|_| ErrorCode::InvalidRecord)?;
            let client_id = request.context.client_id.clone().unwrap_or_default();
            let pushed = Pushed {
                client_id,
                instance: pushed.client_instance_id,
                samples,
            };
            env.cx.effects.push(Effect::Pushed(Box::new(pushed)));
            Ok(())
        }
        _ => Ok(()),
    });

    let error_code = judged.err().unwrap_or(ErrorCode::None).code();
    let response = PushTelemetryResponse {
        error_code,
        ..PushTelemetryResponse::default()
    };
    Ok(Outcome::Reply(request.respond(&response, [])))
}

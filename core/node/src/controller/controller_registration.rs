//! ControllerRegistration (KIP-919) and UnregisterController.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::UnregisterControllerResponse;
use ottla_protocol::messages::controller_registration_request::ControllerRegistrationRequest;
use ottla_protocol::messages::controller_registration_response::ControllerRegistrationResponse;
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::{
    RegisterControllerRecord, UnregisterControllerRecord, register_controller_record,
};

use super::cluster::Cluster;
use crate::metadata::MetadataImage;
use crate::request::ApiError;

/// Handles ControllerRegistration. Returns the record that stores the controller's listeners and
/// supported features, and the response.
pub(crate) fn controller_registration(
    image: &MetadataImage,
    request: &ControllerRegistrationRequest,
) -> (Vec<MetadataRecord>, ControllerRegistrationResponse) {
    if !image
        .features
        .metadata_version()
        .has_controller_registrations()
    {
        let (error_code, error_message) = ApiError::split(Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            "The current MetadataVersion is too old to support controller registrations.",
        )));
        return (
            Vec::new(),
            ControllerRegistrationResponse {
                throttle_time_ms: 0,
                error_code,
                error_message,
            },
        );
    }

    let end_points =
        request
            .listeners
            .iter()
            .map(|listener| register_controller_record::ControllerEndpoint {
                name: listener.name.detached(),
                host: listener.host.detached(),
                port: listener.port,
                security_protocol: listener.security_protocol,
            });
    let features =
        request
            .features
            .iter()
            .map(|feature| register_controller_record::ControllerFeature {
                name: feature.name.detached(),
                min_supported_version: feature.min_supported_version,
                max_supported_version: feature.max_supported_version,
            });

    let record = RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: request.incarnation_id,
        zk_migration_ready: false,
        end_points: end_points.collect(),
        features: features.collect(),
    };
    let response = ControllerRegistrationResponse {
        throttle_time_ms: 0,
        error_code: 0,
        error_message: None,
    };
    (vec![record.into()], response)
}

/// Removes a controller's registration, so that its supported features no longer block an upgrade.
/// A controller that is still running registers again.
pub(super) fn unregister_controller(
    cluster: Cluster<'_>,
    controller_id: i32,
) -> (Vec<MetadataRecord>, UnregisterControllerResponse) {
    let (error_code, sentence) = if controller_id == cluster.config.node_id {
        (
            ErrorCode::InvalidRequest.code(),
            "Controller cannot unregister itself while it is active.".into(),
        )
    } else if !cluster
        .image
        .features
        .metadata_version()
        .has_controller_unregistration()
    {
        let sentence =
            "The current MetadataVersion is too old to support controller unregistration.";
        (ErrorCode::UnsupportedVersion.code(), sentence.into())
    } else if cluster
        .image
        .controllers()
        .all(|controller| controller.id != controller_id)
    {
        let sentence = format!("Controller ID {controller_id} is not currently registered.");
        (ErrorCode::ControllerIdNotRegistered.code(), sentence.into())
    } else {
        return (
            vec![UnregisterControllerRecord { controller_id }.into()],
            Default::default(),
        );
    };

    let error_message = Some(sentence);
    (
        Vec::new(),
        UnregisterControllerResponse {
            throttle_time_ms: 0,
            error_code,
            error_message,
        },
    )
}

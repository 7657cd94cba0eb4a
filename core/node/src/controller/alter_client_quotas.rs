//! AlterClientQuotas (KIP-546).

use core::net::IpAddr;

use ottla_base::tree::BTreeMap;
use ottla_base::tree::IntoTree as _;
use ottla_protocol::messages::alter_client_quotas_request::{AlterClientQuotasRequest, OpData};
use ottla_protocol::messages::alter_client_quotas_response::{
    self, AlterClientQuotasResponse, EntryData as Altered,
};
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::{ClientQuotaRecord, client_quota_record};
use ottla_protocol::{ErrorCode, Str};

use crate::config::{self, ConfigType, Scope};
use crate::metadata::MetadataImage;
use crate::metadata::quotas::QuotaEntity;
use crate::request::ApiError;

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

/// Decides which quotas change. A repeated entity is refused, but its first entry still takes
/// effect, as in Kafka.
pub(crate) fn alter_client_quotas(
    image: &MetadataImage,
    request: &AlterClientQuotasRequest,
) -> (Vec<MetadataRecord>, AlterClientQuotasResponse) {
    let mut records = Vec::new();
    let mut outcomes: Vec<(QuotaEntity, Result<(), ApiError>)> = Vec::new();
    let mut places = BTreeMap::new();
    for entry in &request.entries {
        let entity: QuotaEntity = entry
            .entity
            .iter()
            .map(|part| {
                (
                    part.entity_type.detached(),
                    part.entity_name.as_ref().map(Str::detached),
                )
            })
            .into_map();
        let place = *places.entry(entity.clone()).or_insert(outcomes.len());
        let known = outcomes.get_mut(place);
        let ops: BTreeMap<&Str, &OpData> = entry.ops.iter().map(|op| (&op.key, op)).into_map();

        if known.is_some() || ops.len() < entry.ops.len() {
            let refused = Err(invalid_request(format!(
                "Ignoring duplicate entity {}",
                format_entity(&entity)
            )));
            match known {
                Some((_, outcome)) => *outcome = refused,
                None => outcomes.push((entity, refused)),
            }
            continue;
        }
        let outcome = alter(image, &entity, &ops).map(|mut written| records.append(&mut written));
        outcomes.push((entity, outcome));
    }

    if request.validate_only {
        records.clear();
    }

    let entries = outcomes.into_iter().map(|(entity, outcome)| {
        let (error_code, error_message) = ApiError::split(outcome);
        let part = |(entity_type, entity_name)| alter_client_quotas_response::EntityData {
            entity_type,
            entity_name,
        };
        Altered {
            error_code,
            error_message,
            entity: entity.into_iter().map(part).collect(),
        }
    });
    (
        records,
        AlterClientQuotasResponse {
            throttle_time_ms: 0,
            entries: entries.collect(),
        },
    )
}

/// Validates one entity's quota operations, and returns the records for those that change
/// something.
fn alter(
    image: &MetadataImage,
    entity: &QuotaEntity,
    ops: &BTreeMap<&Str, &OpData>,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let scope = check_entity(entity)?;
    let current = image.client_quotas.entities.get(entity);
    let record = |key: &Str, value: f64, remove: bool| {
        let part =
            |(entity_type, entity_name): (&Str, &Option<Str>)| client_quota_record::EntityData {
                entity_type: entity_type.clone(),
                entity_name: entity_name.clone(),
            };
        let entity = entity.iter().map(part).collect();
        ClientQuotaRecord {
            entity,
            key: key.detached(),
            value,
            remove,
        }
        .into()
    };

    let mut records = Vec::new();
    for (key, op) in ops {
        let before = current.and_then(|quotas| quotas.get(*key)).copied();
        if op.remove {
            records.extend(before.map(|_| record(key, 0.0, true)));
            continue;
        }
        check_value(scope, key, op.value)?;
        if before != Some(op.value) {
            records.push(record(key, op.value, false));
        }
    }
    Ok(records)
}

/// Validates a client quota entity, and returns which set of quota keys applies to it: those for IP
/// addresses, or those for users and client ids.
fn check_entity(entity: &QuotaEntity) -> Result<Scope, ApiError> {
    for (kind, name) in entity {
        if ![USER, CLIENT_ID, IP].contains(&&**kind) {
            return Err(invalid_request(format!(
                "Unhandled client quota entity type: {kind}"
            )));
        }
        if name.as_deref() == Some("") {
            return Err(invalid_request(format!("Empty {kind} not supported")));
        }
    }

    match entity.get(IP) {
        None if entity.is_empty() => Err(invalid_request("Invalid empty client quota entity".to_owned())),
        None => Ok(Scope::ClientQuota),
        Some(_) if entity.len() > 1 => Err(invalid_request(
            "Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId"
                .to_owned(),
        )),
        // Kafka would resolve a host name. The core has no resolver, so it takes only addresses.
        Some(Some(address)) if address.parse::<IpAddr>().is_err() => {
            Err(invalid_request(format!("{address} is not a valid IP or resolvable host.")))
        }
        Some(_) => Ok(Scope::IpQuota),
    }
}

/// Checks that `key` is a quota key of `scope`, and that `value` is positive, finite and fits the
/// key's type.
fn check_value(scope: Scope, key: &Str, value: f64) -> Result<(), ApiError> {
    let Some(known) = config::key(scope, key) else {
        return Err(invalid_request(format!("Invalid configuration key {key}")));
    };
    if !value.is_finite() {
        return Err(invalid_request(format!(
            "Quota {key} must be a finite number"
        )));
    }

    if value <= 0.0 {
        return Err(invalid_request(format!(
            "Quota {key} must be greater than 0"
        )));
    }

    let (most, name) = match known.config_type {
        ConfigType::Int => (f64::from(i32::MAX), "an INT"),
        ConfigType::Long => (i64::MAX as f64, "a LONG"),
        _ => return Ok(()),
    };
    if value > most {
        return Err(invalid_request(format!(
            "Proposed value for {key} is too large for {name}."
        )));
    }

    if (value % 1.0).abs() > 1e-6 {
        return Err(invalid_request(format!(
            "{key} cannot be a fractional value."
        )));
    }
    Ok(())
}

/// Builds an `INVALID_REQUEST` error with this message.
fn invalid_request(sentence: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, sentence)
}

/// Formats a quota entity as Kafka does, such as `ClientQuotaEntity(entries={user=alice})`.
fn format_entity(entity: &QuotaEntity) -> String {
    let part = |(kind, name): (&Str, &Option<Str>)| {
        format!("{kind}={}", name.as_deref().unwrap_or("null"))
    };
    let parts: Vec<String> = entity.iter().map(part).collect();
    format!("ClientQuotaEntity(entries={{{}}})", parts.join(", "))
}

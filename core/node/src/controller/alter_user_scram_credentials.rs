//! AlterUserScramCredentials (KIP-554, KIP-900).

use ottla_base::tree::BTreeMap;
use ottla_base::tree::btree_map::Entry;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_protocol::messages::alter_user_scram_credentials_response::{
    AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
};
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::{
    RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};
use ottla_protocol::{Bytes, ErrorCode, Str};

use crate::metadata::MetadataImage;
use crate::request::ApiError;
use crate::security::scram::{ITERATIONS, Scram};

const SCRAM_SHA_256: i8 = 1;
const SCRAM_SHA_512: i8 = 2;

/// Decides which credentials change. A user named more than once in the request is left unchanged.
pub(crate) fn alter_user_scram_credentials(
    image: &MetadataImage,
    request: &AlterUserScramCredentialsRequest,
) -> (Vec<MetadataRecord>, AlterUserScramCredentialsResponse) {
    let mut outcomes: BTreeMap<Str, Result<MetadataRecord, ApiError>> = BTreeMap::new();
    let deletions = request
        .deletions
        .iter()
        .map(|one| (&one.name, delete(image, one)));
    let upsertions = request
        .upsertions
        .iter()
        .map(|one| (&one.name, upsert(one)));

    for (user, outcome) in deletions.chain(upsertions) {
        match outcomes.entry(user.detached()) {
            Entry::Vacant(vacant) => {
                vacant.insert(check_support(image).and(outcome));
            }
            Entry::Occupied(mut said) if said.get().is_ok() => {
                let sentence = "A user credential cannot be altered twice in the same request";
                _ = said.insert(Err(ApiError::new(ErrorCode::DuplicateResource, sentence)));
            }
            Entry::Occupied(_) => {}
        }
    }

    let mut records = Vec::new();
    let results = outcomes.into_iter().map(|(user, outcome)| {
        let (error_code, error_message) =
            ApiError::split(outcome.map(|record| records.push(record)));
        AlterUserScramCredentialsResult {
            user,
            error_code,
            error_message,
        }
    });
    let results = results.collect();
    (
        records,
        AlterUserScramCredentialsResponse {
            throttle_time_ms: 0,
            results,
        },
    )
}

/// Fails with `UNSUPPORTED_VERSION` if the cluster's `metadata.version` does not support SCRAM.
fn check_support(image: &MetadataImage) -> Result<(), ApiError> {
    if image.features.metadata_version().has_scram() {
        return Ok(());
    }
    let sentence = "The current metadata.version does not support SCRAM";
    Err(ApiError::new(ErrorCode::UnsupportedVersion, sentence))
}

/// Builds the record that removes a user's SCRAM credential. Fails if the request is invalid or the
/// credential does not exist.
fn delete(
    image: &MetadataImage,
    asked: &ScramCredentialDeletion,
) -> Result<MetadataRecord, ApiError> {
    check(&asked.name, asked.mechanism)?;
    if !image
        .scram
        .contains_key(&(asked.mechanism, asked.name.clone()))
    {
        let sentence = "Attempt to delete a user credential that does not exist";
        return Err(ApiError::new(ErrorCode::ResourceNotFound, sentence));
    }
    let name = asked.name.detached();
    let mechanism = asked.mechanism;
    Ok(RemoveUserScramCredentialRecord { name, mechanism }.into())
}

/// Validates a new or changed SCRAM credential, and builds the record that stores it.
fn upsert(asked: &ScramCredentialUpsertion) -> Result<MetadataRecord, ApiError> {
    check(&asked.name, asked.mechanism)?;
    let unacceptable =
        |sentence: &str| Err(ApiError::new(ErrorCode::UnacceptableCredential, sentence));
    let known = embedded_keys(asked);
    let iterations = if known.is_some() {
        asked.iterations.saturating_neg()
    } else {
        asked.iterations
    };
    if iterations < *ITERATIONS.start() {
        return unacceptable("Too few iterations");
    }

    if iterations > *ITERATIONS.end() {
        return unacceptable("Too many iterations");
    }

    let (stored_key, server_key) =
        known.unwrap_or_else(|| Scram::numbered(asked.mechanism).keys(&asked.salted_password));
    let record = UserScramCredentialRecord {
        name: asked.name.detached(),
        mechanism: asked.mechanism,
        salt: Bytes::copy_from_slice(&asked.salt),
        stored_key,
        server_key,
        iterations,
    };
    Ok(record.into())
}

/// Checks that the user name is not empty and the SCRAM mechanism is known.
fn check(user: &str, mechanism: i8) -> Result<(), ApiError> {
    if user.is_empty() {
        return Err(ApiError::new(
            ErrorCode::UnacceptableCredential,
            "Username must not be empty",
        ));
    }

    if ![SCRAM_SHA_256, SCRAM_SHA_512].contains(&mechanism) {
        return Err(ApiError::new(
            ErrorCode::UnsupportedSaslMechanism,
            "Unknown SCRAM mechanism",
        ));
    }
    Ok(())
}

/// Returns the SCRAM stored key and server key, if the request carries them in place of a salted
/// password. Ottla sends such requests on behalf of ZooKeeper clients. A negative iteration count
/// marks them, and cannot occur in a request that Apache Kafka accepts.
fn embedded_keys(asked: &ScramCredentialUpsertion) -> Option<(Bytes, Bytes)> {
    let length = if asked.mechanism == SCRAM_SHA_256 {
        32
    } else {
        64
    };
    let (stored, server) = asked.salted_password.split_at_checked(length)?;
    let is_meant = asked.iterations < 0 && server.len() == length;
    is_meant.then(|| {
        (
            Bytes::copy_from_slice(stored),
            Bytes::copy_from_slice(server),
        )
    })
}

//! CreateAcls and DeleteAcls (KIP-140, KIP-290, KIP-801). The brokers enforce the ACLs.

use ottla_auth::subnet;
use ottla_base::rng::Rng;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_protocol::messages::create_acls_response::{AclCreationResult, CreateAclsResponse};
use ottla_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use ottla_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsResponse,
};
use ottla_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use ottla_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::RemoveAccessControlEntryRecord;

use super::acl_filters::FilterIndex;
use crate::metadata::MetadataImage;
use crate::metadata::acls::{
    Acl, OPERATIONS, PATTERN_TYPES, PERMISSION_TYPES, RESOURCE_TYPES, named,
};
use crate::request::ApiError;

const UNKNOWN: i8 = 0;

const CLUSTER: i8 = 4;
const CLUSTER_NAME: &str = "kafka-cluster";

/// Handles CreateAcls. Returns the records that add the valid ACLs which do not exist yet, and the
/// response.
pub(crate) fn create_acls(
    image: &MetadataImage,
    rng: &mut Rng,
    request: &CreateAclsRequest,
) -> (Vec<MetadataRecord>, CreateAclsResponse) {
    let mut known = BTreeSet::new();
    let mut looked_up = BTreeSet::new();
    let mut records = Vec::new();
    let mut results = Vec::with_capacity(request.creations.len());
    for creation in &request.creations {
        let outcome = check_creation(creation)
            .and_then(|()| check_host(image, &creation.host))
            .map(|()| {
                let acl = acl_from_creation(creation);
                if looked_up.insert((
                    acl.resource_type,
                    &creation.resource_name,
                    &creation.principal,
                )) {
                    let patterns = image
                        .acl_index
                        .patterns_of(acl.resource_type, &creation.resource_name);
                    let own = patterns.filter_map(|pattern| pattern.get(&acl.principal));
                    let same_name = own.filter(|acls| {
                        acls.first()
                            .is_some_and(|(_, first)| first.resource_name == acl.resource_name)
                    });
                    known.extend(same_name.flat_map(|acls| acls.values().cloned()));
                }

                if known.insert(acl.clone()) {
                    records.push(acl.to_record(rng.uuid()).into());
                }
            });

        let (error_code, error_message) = ApiError::split(outcome);
        results.push(AclCreationResult {
            error_code,
            error_message,
        });
    }

    (
        records,
        CreateAclsResponse {
            throttle_time_ms: 0,
            results,
        },
    )
}

/// Converts an entry of a CreateAcls request to an ACL.
fn acl_from_creation(creation: &AclCreation) -> Acl {
    Acl {
        resource_type: creation.resource_type,
        resource_name: creation.resource_name.detached(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.detached(),
        host: creation.host.detached(),
        operation: creation.operation,
        permission_type: creation.permission_type,
    }
}

/// Validates an ACL that is to be created. Fails with `INVALID_REQUEST` for a bad resource name or
/// principal, or for a value that only filters may use, such as `ANY`.
fn check_creation(creation: &AclCreation) -> Result<(), ApiError> {
    let invalid = |sentence: String| Err(ApiError::new(ErrorCode::InvalidRequest, sentence));
    let name = &creation.resource_name;
    if creation.resource_type == CLUSTER && **name != *CLUSTER_NAME {
        return invalid(format!(
            "The only valid name for the CLUSTER resource is {CLUSTER_NAME}"
        ));
    }

    if name.is_empty() {
        return invalid("Invalid empty resource name".to_owned());
    }

    // An ACL has to be concrete: the values that only filters use are refused.
    let resource_type = named(&RESOURCE_TYPES, creation.resource_type);
    if ["UNKNOWN", "ANY"].contains(&resource_type) {
        return invalid(format!("Invalid resourceType {resource_type}"));
    }

    let pattern_type = named(&PATTERN_TYPES, creation.resource_pattern_type);
    if ["UNKNOWN", "ANY", "MATCH"].contains(&pattern_type) {
        return invalid(format!("Invalid patternType {pattern_type}"));
    }

    let operation = named(&OPERATIONS, creation.operation);
    if ["UNKNOWN", "ANY"].contains(&operation) {
        return invalid(format!("Invalid operation {operation}"));
    }

    let permission_type = named(&PERMISSION_TYPES, creation.permission_type);
    if ["UNKNOWN", "ANY"].contains(&permission_type) {
        return invalid(format!("Invalid permissionType {permission_type}"));
    }
    if !creation.principal.contains(':') {
        return invalid(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal type from the principal \
             name)",
            creation.principal
        ));
    }
    Ok(())
}

/// Validates an ACL's host pattern, which must not be empty. A CIDR subnet must parse, and needs
/// metadata version 4.4-IV1 or higher.
fn check_host(image: &MetadataImage, host: &str) -> Result<(), ApiError> {
    let sentence = match host {
        "" => "Host pattern cannot be null or empty".to_owned(),
        _ if !host.contains('/') => return Ok(()),
        _ if !image.features.metadata_version().has_subnet_acls() => {
            let sentence =
                "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.";
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, sentence));
        }
        _ if subnet::contains(host, [0_u8; 4].into()).is_some() => return Ok(()),
        _ => format!("Invalid CIDR notation '{host}': Could not parse [{host}]"),
    };
    Err(ApiError::new(ErrorCode::InvalidRequest, sentence))
}

/// Handles DeleteAcls, returning the records that remove the matching ACLs, and the response. To
/// bound its size, the response lists a deleted ACL under at most two of the filters that match it.
pub(crate) fn delete_acls(
    image: &MetadataImage,
    request: &DeleteAclsRequest,
) -> (Vec<MetadataRecord>, DeleteAclsResponse) {
    let outcomes: Vec<_> = request.filters.iter().map(check_filter).collect();
    let valid = request
        .filters
        .iter()
        .enumerate()
        .zip(&outcomes)
        .filter(|(_, outcome)| outcome.is_ok());
    let filters = FilterIndex::new(valid.map(|(filter, _)| filter));
    let results = outcomes
        .into_iter()
        .map(ApiError::split)
        .map(|(error_code, error_message)| DeleteAclsFilterResult {
            error_code,
            error_message,
            matching_acls: Vec::new(),
        });

    let mut filter_results: Vec<_> = results.collect();
    let mut records = Vec::new();
    for (id, acl) in &image.acls {
        let places = filters.matching(acl);
        if !places.is_empty() {
            records.push(RemoveAccessControlEntryRecord { id: *id }.into());
        }
        for place in places {
            filter_results
                .get_mut(place)
                .into_iter()
                .for_each(|result| result.matching_acls.push(deleted_acl_entry(acl)));
        }
    }

    (
        records,
        DeleteAclsResponse {
            throttle_time_ms: 0,
            filter_results,
        },
    )
}

/// Returns the ACLs that a filter matches, grouped by resource.
pub(crate) fn describe_acls(
    image: &MetadataImage,
    asked: DescribeAclsRequest,
) -> DescribeAclsResponse {
    let filter = DeleteAclsFilter {
        resource_type_filter: asked.resource_type_filter,
        resource_name_filter: asked.resource_name_filter,
        pattern_type_filter: asked.pattern_type_filter,
        principal_filter: asked.principal_filter,
        host_filter: asked.host_filter,
        operation: asked.operation,
        permission_type: asked.permission_type,
    };
    let mut found: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let filters = FilterIndex::new([(0, &filter)].into_iter());

    for acl in image
        .acls
        .values()
        .filter(|acl| !filters.matching(acl).is_empty())
        .cloned()
    {
        let Acl {
            resource_type,
            resource_name,
            pattern_type,
            principal,
            host,
            operation,
            permission_type,
        } = acl;
        let entry = AclDescription {
            principal,
            host,
            operation,
            permission_type,
        };
        found
            .entry((resource_type, resource_name, pattern_type))
            .or_default()
            .push(entry);
    }

    let resources =
        found
            .into_iter()
            .map(
                |((resource_type, resource_name, pattern_type), acls)| DescribeAclsResource {
                    resource_type,
                    resource_name,
                    pattern_type,
                    acls,
                },
            );
    DescribeAclsResponse {
        resources: resources.collect(),
        ..DescribeAclsResponse::default()
    }
}

/// Builds the DeleteAcls response entry for a deleted ACL.
fn deleted_acl_entry(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_code: 0,
        error_message: None,
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
    }
}

/// Fails with `INVALID_REQUEST` if a DeleteAcls filter has an unknown resource type, pattern type,
/// operation or permission type.
fn check_filter(filter: &DeleteAclsFilter) -> Result<(), ApiError> {
    let is_unknown = |names: &[&'static str], number| named(names, number) == named(names, UNKNOWN);
    let unknown = |what| {
        Err(ApiError::new(
            ErrorCode::InvalidRequest,
            format!("Unknown {what}."),
        ))
    };
    if is_unknown(&RESOURCE_TYPES, filter.resource_type_filter)
        || is_unknown(&PATTERN_TYPES, filter.pattern_type_filter)
    {
        return unknown("patternFilter");
    }

    if is_unknown(&OPERATIONS, filter.operation)
        || is_unknown(&PERMISSION_TYPES, filter.permission_type)
    {
        return unknown("entryFilter");
    }
    Ok(())
}

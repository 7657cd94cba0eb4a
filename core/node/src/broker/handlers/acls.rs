//! DescribeAcls, CreateAcls and DeleteAcls (KIP-140).

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::messages::create_acls_response::AclCreationResult;
use ottla_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use ottla_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};
use ottla_protocol::{ApiKey, ErrorCode};

use super::{Env, Handled, Outcome, forward};
use crate::broker::request::Request;
use crate::controller::{ControllerRequest, describe_acls};

const SENTENCE: &str = "No Authorizer is configured.";

impl<S: LogStore> Env<'_, '_, S> {
    /// Handles a request on a node that stores ACLs: answers DescribeAcls, forwards CreateAcls and
    /// DeleteAcls to the controller, and passes any other to its usual handler.
    pub(crate) fn handle_with_acls(&mut self, request: &Request, body: Bytes) -> Handled<S> {
        let asked = match request.api {
            ApiKey::CreateAcls => ControllerRequest::CreateAcls(request.decode(body)?),
            ApiKey::DeleteAcls => ControllerRequest::DeleteAcls(request.decode(body)?),
            ApiKey::DescribeAcls => {
                let answer = describe_acls(self.image(), request.decode(body)?);
                return Ok(Outcome::Reply(request.respond(&answer, [])));
            }
            _ => return super::handle(self, request, body),
        };
        Ok(forward::ask(self, request, asked))
    }
}

/// Responds to an ACL request with `SECURITY_DISABLED`, on a node without an authorizer.
pub(crate) fn handle<S: LogStore>(request: &Request, body: Bytes) -> Handled<S> {
    let error_code = ErrorCode::SecurityDisabled.code();
    Ok(Outcome::Reply(match request.api {
        ApiKey::DescribeAcls => {
            let asked: DescribeAclsRequest = request.decode(body)?;
            let resource = asked.resource_type_filter;
            let pattern = asked.pattern_type_filter;
            if has_unknown_code(resource, pattern, asked.operation, asked.permission_type) {
                return close_as_malformed(request);
            }

            let answer = DescribeAclsResponse {
                error_code,
                error_message: Some("No Authorizer is configured on the broker".into()),
                ..DescribeAclsResponse::default()
            };
            request.respond(&answer, [])
        }
        ApiKey::CreateAcls => {
            let asked: CreateAclsRequest = request.decode(body)?;
            if asked.creations.iter().any(|one| {
                has_unknown_code(
                    one.resource_type,
                    one.resource_pattern_type,
                    one.operation,
                    one.permission_type,
                )
            }) {
                return close_as_malformed(request);
            }

            let result = AclCreationResult {
                error_code,
                error_message: Some(SENTENCE.into()),
            };
            let results = vec![result; asked.creations.len()];
            request.respond(
                &CreateAclsResponse {
                    throttle_time_ms: 0,
                    results,
                },
                [],
            )
        }
        _ => {
            let asked: DeleteAclsRequest = request.decode(body)?;
            if asked.filters.iter().any(|one| {
                let resource = one.resource_type_filter;
                let pattern = one.pattern_type_filter;
                has_unknown_code(resource, pattern, one.operation, one.permission_type)
            }) {
                return close_as_malformed(request);
            }

            let result = DeleteAclsFilterResult {
                error_code,
                error_message: Some(SENTENCE.into()),
                matching_acls: Vec::new(),
            };
            let filter_results = vec![result; asked.filters.len()];
            request.respond(
                &DeleteAclsResponse {
                    throttle_time_ms: 0,
                    filter_results,
                },
                [],
            )
        }
    }))
}

/// Tells whether any of an ACL's codes is exactly `UNKNOWN` (0), which makes the whole request
/// malformed. Codes that are merely out of range do not count.
fn has_unknown_code(
    resource_type: i8,
    pattern_type: i8,
    operation: i8,
    permission_type: i8,
) -> bool {
    [resource_type, pattern_type, operation, permission_type].contains(&0)
}

/// Returns the outcome that closes the connection, for an ACL request in which an enum field, such
/// as the operation, is `UNKNOWN`. Kafka treats such a request as malformed.
fn close_as_malformed<S: LogStore>(request: &Request) -> Handled<S> {
    Err(format!("{} with what is unknown", request.api.name()))
}

//! CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken and DescribeDelegationToken
//! (KIP-48, KIP-373): the permission checks, and the description of tokens.

use bytes::Bytes;
use ottla_base::tree::IntoTree as _;
use ottla_log::LogStore;
use ottla_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use ottla_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenResponse, RenewDelegationTokenResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Str};

use super::{Env, Handled, Outcome, forward};
use crate::authorizer::{Operation, Resource};
use crate::broker::request::Request;
use crate::controller::{ControllerRequest, split_principal, token_owner};
use crate::machine::Frame;
use crate::metadata::tokens::DelegationToken;
use crate::security::ANONYMOUS;
use crate::security::scram::token_hmac;

/// The timestamp in an error response.
const NEVER: i64 = -1;

/// Handles the requests that create, renew, expire or describe delegation tokens.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let principal = request.context.principal.clone();
    let not_allowed = ErrorCode::DelegationTokenRequestNotAllowed;
    let asked = match request.api {
        ApiKey::CreateDelegationToken => {
            let asked: CreateDelegationTokenRequest = request.decode(body)?;
            match token_owner(&principal, &asked) {
                // Kafka fails with an internal error for an owner without a principal type.
                None => {
                    return Ok(refuse_creation(
                        request,
                        ErrorCode::UnknownServerError,
                        ANONYMOUS,
                        ANONYMOUS,
                    ));
                }
                Some(owner) if !is_allowed(request) => {
                    return Ok(refuse_creation(request, not_allowed, &owner, &principal));
                }
                Some(owner)
                    if owner != principal
                        && !env
                            .access(&request.context)
                            .allows(Operation::CreateTokens, Resource::User(&owner)) =>
                {
                    return Ok(refuse_creation(
                        request,
                        Resource::User(&owner).error(),
                        &owner,
                        &principal,
                    ));
                }
                Some(_) => ControllerRequest::CreateDelegationToken(principal, asked),
            }
        }
        ApiKey::RenewDelegationToken => {
            let asked = request.decode(body)?;
            if !is_allowed(request) {
                let error_code = not_allowed.code();
                let expiry_timestamp_ms = NEVER;
                let answer = RenewDelegationTokenResponse {
                    error_code,
                    expiry_timestamp_ms,
                    throttle_time_ms: 0,
                };
                return Ok(Outcome::Reply(request.respond(&answer, [])));
            }
            ControllerRequest::RenewDelegationToken(principal, asked)
        }
        ApiKey::DescribeDelegationToken => {
            let answer = match describe(env, request, &request.decode(body)?) {
                Ok(tokens) => DescribeDelegationTokenResponse {
                    tokens,
                    ..Default::default()
                },
                Err(error) => DescribeDelegationTokenResponse {
                    error_code: error.code(),
                    ..Default::default()
                },
            };
            return Ok(Outcome::Reply(request.respond(&answer, [])));
        }
        _ => {
            let asked = request.decode(body)?;
            if !is_allowed(request) {
                let error_code = not_allowed.code();
                let expiry_timestamp_ms = NEVER;
                let answer = ExpireDelegationTokenResponse {
                    error_code,
                    expiry_timestamp_ms,
                    throttle_time_ms: 0,
                };
                return Ok(Outcome::Reply(request.respond(&answer, [])));
            }
            ControllerRequest::ExpireDelegationToken(principal, asked)
        }
    };
    Ok(forward::ask(env, request, asked))
}

/// Tells whether a client may use the token APIs: it must have logged in, and not with a token. For
/// a forwarded request, the forwarding broker has checked the login.
fn is_allowed(request: &Request) -> bool {
    let context = &request.context;
    (context.envelope.is_some() || context.principal != ANONYMOUS) && !context.has_token
}

/// Returns the requested tokens of which the client is owner, requester or renewer, or which an ACL
/// lets it describe.
fn describe<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    asked: &DescribeDelegationTokenRequest,
) -> Result<Vec<DescribedDelegationToken>, ErrorCode> {
    if !is_allowed(request) {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }

    token_hmac(env.config, "").ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
    let access = env.access(&request.context);
    let owners = asked.owners.as_ref().map(|owners| {
        owners
            .iter()
            .map(|owner| (&*owner.principal_type, &*owner.principal_name))
            .into_set()
    });
    let is_shown = |(id, token): &(&Str, &DelegationToken)| {
        let parties = || {
            [&token.owner, &token.requester]
                .into_iter()
                .chain(&token.renewers)
                .map(|party| split_principal(party))
        };
        owners
            .as_ref()
            .is_none_or(|owners| parties().any(|party| owners.contains(&party)))
            && (parties().any(|party| party == split_principal(&request.context.principal))
                || access.allows(Operation::Describe, Resource::DelegationToken(id))
                || access.allows(Operation::DescribeTokens, Resource::User(&token.owner)))
    };

    let described = |(id, token): (&Str, &DelegationToken)| {
        let owner = split_principal(&token.owner);
        let requester = if request.version < 3 {
            ("", "")
        } else {
            split_principal(&token.requester)
        };
        let renewers = token.renewers.iter().map(|renewer| {
            let (kind, name) = split_principal(renewer);
            DescribedDelegationTokenRenewer {
                principal_type: kind.into(),
                principal_name: name.into(),
            }
        });
        DescribedDelegationToken {
            principal_type: owner.0.into(),
            principal_name: owner.1.into(),
            token_requester_principal_type: requester.0.into(),
            token_requester_principal_name: requester.1.into(),
            issue_timestamp: token.issue_timestamp,
            expiry_timestamp: token.expiration_timestamp,
            max_timestamp: token.max_timestamp,
            token_id: id.clone(),
            hmac: token_hmac(env.config, id).unwrap_or_default().into(),
            renewers: renewers.collect(),
        }
    };

    Ok(env
        .image()
        .delegation_tokens
        .iter()
        .filter(is_shown)
        .map(described)
        .collect())
}

/// Responds to a CreateDelegationToken request with `error`.
fn refuse_creation<S: LogStore>(
    request: &Request,
    error: ErrorCode,
    owner: &str,
    requester: &str,
) -> Outcome<S> {
    let (principal_type, principal_name) = split_principal(owner);
    let (requester_type, requester_name) = split_principal(requester);
    let answer = CreateDelegationTokenResponse {
        error_code: error.code(),
        principal_type: principal_type.into(),
        principal_name: principal_name.into(),
        token_requester_principal_type: requester_type.into(),
        token_requester_principal_name: requester_name.into(),
        issue_timestamp_ms: NEVER,
        expiry_timestamp_ms: NEVER,
        max_timestamp_ms: NEVER,
        ..CreateDelegationTokenResponse::default()
    };
    Outcome::Reply(created(request, answer))
}

/// Encodes a CreateDelegationToken response. Versions before 3 omit the requester.
pub(crate) fn created<L>(request: &Request, mut answer: CreateDelegationTokenResponse) -> Frame<L> {
    if request.version < 3 {
        answer.token_requester_principal_type = Str::default();
        answer.token_requester_principal_name = Str::default();
    }
    request.respond(&answer, [])
}

//! [`Rights`]: the Kafka user behind a request of the console or of Burrow's API.

use std::sync::Arc;

use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use ottla_http::{Caller, LocalCaller, Refusal, hosts};
use ottla_lag::Report;
use ottla_node::broker::authorizer::{Operation, Resource};

use super::visitors::ConnectionState;
use crate::security::visitors::AdmittedClient;

/// The permissions of the authenticated user behind an HTTP request.
#[derive(Debug)]
pub(super) enum Rights {
    /// A client of a node, which checks its own copy of the ACLs.
    Visitor {
        pass: AdmittedClient,
        local: Option<LocalCaller>,
        forwarded: String,
    },
    /// A client of `ottla console`, which asks the cluster for permissions.
    Caller(Caller),
}

impl<S: Sync> FromRequestParts<S> for Rights {
    type Rejection = Refusal;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self, Refusal> {
        let of_node = || {
            let ConnectInfo(visit) = head.extensions.get::<ConnectInfo<ConnectionState>>()?;
            let local = LocalCaller::of_request(visit.ends, &head.headers);
            let forwarded = hosts::forwarded(&hosts::addresses(visit.caller.0, &head.headers));
            Some(Self::Visitor {
                pass: head.extensions.get::<Option<AdmittedClient>>()?.clone()?,
                local,
                forwarded,
            })
        };
        head.extensions
            .get()
            .cloned()
            .map(Self::Caller)
            .or_else(of_node)
            .ok_or(Refusal::NoLogin)
    }
}

impl Rights {
    /// Returns the user's principal, such as `User:alice`, or `None` without a login.
    pub(super) fn principal(&self) -> Option<String> {
        match self {
            Self::Visitor { pass, .. } => {
                pass.is_required().then(|| pass.user.principal.to_string())
            }
            Self::Caller(caller) => caller.name().map(|name| format!("User:{name}")),
        }
    }

    /// Returns the client, if it is on the server's own machine.
    pub(super) fn local(&self) -> Option<&LocalCaller> {
        match self {
            Self::Visitor { local, .. } => local.as_ref(),
            Self::Caller(caller) => caller.local(),
        }
    }

    /// Returns the value of the `Forwarded` header with the client's address.
    pub(super) fn forwarded(&self) -> String {
        match self {
            Self::Visitor { forwarded, .. } => forwarded.clone(),
            Self::Caller(caller) => caller.forwarded(),
        }
    }

    /// Tells whether this web console user may open WebSocket tunnels, through which the browser
    /// sends Kafka requests to brokers.
    pub(super) fn has_tunnels(&self) -> bool {
        match self {
            Self::Visitor { pass, .. } => pass.has_tunnels(),
            Self::Caller(_) => true,
        }
    }

    pub(super) async fn may_alter_cluster(&self) -> bool {
        match self {
            Self::Visitor { pass, .. } => {
                pass.ask(|access| access.allows(Operation::Alter, Resource::Cluster))
            }
            Self::Caller(caller) => caller
                .need_on_cluster(ottla_http::Operation::Alter)
                .await
                .is_ok(),
        }
    }

    /// Tells whether the HTTP client has Describe permission on the group `id`.
    pub(super) async fn may_describe_group(&self, id: &str) -> Result<bool, Refusal> {
        Ok(match self {
            Self::Visitor { pass, .. } => {
                pass.ask(|access| access.allows(Operation::Describe, Resource::Group(id)))
            }
            Self::Caller(caller) => caller
                .describable_groups([id].into_iter())
                .await?
                .contains(id),
        })
    }

    /// Filters a consumer lag report to the groups and topics that the user has Describe permission
    /// on. If `only_group` is given, the caller needs only that group, so the others may be left
    /// out.
    pub(super) async fn filter(
        &self,
        report: Arc<Report>,
        only_group: Option<&str>,
    ) -> Result<Arc<Report>, Refusal> {
        let is_wanted = |id: &str| only_group.is_none_or(|only| only == id);
        let filtered = match self {
            Self::Visitor { pass, .. } if pass.is_unlimited() => return Ok(report),
            Self::Visitor { pass, .. } => pass.ask(|access| {
                let allows = |resource: Resource<'_>| access.allows(Operation::Describe, resource);
                report.only(
                    |id| is_wanted(id) && allows(Resource::Group(id)),
                    |topic| allows(Resource::Topic(topic)),
                )
            }),
            Self::Caller(caller) => {
                let groups: Vec<&str> = report
                    .groups
                    .iter()
                    .map(|group| group.group.as_str())
                    .filter(|id| is_wanted(id))
                    .collect();
                let groups = caller.describable_groups(groups.into_iter()).await?;
                let topics: Vec<&str> = report.log_ends.keys().map(String::as_str).collect();
                let topics = caller
                    .topics_allowing(ottla_http::Operation::Describe, topics.into_iter())
                    .await?;
                report.only(|id| groups.contains(id), |topic| topics.contains(topic))
            }
        };
        Ok(Arc::new(filtered))
    }
}

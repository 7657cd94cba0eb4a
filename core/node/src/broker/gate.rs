//! The authorization layer, which checks every request against the ACLs before its handler runs.
//!
//! The rule of an API ([`table`]) refuses a whole request, or takes the forbidden parts out of it.
//! The handler sees only the rest, and its response is amended as it is encoded: the refused parts
//! are added, and whatever the principal may not see is removed.

mod cluster;
mod groups;
mod refusal;
mod table;
mod topics;
mod transactions;

#[cfg(test)]
mod tests;

use std::any::Any;
use std::sync::Arc;

use crate::trace::TraceEvent;
use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::{ApiKey, Encoder, ErrorCode, Struct, Value};

use self::refusal::Denied;
pub use self::refusal::fill_refusal;
use super::authorizer::{Access, Operation, Resource};
use super::handlers::{self, Env, Handled, Outcome};
use super::request::Request;
use crate::config::BrokerConfig;
use crate::machine::{Chunk, Frame};
use crate::metadata::Published;
use crate::request::RequestContext;

/// Authorizes a request and passes its permitted parts to the handler. `sender` is the node that
/// forwarded it, if it came in an envelope.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    sender: Option<&RequestContext>,
    request: &mut Request,
    body: Bytes,
) -> Handled<S> {
    // A node that replaces ZooKeeper stores the ACLs of brokers that have an authorizer.
    let keeps_acls = env.config.zookeepers_place().is_some();
    if env.config.authorizer.is_none() && !keeps_acls {
        return handlers::handle(env, request, body);
    }
    if let Some(sender) = sender
        && !env
            .access(sender)
            .allows(Operation::ClusterAction, Resource::Cluster)
    {
        env.cx.traces.fault(denial_event(
            sender,
            request,
            format!("CLUSTER_ACTION on {}", Resource::Cluster),
        ));
        return Ok(Outcome::Reply(
            request.refuse_envelope(ErrorCode::ClusterAuthorizationFailed),
        ));
    }

    if env.access(&request.context).is_unlimited() {
        return env.handle_with_acls(request, body);
    }

    let mut gate = RequestAuthorizer {
        config: env.config,
        published: env.published,
        request,
        body,
        lacks: None,
    };
    let authorization = table::apply(&mut gate)?;
    let RequestAuthorizer { body, lacks, .. } = gate;
    if let Some(lacks) = lacks {
        env.cx
            .traces
            .fault(denial_event(&request.context, request, lacks));
    }

    match authorization {
        Authorization::Open => env.handle_with_acls(request, body),
        Authorization::Refused(Frame { chunks, len }) => {
            #[expect(clippy::map_identity, reason = "the chunks change their type")]
            let chunks = chunks
                .into_iter()
                .map(|Chunk::Bytes(bytes)| Chunk::Bytes(bytes))
                .collect();
            Ok(Outcome::Reply(Frame { chunks, len }))
        }
        Authorization::Last => {
            env.handle_with_acls(request, body)?;
            Err("a Produce request with acks=0 was not authorized".to_owned())
        }
    }
}

/// Builds the `AccessDenied` trace event for a request. `lacks` describes the missing permission.
fn denial_event(context: &RequestContext, request: &Request, lacks: String) -> TraceEvent {
    TraceEvent::AccessDenied {
        principal: context.principal.clone(),
        host: context.host.clone(),
        api: request.api,
        lacks,
    }
}

/// Formats a [`TraceEvent::AccessDenied`] as Kafka's authorizer logs it. `lacks` describes the
/// missing permission.
pub fn denial_sentence(principal: &str, host: &str, api: ApiKey, lacks: &str) -> String {
    format!("Principal = {principal} is Denied {lacks} from host = {host} for request = {api}")
}

impl<S: LogStore> Env<'_, '_, S> {
    /// Returns the view of the ACLs that checks this client's permissions.
    pub(crate) fn access<'a>(&'a self, context: &'a RequestContext) -> Access<'a> {
        Access {
            config: self.config,
            image: self.image(),
            context,
        }
    }
}

/// A request that is being authorized.
struct RequestAuthorizer<'a> {
    config: &'a Arc<BrokerConfig>,
    published: &'a Arc<Published>,
    request: &'a mut Request,
    body: Bytes,
    /// The first permission that was missing, for the log.
    lacks: Option<String>,
}

/// The result of authorizing a request.
enum Authorization {
    /// The remaining parts of the request go to the handler.
    Open,
    /// The remaining parts go to the handler, and then the connection is closed, because the client
    /// reads no response (acks=0).
    Last,
    Refused(Frame<std::convert::Infallible>),
}

/// The context for authorising one request: the client's permissions, and the changes to make to
/// the response for denied parts. `R` is the response type.
struct RuleContext<'a, R> {
    access: Access<'a>,
    version: i16,
    changes: Vec<Box<dyn Fn(Access<'_>, &mut R) -> bool + Send + Sync>>,
    /// The first denial of a part. If there is one, the request was changed and must be encoded
    /// again.
    parted: Option<Denied>,
    is_last: bool,
}

/// The result of a permission check. An error refuses the whole request, or the part that was
/// checked.
type PermissionResult = Result<(), Denied>;

impl RequestAuthorizer<'_> {
    /// Decodes the request and applies an authorization rule, which may refuse it, remove parts of
    /// it or amend its response.
    fn check<M: ottla_protocol::Request>(
        &mut self,
        rule: impl FnOnce(&mut RuleContext<'_, M::Response>, &mut M) -> PermissionResult,
    ) -> Result<Authorization, String> {
        let mut asked: M = self.request.decode(self.body.clone())?;
        let context = &self.request.context;
        let version = self.request.version;
        let access = Access {
            config: self.config,
            image: &self.published.image,
            context,
        };
        let mut check = RuleContext {
            access,
            version,
            changes: Vec::new(),
            parted: None,
            is_last: false,
        };
        let ruling = rule(&mut check, &mut asked);
        let RuleContext {
            changes,
            parted,
            is_last,
            ..
        } = check;

        if !changes.is_empty() {
            let config = Arc::clone(self.config);
            let published = Arc::clone(self.published);
            self.request.amendment = Some(Amendment(Arc::new(move |context, answer| {
                let access = Access {
                    config: &config,
                    image: &published.image,
                    context,
                };
                answer
                    .downcast_mut()
                    .is_some_and(|answer| changes.iter().all(|change| change(access, answer)))
            })));
        }

        if let Err(denied) = ruling {
            let answer: M::Response = denied.whole(&asked, version);
            self.lacks = denied.lacks;
            return Ok(Authorization::Refused(self.request.respond(&answer, [])));
        }

        if let Some(denied) = parted {
            let mut output = Encoder::new();
            let encoded = asked
                .encode(&mut output, version)
                .and_then(|()| output.into_bytes());
            self.body = encoded.map_err(|error| error.to_string())?;
            self.lacks = denied.lacks;
        }

        Ok(if is_last {
            Authorization::Last
        } else {
            Authorization::Open
        })
    }
}

impl<R: Struct + 'static> RuleContext<'_, R> {
    /// Registers a function that modifies the response before it is sent. It applies both to the
    /// handler's response and to an authorisation refusal.
    fn amend(&mut self, change: impl Fn(Access<'_>, &mut R) + Send + Sync + 'static) {
        self.changes.push(Box::new(move |access, answer| {
            change(access, answer);
            true
        }));
    }

    /// Registers a check of the eventual response. If `holds` returns false, the response is
    /// withheld and the connection is closed.
    fn verify_response(&mut self, holds: fn(Access<'_>, &R) -> bool) {
        self.changes
            .push(Box::new(move |access, answer| holds(access, answer)));
    }

    /// Removes the request's entries, such as topics, that fail the authorisation check `judge`.
    /// Returns an error entry for each, to go in the response.
    fn remove_denied<P: Value, A: Struct + Default>(
        &mut self,
        parts: &mut Vec<P>,
        judge: impl Fn(Access<'_>, &P) -> PermissionResult,
    ) -> Vec<A> {
        let mut refusals = Vec::new();
        parts.retain(|part| {
            let Err(denied) = judge(self.access, part) else {
                return true;
            };
            refusals.push(denied.part(part, self.version));
            self.parted.get_or_insert(denied);
            false
        });
        refusals
    }

    /// Removes the unauthorised items, such as topics, from a request's list `parts`. `judge`
    /// checks the permission for one item. Each removed item later gets an error entry in the
    /// response, in the list that `answers` returns.
    fn filter_authorized<P: Value, A: Struct + Default + Clone + Send + Sync + 'static>(
        &mut self,
        parts: &mut Vec<P>,
        answers: fn(&mut R) -> &mut Vec<A>,
        judge: impl Fn(Access<'_>, &P) -> PermissionResult,
    ) {
        let refusals = self.remove_denied(parts, judge);
        self.add_error_entries(answers, refusals);
    }

    /// Adds `refusals`, the error entries for a request's unauthorised items, to the response once
    /// it is built. `answers` selects the response's list to append to. Nothing is added if the
    /// whole request fails.
    fn add_error_entries<A: Clone + Send + Sync + 'static>(
        &mut self,
        answers: fn(&mut R) -> &mut Vec<A>,
        refusals: Vec<A>,
    ) {
        if !refusals.is_empty() {
            self.amend(move |_, answer| {
                if !refusal::has_failed(answer) {
                    answers(answer).extend_from_slice(&refusals);
                }
            });
        }
    }
}

/// A callback that edits a response according to the client's permissions before it is sent, for
/// example by adding errors for denied topics.
#[derive(Clone)]
pub(crate) struct Amendment(Arc<dyn Fn(&RequestContext, &mut dyn Any) -> bool + Send + Sync>);

impl Amendment {
    /// Returns a copy of the response adjusted for the client's permissions, for example with
    /// errors added for denied topics. Returns `None` if the response must not be sent.
    pub(crate) fn apply<M: Any + Clone>(&self, context: &RequestContext, answer: &M) -> Option<M> {
        let mut answer = answer.clone();
        (self.0)(context, &mut answer).then_some(answer)
    }
}

impl std::fmt::Debug for Amendment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Amendment")
    }
}

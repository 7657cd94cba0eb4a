//! The checks of a request before its route: `Host`, `Origin`, login and body.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Response, StatusCode, header};
use axum::middleware::Next;

use crate::bodies::{Bodies, read_small};
use crate::rights::{Cluster, Login};
use crate::{Ends, ErrorFormat, hosts, plain_error};

/// Further names by which clients may call the server, beside those of `listeners`.
pub(crate) const HOST_NAMES: &str = "ottla.http.host.names";

/// The settings for the checks that an HTTP request passes before it reaches its route, such as
/// those of its login and body size.
#[derive(Clone, Debug)]
pub(crate) struct Checks {
    pub(crate) own_names: Vec<String>,
    /// Paths whose routes read and bound the body themselves.
    pub(crate) streamed: &'static [&'static str],
    /// The path prefixes whose routes check the login themselves.
    pub(crate) own_logins: &'static [&'static str],
    /// The path prefixes that recently authenticated callers may read while no broker responds.
    pub(crate) outlasting: &'static [&'static str],
    pub(crate) error_format: ErrorFormat,
    bodies: Arc<Bodies>,
}

impl Checks {
    /// Creates the default checks on incoming HTTP requests. The `Host` header must be an IP
    /// address, a loopback name or one of `own_names`, which must be in lower case.
    pub(crate) fn new(own_names: Vec<String>) -> Self {
        Self {
            own_names,
            streamed: &[],
            own_logins: &[],
            outlasting: &[],
            error_format: plain_error,
            bodies: Arc::default(),
        }
    }
}

/// Checks a request's `Host`, `Origin`, login and body size, then runs its route and audits a 403
/// response.
pub(crate) async fn check(
    State((checks, cluster)): State<(Arc<Checks>, Arc<Cluster>)>,
    Extension(ends): Extension<Ends>,
    request: Request,
    next: Next,
) -> Result<Response<Body>, Response<Body>> {
    let (mut head, body) = request.into_parts();
    let refuse = checks.error_format;
    // HTTP/2 has the host in the URI, not in a header.
    if let Some(host) = head
        .uri
        .authority()
        .and_then(|authority| authority.as_str().parse().ok())
    {
        head.headers.insert(header::HOST, host);
    }

    // A name without a dot is accepted: no internet site has one, and Docker's services all do.
    let local_name = match hosts::local_name(&head.headers) {
        Some(name) if !ends.client().is_loopback() => Some([name]),
        _ => None,
    };
    let own_names = local_name
        .as_ref()
        .map_or(&*checks.own_names, |names| names);
    if !hosts::is_own(&head.headers, own_names) {
        let sentence = format!("not a name of this server: add it to {HOST_NAMES}");
        return Err(refuse(StatusCode::MISDIRECTED_REQUEST, &sentence));
    }
    if !hosts::is_same_origin(&head.headers) {
        return Err(refuse(StatusCode::FORBIDDEN, "a page of another origin"));
    }

    let method = head.method.clone();
    let uri = head.uri.clone();
    let is_below = |prefixes: &[&str]| prefixes.iter().any(|prefix| uri.path().starts_with(prefix));
    let outlasts_outage = method.is_safe() && is_below(checks.outlasting);
    let login = Login {
        cluster,
        ends,
        outlasts_outage,
        caller: Arc::default(),
    };
    let unread = |(status, sentence): (_, String)| refuse(status, &sentence);
    let (body, _room) = if is_below(checks.own_logins) {
        head.extensions.insert(login.clone());
        (read_small(body).await.map_err(unread)?.into(), None)
    } else {
        let caller = login.check(&head.headers).await;
        head.extensions
            .insert(caller.map_err(|refusal| refusal.response(refuse))?);
        if checks.streamed.contains(&uri.path()) {
            (body, None)
        } else {
            checks
                .bodies
                .read(body)
                .await
                .map(|(body, room)| (body.into(), room))
                .map_err(unread)?
        }
    };

    let response = next.run(Request::from_parts(head, body)).await;
    if let (StatusCode::FORBIDDEN, Some(caller)) = (response.status(), login.caller.get()) {
        caller.audit_forbidden(&format!("{method} {}", uri.path()));
    }
    Ok(response)
}

//! HTTP requests by hyper, over the TCP and TLS of links.

use std::io;

use bytes::Bytes;
use http::header::{HOST, LOCATION, USER_AGENT};
use http::{HeaderValue, Method, Request, Response, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use ottla_client::network::Target;

use crate::link;
use crate::tls::Connector;
use crate::transport::Transport;

const REDIRECTS_MAX: usize = 5;

/// Checks a URL that a setting names, and says whether it needs TLS. The error does not repeat the
/// URL, which may hold a secret.
pub fn is_https(url: &str) -> Result<bool, String> {
    let has_host = |url: &Uri| url.host().is_some_and(|host| !host.is_empty());
    let is_http = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https"));
    let url = url.parse().ok().filter(|url| is_http(url) && has_host(url));
    let url = url.ok_or("the address is http://HOST[:PORT][/PATH], or the same with https")?;
    let authority = url.authority().map_or("", |authority| authority.as_str());
    if authority.contains('@') {
        return Err("a name and a password before the host are not sent: leave them out".to_owned());
    }
    if url.port().is_none() && url.host() != Some(authority) {
        return Err("the port is not a number up to 65535".to_owned());
    }
    Ok(url.scheme_str() == Some("https"))
}

/// Sends a request and reads its whole response. A GET follows redirects within its scheme; other
/// methods do not, because their credentials are meant for one server.
pub async fn send(
    mut request: Request<Bytes>,
    tls: Option<&Connector>,
    body_bytes_max: usize,
) -> io::Result<Response<Bytes>> {
    for _ in 0..=REDIRECTS_MAX {
        let response = exchange(request.clone(), tls, |response| async move {
            let (head, body) = response.into_parts();
            let body = Limited::new(body, body_bytes_max).collect().await.map_err(io::Error::other)?;
            Ok(Response::from_parts(head, body.to_bytes()))
        })
        .await?;
        match redirect(request.uri(), &response).filter(|_| request.method() == Method::GET) {
            Some(uri) => *request.uri_mut() = uri,
            None => return Ok(response),
        }
    }
    Err(io::Error::other("too many redirects"))
}

fn redirect(from: &Uri, response: &Response<Bytes>) -> Option<Uri> {
    let location = response.headers().get(LOCATION).filter(|_| response.status().is_redirection())?;
    let mut parts = Uri::try_from(location.as_bytes()).ok()?.into_parts();
    if parts.authority.is_none() {
        (parts.scheme, parts.authority) = (from.scheme().cloned(), from.authority().cloned());
    }
    Uri::from_parts(parts).ok().filter(|to| to.scheme() == from.scheme())
}

/// Sends a request on a connection of its own, which is open until `read` has ended.
pub async fn exchange<T, Read: Future<Output = io::Result<T>>>(
    mut request: Request<Bytes>,
    tls: Option<&Connector>,
    read: impl FnOnce(Response<Incoming>) -> Read,
) -> io::Result<T> {
    let uri = request.uri().clone();
    let host = uri.host().unwrap_or_default();
    let authority = uri.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
    request.headers_mut().insert(HOST, HeaderValue::try_from(authority).map_err(io::Error::other)?);
    request.headers_mut().insert(USER_AGENT, HeaderValue::from_static("ottla"));
    *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    let port = uri.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
    let target = Target { host: host.trim_matches(['[', ']']).into(), port };
    let Transport { reader, writer } = link::transport(&target, tls).await?;
    let stream = TokioIo::new(tokio::io::join(reader, writer));
    let mut builder = hyper::client::conn::http1::Builder::new();
    let (mut sender, connection) =
        builder.title_case_headers(true).handshake(stream).await.map_err(io::Error::other)?;
    let response =
        async { read(sender.send_request(request.map(Full::new)).await.map_err(io::Error::other)?).await };
    let connection = async {
        // Its failure reaches the response.
        let _ = connection.await;
        std::future::pending().await
    };
    tokio::select! {
        response = response => response,
        never = connection => never,
    }
}

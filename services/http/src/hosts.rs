//! The checks against cross-site requests.
//!
//! A browser lets any page on the internet send requests to a local port. So a request is served
//! only if its `Host` is a name that no other site can point here (DNS rebinding), and its
//! `Origin`, if it has one, is that host and port.

use std::net::{IpAddr, SocketAddr};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Response, header};

/// The request header in which a node tells a service the URL that the client has called, such as
/// `https://kafka:8443`. The client cannot reach the service's own address.
pub const CALLED_URL: &str = "ottla-called-url";

/// Returns whether the `Host` header names this server: by an IP address, a loopback name or one of
/// `own_names`, which must be in lower case.
pub fn is_own(headers: &HeaderMap, own_names: &[String]) -> bool {
    let name = host_of(authority(headers))
        .trim_end_matches('.')
        .to_ascii_lowercase();
    name.parse::<IpAddr>().is_ok() || is_loopback(&name) || own_names.contains(&name)
}

/// Returns the host in the request's `Host` header if it is a name without dots, such as
/// `localhost`. The result is in lower case, without the port. Returns `None` for an empty or
/// dotted name.
pub(crate) fn local_name(headers: &HeaderMap) -> Option<String> {
    let name = host_of(authority(headers));
    (!name.is_empty() && !name.contains('.')).then(|| name.to_ascii_lowercase())
}

/// Returns whether the request's `Origin` is absent or exactly this server. Another port of
/// localhost is another program's, or another user's.
pub fn is_same_origin(headers: &HeaderMap) -> bool {
    let is_own = |origin: &str| {
        origin
            .split_once("://")
            .is_some_and(|(_, host)| host.eq_ignore_ascii_case(authority(headers)))
    };
    headers
        .get_all(header::ORIGIN)
        .iter()
        .all(|origin| origin.to_str().is_ok_and(is_own))
}

/// Tells whether a request comes directly from this machine, and not through a proxy. A request
/// counts as proxied if it has a forwarding header, or a `Host` that is not loopback.
pub fn is_on_this_machine(client: IpAddr, headers: &HeaderMap) -> bool {
    let is_passed_on =
        headers.contains_key(header::FORWARDED) || headers.contains_key("x-forwarded-for");
    client.is_loopback() && is_loopback(host_of(authority(headers))) && !is_passed_on
}

/// Lists the client and proxy addresses in a request's `Forwarded` and `X-Forwarded-For` headers,
/// followed by the connection's peer, `client`. An address that a proxy hides is `None`. ACLs must
/// allow every address, so forging a header gains nothing.
pub fn addresses(client: IpAddr, headers: &HeaderMap) -> Vec<Option<IpAddr>> {
    const HOPS_MAX: usize = 8;
    let entries = |name| {
        let values = headers
            .get_all(name)
            .iter()
            .map(|value| String::from_utf8_lossy(value.as_bytes()).to_lowercase());
        values.flat_map(|value| {
            Vec::from_iter(value.split([',', ';']).map(|entry| entry.trim().to_owned()))
        })
    };
    let forwarded =
        entries("forwarded").filter_map(|entry| entry.strip_prefix("for=").map(str::to_owned));
    let parse = |text: String| {
        let with_port = text
            .trim_matches('"')
            .parse()
            .map(|address: SocketAddr| address.ip());
        with_port
            .or_else(|_| text.trim_matches(['"', '[', ']']).parse())
            .ok()
            .map(|ip| ip.to_canonical())
    };

    let mut addresses: Vec<_> = forwarded
        .chain(entries("x-forwarded-for"))
        .map(parse)
        .collect();
    if addresses.len() > HOPS_MAX {
        addresses = vec![None];
    }

    addresses.push(Some(client));
    addresses.dedup();
    addresses
}

/// Formats a request's client and proxy addresses as the value of a `Forwarded` header (RFC 7239).
/// `None` is written as `unknown`.
pub fn forwarded(addresses: &[Option<IpAddr>]) -> String {
    let entry = |address: &Option<IpAddr>| match address {
        Some(IpAddr::V4(address)) => format!("for={address}"),
        Some(IpAddr::V6(address)) => format!("for=\"[{address}]\""),
        None => "for=unknown".to_owned(),
    };
    addresses.iter().map(entry).collect::<Vec<_>>().join(", ")
}

/// Adds security headers to an HTTP response. They forbid embedding the page in an `iframe`, since
/// another site could then trick a user into clicking or typing in it (clickjacking).
pub async fn protect(mut response: Response<Body>) -> Response<Body> {
    let headers = response.headers_mut();
    headers.append(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("frame-ancestors 'none'"),
    );
    headers.insert(header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    headers.insert(
        header::REFERRER_POLICY,
        HeaderValue::from_static("no-referrer"),
    );
    response
}

/// Returns the `Host` header, or an empty string if it is missing or not text.
fn authority(headers: &HeaderMap) -> &str {
    headers
        .get(header::HOST)
        .and_then(|host| host.to_str().ok())
        .unwrap_or_default()
}

/// Returns an authority without its port and without the brackets of IPv6.
fn host_of(authority: &str) -> &str {
    if let Some((host, _)) = authority
        .strip_prefix('[')
        .and_then(|rest| rest.split_once(']'))
    {
        return host;
    }
    authority
        .rsplit_once(':')
        .map_or(authority, |(host, _)| host)
}

fn is_loopback(host: &str) -> bool {
    let is_name = |name: String| name == "localhost" || name.ends_with(".localhost");
    host.parse::<IpAddr>().map_or_else(
        |_| is_name(host.to_ascii_lowercase()),
        |address| address.is_loopback(),
    )
}

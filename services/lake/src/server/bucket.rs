//! `/lake/`: a directory as a bucket of S3, with HEAD and GET of a table's files.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Method, Response, StatusCode, Uri, header};
use axum::response::IntoResponse;
use axum::routing::any;
use object_store::path::Path;
use object_store::{GetRange, ObjectStoreExt as _};
use ottla_http::hosts::CALLED_URL;
use ottla_process::now_ms;

use super::signature::Signature;
use super::{Service, keys};
use crate::warehouse::StorageKind;

pub(super) const PREFIX: &str = "/lake/";
/// The time that S3 allows between a signature and its request.
const SKEW_S_MAX: i64 = 15 * 60;
const CHUNK_BYTES: u64 = 256 << 10;

/// An S3 error response: the HTTP status, S3's error code and a message.
#[derive(Debug, PartialEq, Eq)]
struct S3Error(StatusCode, &'static str, &'static str);

const NO_SUCH_KEY: S3Error = S3Error(
    StatusCode::NOT_FOUND,
    "NoSuchKey",
    "The table has no such file.",
);

/// Returns the route that serves the lake's files below `/lake/`.
pub(super) fn routes() -> Router<Arc<Service>> {
    Router::new().route("/lake/{*path}", any(serve))
}

/// Handles a signed S3 `GET` or `HEAD` request for a table's file, or for a range of it.
async fn serve(
    State(service): State<Arc<Service>>,
    method: Method,
    uri: Uri,
    mut headers: HeaderMap,
) -> Result<Response<Body>, S3Error> {
    let warehouse = &service.lake.home.warehouse;
    if !matches!(warehouse.place, StorageKind::Directory(_)) || service.lake.catalog_url.is_some() {
        return Err(S3Error(
            StatusCode::NOT_FOUND,
            "NoSuchBucket",
            "This lake serves no directory.",
        ));
    }

    if method != Method::GET && method != Method::HEAD {
        return Err(S3Error(
            StatusCode::METHOD_NOT_ALLOWED,
            "MethodNotAllowed",
            "The tables are read only.",
        ));
    }

    // A reader has signed the host that it called, which is the node's if that passed it on.
    let signed_host = headers.get(CALLED_URL).and_then(|url| {
        let (_, host) = url.to_str().ok()?.split_once("://")?;
        host.parse().ok()
    });
    if let Some(host) = signed_host {
        headers.insert(header::HOST, host);
    }

    let path = authorize(&service.keys, &method, &uri, &headers, now_ms() / 1_000)?;
    let file = warehouse
        .store
        .head(&path)
        .await
        .map_err(|error| match error {
            object_store::Error::NotFound { .. } => NO_SUCH_KEY,
            _ => S3Error(
                StatusCode::INTERNAL_SERVER_ERROR,
                "InternalError",
                "The file cannot be read.",
            ),
        })?;

    let asked = headers
        .get(header::RANGE)
        .and_then(|range| parse_range(range.to_str().ok()?));
    let range = asked
        .as_ref()
        .map_or(Ok(0..file.size), |asked| asked.as_range(file.size));
    let unsatisfiable = S3Error(
        StatusCode::RANGE_NOT_SATISFIABLE,
        "InvalidRange",
        "The file has no such range.",
    );
    let range = range
        .ok()
        .filter(|range| asked.is_none() || !range.is_empty())
        .ok_or(unsatisfiable)?;
    let mut response = Response::builder()
        .header(header::CONTENT_TYPE, "application/octet-stream")
        .header(header::CONTENT_LENGTH, range.end - range.start)
        .header(header::ACCEPT_RANGES, "bytes")
        .header(
            header::ETAG,
            format!("\"{}\"", file.e_tag.unwrap_or_default().trim_matches('"')),
        )
        .header(
            header::LAST_MODIFIED,
            file.last_modified
                .format("%a, %d %b %Y %H:%M:%S GMT")
                .to_string(),
        );

    if asked.is_some() {
        let place = format!("bytes {}-{}/{}", range.start, range.end - 1, file.size);
        response = response
            .status(StatusCode::PARTIAL_CONTENT)
            .header(header::CONTENT_RANGE, place);
    }

    let store = Arc::clone(&warehouse.store);
    let chunks = futures_util::stream::iter(range.clone().step_by(CHUNK_BYTES as usize));
    let chunks = futures_util::StreamExt::then(chunks, move |start| {
        let store = Arc::clone(&store);
        let path = path.clone();
        async move {
            store
                .get_range(&path, start..range.end.min(start + CHUNK_BYTES))
                .await
        }
    });
    response
        .body(Body::from_stream(chunks))
        .map_err(|_| NO_SUCH_KEY)
}

/// Verifies a request's S3 signature, and returns the path of the requested file if the access key
/// grants it.
fn authorize(
    keys: &keys::ReaderKeys,
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
    now_s: i64,
) -> Result<Path, S3Error> {
    let denied = |code, sentence| S3Error(StatusCode::FORBIDDEN, code, sentence);
    let signature = Signature::from_headers(headers).ok_or(denied(
        "AccessDenied",
        "Load the table from the catalog, which gives a key for its files.",
    ))?;
    let (expiry, table) = keys::parse_access_key(signature.key)
        .ok_or(denied("InvalidAccessKeyId", "It is no key of a table."))?;
    if !signature.is_signed_with(&keys.secret(signature.key), method, uri) {
        return Err(denied(
            "SignatureDoesNotMatch",
            "If the lake has restarted, load the table again.",
        ));
    }

    if signature
        .time()
        .is_none_or(|time| (time - now_s).abs() > SKEW_S_MAX)
    {
        return Err(denied(
            "RequestTimeTooSkewed",
            "The request's time is too far from the lake's.",
        ));
    }

    if now_s >= expiry {
        return Err(denied(
            "ExpiredToken",
            "The key has expired: load the table again.",
        ));
    }

    let path = uri.path().strip_prefix(PREFIX).unwrap_or_default();
    let is_plain = |file: &str| {
        !file.starts_with('.')
            && file
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte))
    };

    match path.split('/').collect::<Vec<_>>()[..] {
        [namespace, name, "data" | "metadata", file]
            if table.split_once('.') == Some((namespace, name)) =>
        {
            if !is_plain(file) {
                return Err(NO_SUCH_KEY);
            }
            Path::parse(path).map_err(|_| NO_SUCH_KEY)
        }
        _ => Err(denied(
            "AccessDenied",
            "The key opens only the files of its own table.",
        )),
    }
}

/// Parses an HTTP `Range` header; `None` unless it is a single byte range. As in S3, any other is
/// ignored.
fn parse_range(header: &str) -> Option<GetRange> {
    Some(match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", count) => GetRange::Suffix(count.parse().ok()?),
        (first, "") => GetRange::Offset(first.parse().ok()?),
        (first, last) => {
            GetRange::Bounded(first.parse().ok()?..last.parse::<u64>().ok()?.saturating_add(1))
        }
    })
}

impl IntoResponse for S3Error {
    fn into_response(self) -> Response<Body> {
        let Self(status, code, sentence) = self;
        let body = format!(
            r#"<?xml version="1.0" encoding="UTF-8"?><Error><Code>{code}</Code><Message>{sentence}</Message></Error>"#
        );
        (status, [(header::CONTENT_TYPE, "application/xml")], body).into_response()
    }
}

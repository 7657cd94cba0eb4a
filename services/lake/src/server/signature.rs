//! AWS's Signature Version 4 of a request without a body, as its receiver checks it.
//!
//! `object_store` and AWS's crates only sign: they choose the headers, where a receiver has to take
//! the sender's choice.

use axum::http::{HeaderMap, HeaderValue, Method, Uri, header};
use jiff::civil::DateTime;
use jiff::tz::Offset;
use ring::digest::{SHA256, digest};
use ring::hmac;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const DATE: &str = "x-amz-date";

/// The parsed `Authorization` header of a request signed with AWS Signature Version 4.
#[derive(Debug)]
pub(super) struct Signature<'a> {
    pub(super) key: &'a str,
    /// The date, region and service.
    scope: &'a str,
    signed_headers: &'a str,
    code: Vec<u8>,
    headers: &'a HeaderMap,
}

impl<'a> Signature<'a> {
    /// Parses the AWS Signature Version 4 in the `Authorization` header; `None` if it is missing or
    /// malformed.
    pub(super) fn from_headers(headers: &'a HeaderMap) -> Option<Self> {
        let fields = headers
            .get(header::AUTHORIZATION)?
            .to_str()
            .ok()?
            .strip_prefix(ALGORITHM)?;
        let field = |name| {
            fields
                .split(',')
                .find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='))
        };
        let (key, scope) = field("Credential")?.split_once('/')?;
        let code = hex::decode(field("Signature")?).ok()?;
        Some(Self {
            key,
            scope,
            signed_headers: field("SignedHeaders")?,
            code,
            headers,
        })
    }

    /// Returns the time at which the request was signed, in seconds since the Unix epoch. Returns
    /// `None` if its date header is missing or malformed.
    pub(super) fn time(&self) -> Option<i64> {
        let time = DateTime::strptime("%Y%m%dT%H%M%SZ", self.header(DATE)?).ok()?;
        Some(Offset::UTC.to_timestamp(time).ok()?.as_second())
    }

    /// Verifies that the request was signed with `secret` and has not been altered.
    pub(super) fn is_signed_with(&self, secret: &str, method: &Method, uri: &Uri) -> bool {
        let first = hmac::Key::new(hmac::HMAC_SHA256, format!("AWS4{secret}").as_bytes());
        let derive = |key, part: &str| {
            hmac::Key::new(
                hmac::HMAC_SHA256,
                hmac::sign(&key, part.as_bytes()).as_ref(),
            )
        };
        let key = self.scope.split('/').take(4).fold(first, derive);
        self.string_to_sign(method, uri)
            .is_some_and(|text| hmac::verify(&key, text.as_bytes(), &self.code).is_ok())
    }

    /// Builds AWS's string to sign; `None` if a header is missing or the list of signed headers is
    /// invalid.
    fn string_to_sign(&self, method: &Method, uri: &Uri) -> Option<String> {
        let mut pairs: Vec<_> = uri
            .query()
            .unwrap_or_default()
            .split_terminator('&')
            .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
            .collect();
        pairs.sort_unstable();

        let query: Vec<_> = pairs
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        let names: Vec<_> = self.signed_headers.split(';').collect();
        // A name that is repeated would make the text far longer than the request.
        if !names.is_sorted_by(|one, next| one < next) || !names.contains(&"host") {
            return None;
        }

        let headers = names
            .iter()
            .map(|name| Some(format!("{name}:{}\n", self.header(name)?)));
        let request = [
            method.as_str(),
            uri.path(),
            &query.join("&"),
            &headers.collect::<Option<String>>()?,
            self.signed_headers,
            &self.header("x-amz-content-sha256")?,
        ];
        let hash = hex::encode(digest(&SHA256, request.join("\n").as_bytes()));
        Some([ALGORITHM, &self.header(DATE)?, self.scope, &hash].join("\n"))
    }

    /// Returns a header's values in the canonical form for signing: joined by commas, with
    /// whitespace collapsed.
    fn header(&self, name: &str) -> Option<String> {
        let words = |value: &HeaderValue| {
            Some(
                value
                    .to_str()
                    .ok()?
                    .split_whitespace()
                    .collect::<Vec<_>>()
                    .join(" "),
            )
        };
        let values = self
            .headers
            .get_all(name)
            .iter()
            .map(words)
            .collect::<Option<Vec<_>>>()?;
        (!values.is_empty()).then(|| values.join(","))
    }
}

/// Fuzzes the parsing and checking of signatures. The input's lines are a path and the headers
/// `Authorization`, `x-amz-date`, `Host` and `x-amz-content-sha256`.
pub(crate) fn fuzz(bytes: &[u8]) {
    let mut lines = bytes.split(|byte| *byte == b'\n');
    let uri = lines
        .next()
        .and_then(|line| Uri::try_from(line).ok())
        .unwrap_or_default();
    let mut headers = HeaderMap::new();

    for (name, line) in ["authorization", DATE, "host", "x-amz-content-sha256"]
        .into_iter()
        .zip(lines)
    {
        headers.extend(
            HeaderValue::from_bytes(line)
                .ok()
                .map(|value| (header::HeaderName::from_static(name), value)),
        );
    }

    if let Some(signature) = Signature::from_headers(&headers) {
        _ = signature.time();
        assert!(!signature.is_signed_with("secret", &Method::GET, &uri));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The request "GET Object" of S3's manual on signatures.
    #[test]
    fn the_signature_of_amazons_example_is_taken_and_no_other_request() {
        let authorization = "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
            SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,\
            Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41";
        let headers = [
            ("authorization", authorization),
            ("host", "examplebucket.s3.amazonaws.com"),
            ("range", "bytes=0-9"),
            (
                "x-amz-content-sha256",
                "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
            ),
            (DATE, "20130524T000000Z"),
        ];
        let headers = headers.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        let headers = HeaderMap::from_iter(headers);
        let signature = Signature::from_headers(&headers).unwrap();
        let is_by =
            |secret, path| signature.is_signed_with(secret, &Method::GET, &Uri::from_static(path));
        let secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
        assert_eq!(signature.time(), Some(1_369_353_600));
        assert!(is_by(secret, "/test.txt"));
        assert!(
            !is_by(secret, "/other.txt")
                && !is_by(secret, "/test.txt?a")
                && !is_by("other", "/test.txt")
        );
    }
}

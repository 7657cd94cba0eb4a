//! The meaning of an endpoint's response: delivered, refused, or to be sent again after a pause.

use std::ops::RangeInclusive;
use std::time::Duration;

use http::header::RETRY_AFTER;
use http::{HeaderMap, Method, StatusCode};
use jiff::fmt::rfc2822::DateTimeParser;
use ottla_base::backoff::Backoff;
use ottla_connect_api::{Config, ConfigKey, Error, Result};

const CODES: &str = "retry.on.status.codes";
const RETRIES: &str = "max.retries";
const BACKOFF_MAX: Duration = Duration::from_secs(30);
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);

pub(super) fn keys() -> [ConfigKey; 5] {
    [
        ConfigKey::string(CODES).default("408,429,500-").doc("The statuses after which a request is sent again, such as 429,500-504."),
        ConfigKey::int(RETRIES).optional().at_least(0).doc("The retries after which a record counts as refused. By default they never end."),
        ConfigKey::long("retry.backoff.ms").default(100).at_least(0).doc("The first pause before a retry. It doubles up to 30 s."),
        ConfigKey::long("http.request.timeout.ms").default(30_000).at_least(1).doc("The longest wait for a response."),
        ConfigKey::string("behavior.on.error").default("fail").one_of(&["fail", "ignore", "log"]).doc(
            "Unless it is fail, a refused record is skipped, even without errors.tolerance=all.",
        ),
    ]
}

pub(super) struct RetryPolicy {
    pub(super) timeout: Duration,
    pub(super) backoff: Backoff,
    pub(super) retries_max: Option<u32>,
    pub(super) skips_refused: bool,
    codes: Vec<RangeInclusive<u16>>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Delivered,
    /// The endpoint does not take these records.
    Refused,
    /// The endpoint takes no record until the connector's login or URL is mended.
    Misconfigured,
    /// The failure may pass. The pause is the one that the endpoint has asked for.
    Retry(Duration),
}

impl RetryPolicy {
    pub(super) fn new(config: &Config) -> Result<Self> {
        let codes = config.string(CODES).split(',').map(str::trim);
        let codes = codes.filter(|range| !range.is_empty()).map(parse_range);
        let invalid = || {
            Error::setting(
                CODES,
                "It lists statuses and ranges, such as 429,500-504 or 500-.",
            )
        };
        let millis = |key| Duration::from_millis(config.long(key).unsigned_abs());
        let first_pause = millis("retry.backoff.ms");

        Ok(Self {
            timeout: millis("http.request.timeout.ms"),
            backoff: Backoff::new(first_pause, BACKOFF_MAX.max(first_pause)),
            retries_max: config
                .has(RETRIES)
                .then(|| config.int(RETRIES).unsigned_abs()),
            skips_refused: config.string("behavior.on.error") != "fail",
            codes: codes.collect::<Option<_>>().ok_or_else(invalid)?,
        })
    }

    pub(super) fn judge(
        &self,
        method: &Method,
        status: StatusCode,
        headers: &HeaderMap,
        now_ms: i64,
    ) -> Verdict {
        match status.as_u16() {
            200..=299 => Verdict::Delivered,
            // A replay deletes a key for the second time.
            404 | 410 if method == Method::DELETE => Verdict::Delivered,
            code if self.codes.iter().any(|range| range.contains(&code)) => {
                Verdict::Retry(retry_after(headers, now_ms).unwrap_or_default())
            }
            // An expired token would otherwise turn every record into a dead letter.
            300..=399 | 401 | 403 | 407 => Verdict::Misconfigured,
            _ => Verdict::Refused,
        }
    }
}

/// Parses `429`, `500-504` or `500-`.
fn parse_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let last = if last.is_empty() { "999" } else { last };
    Some(first.trim().parse().ok()?..=last.trim().parse().ok()?)
}

/// Reads `Retry-After`, which is a number of seconds or a date.
fn retry_after(headers: &HeaderMap, now_ms: i64) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let pause = text.parse().map(Duration::from_secs).ok().or_else(|| {
        let until_ms = DateTimeParser::new()
            .parse_timestamp(text)
            .ok()?
            .as_millisecond();
        Some(Duration::from_millis((until_ms - now_ms).try_into().ok()?))
    });
    Some(pause?.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let pause = |text: &str| {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())]);
            retry_after(&headers, 1_000).map(|pause| pause.as_secs())
        };
        assert_eq!(pause("7"), Some(7));
        assert_eq!(pause("Thu, 01 Jan 1970 00:00:10 GMT"), Some(9));
        assert_eq!(pause("99999999999"), Some(3_600));
        assert_eq!(pause("soon"), None);
    }
}

//! The keys `ottla.lag.*`, of a node or of a command.

use axum::http::Uri;
use ottla_lag::{RuleSet, Rules, Status};
use ottla_link::http_client::is_https;
use ottla_link::tls::Connector;
use ottla_node::security::Keys;

const RULES: &str = "ottla.lag.rules";
const ALLOWED_LAG: &str = "ottla.lag.allowed.lag";
const WEBHOOK: &str = "ottla.lag.webhook.url";
const THRESHOLD: &str = "ottla.lag.webhook.threshold";

/// How lag is judged, and where incidents are told.
#[derive(Debug)]
pub struct Settings {
    pub rules: Rules,
    /// With the status at which an incident opens.
    pub(super) webhook: Option<(Endpoint, Status)>,
}

/// An HTTP server that a key names.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) url: Uri,
    pub(crate) tls: Option<Connector>,
}

impl Settings {
    /// The keys that [`Settings::read`] reads.
    pub const KEYS: &[&str] = &[RULES, ALLOWED_LAG, WEBHOOK, THRESHOLD];

    /// The error names file, line and key.
    pub fn read(keys: &Keys) -> Result<Self, String> {
        let set = keys.get(RULES).map_or(Some(RuleSet::default()), RuleSet::parse);
        let set = set.ok_or_else(|| keys.blame(RULES, "it is ottla or burrow"))?;
        let allowed_lag = keys.number(ALLOWED_LAG, 0)?;
        if allowed_lag < 0 {
            return Err(keys.blame(ALLOWED_LAG, "it is at least 0"));
        }
        let threshold = match keys.get(THRESHOLD) {
            None | Some("WARN") => Status::Warn,
            Some("ERR") => Status::Err,
            Some(_) => return Err(keys.blame(THRESHOLD, "it is WARN or ERR")),
        };
        // A receiver of alarms mostly has a public certificate, not one of the cluster's authority.
        let webhook = keys.get(WEBHOOK).map(|url| Endpoint::parse(url, &Keys::default()));
        let webhook = webhook.transpose().map_err(|sentence| keys.blame(WEBHOOK, sentence))?;
        Ok(Self {
            rules: Rules::new(set, allowed_lag),
            webhook: webhook.map(|endpoint| (endpoint, threshold)),
        })
    }
}

impl Endpoint {
    /// `trusted` has the keys `ssl.truststore.*`. The error does not repeat the URL, which may hold
    /// a secret.
    pub(crate) fn parse(url: &str, trusted: &Keys) -> Result<Self, String> {
        let tls = is_https(url)?.then(|| Connector::nameless(trusted)).transpose()?;
        Ok(Self { url: url.parse::<Uri>().map_err(|error| error.to_string())?, tls })
    }
}

/// Only the host and the port: a path may be a secret.
impl std::fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.url.authority().map_or("", |authority| authority.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_value_is_refused_by_line_and_key_without_its_secret() {
        for line in [
            "ottla.lag.rules=Burrow",
            "ottla.lag.allowed.lag=-1",
            "ottla.lag.webhook.threshold=STOP",
            "ottla.lag.webhook.url=localhost/secret",
            "ottla.lag.webhook.url=ftp://localhost/secret",
            "ottla.lag.webhook.url=http://localhost:99999/secret",
            "ottla.lag.webhook.url=http://me:secret@localhost/",
        ] {
            let mut keys = Keys::default();
            keys.read("lag.properties", &format!("\n{line}"));
            let (sentence, key) =
                (Settings::read(&keys).expect_err(line), line.split('=').next().expect("a key"));
            assert!(sentence.starts_with(&format!("lag.properties:2: {key}")), "{sentence}");
            assert!(!sentence.contains("secret"), "{sentence}");
        }
    }
}

//! The keys `ottla.lag.*`, of a node or of a command.

use axum::http::Uri;
use ottla_lag::{RuleSet, Rules, Status};
use ottla_link::http_client::is_https;
use ottla_link::tls::Connector;
use ottla_node::security::Keys;
use ottla_service::keys;

keys! {
    pub(crate) const RULE_KEYS;
    /// The rules that give a lag its status. `ottla` are Burrow's without their false alarms.
    RULES = "ottla.lag.rules", Choice("ottla", "ottla or burrow");
    /// A lag of up to so many offsets counts as none (`allowed-lag` of Burrow).
    ALLOWED_LAG = "ottla.lag.allowed.lag", Number(0, 0..=i64::MAX);
}

keys! {
    pub(crate) const WEBHOOK_KEYS;
    /// An `http://` or `https://` URL that gets JSON when an incident opens and when it closes.
    WEBHOOK = "ottla.lag.webhook.url", OptionalText("none");
    /// The status of a group at which an incident opens.
    THRESHOLD = "ottla.lag.webhook.threshold", Choice("WARN", "WARN or ERR");
}

/// The lag monitor's settings: the rules for rating a consumer group's lag, and the webhook to
/// notify of incidents.
#[derive(Debug)]
pub struct Settings {
    pub rules: Rules,
    /// The webhook, and the status at which an incident opens.
    pub(super) webhook: Option<(Endpoint, Status)>,
}

/// A configured HTTP server's URL, with a TLS connector for HTTPS.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) url: Uri,
    pub(crate) tls: Option<Connector>,
}

impl Settings {
    /// The keys that [`Settings::read`] reads.
    pub const KEYS: &[&str] = &[RULES.name, ALLOWED_LAG.name, WEBHOOK.name, THRESHOLD.name];

    /// Reads the lag monitor's alerting rules and webhook from the configuration. The error names
    /// the file, line and key.
    pub fn read(keys: &Keys) -> Result<Self, String> {
        let set = RULES.get(keys, RuleSet::parse)?;
        let allowed_lag = ALLOWED_LAG.get(keys)?;
        let threshold = THRESHOLD.get(keys, |word| match word {
            "WARN" => Some(Status::Warn),
            "ERR" => Some(Status::Err),
            _ => None,
        })?;

        // A receiver of alarms mostly has a public certificate, not one of the cluster's authority.
        let webhook = WEBHOOK
            .get(keys)
            .map(|url| Endpoint::parse(url, &Keys::default()));
        let webhook = webhook
            .transpose()
            .map_err(|sentence| WEBHOOK.blame(keys, sentence))?;
        Ok(Self {
            rules: Rules::new(set, allowed_lag),
            webhook: webhook.map(|endpoint| (endpoint, threshold)),
        })
    }
}

impl Endpoint {
    /// Parses an HTTP or HTTPS URL. For HTTPS, the `ssl.truststore.*` settings are read from
    /// `trusted`. The error does not repeat the URL, which may hold a secret.
    pub(crate) fn parse(url: &str, trusted: &Keys) -> Result<Self, String> {
        let tls = is_https(url)?
            .then(|| Connector::nameless(trusted))
            .transpose()?;
        Ok(Self {
            url: url.parse::<Uri>().map_err(|error| error.to_string())?,
            tls,
        })
    }
}

/// Only the host and the port: a path may be a secret.
impl std::fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(
            self.url
                .authority()
                .map_or("", |authority| authority.as_str()),
        )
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
            let sentence = Settings::read(&keys).expect_err(line);
            let key = line.split('=').next().expect("a key");
            assert!(
                sentence.starts_with(&format!("lag.properties:2: {key}")),
                "{sentence}"
            );
            assert!(!sentence.contains("secret"), "{sentence}");
        }
    }
}

//! Subscriptions to client metrics (KIP-714): the matching clients, the metrics and the interval.

use ottla_pattern::JavaPattern;

/// The attributes of a client that a subscription can match on.
pub(crate) const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// The `match` rule that selects the clients of a client metrics subscription. It pairs client
/// attributes with patterns, all of which must match.
#[derive(Clone, Debug, Default)]
pub struct Matching(Vec<(&'static str, JavaPattern)>);

impl Matching {
    /// Parses the `match` setting of a client metrics subscription, a comma-separated list of
    /// `selector=regex` entries. The error is the first invalid entry.
    pub fn parse(text: &str) -> Result<Self, &str> {
        let parts = text
            .split(',')
            .map(str::trim)
            .filter(|part| !part.is_empty());
        let read = |part: &'_ str| {
            let (name, pattern) = part.split_once('=')?;
            let selector = SELECTORS
                .into_iter()
                .find(|selector| *selector == name.trim())?;
            let pattern = Some(pattern.trim())
                .filter(|pattern| !pattern.is_empty() && !pattern.contains('='))?;
            Some((selector, JavaPattern::new(pattern).ok()?))
        };
        parts
            .map(|part| read(part).ok_or(part))
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Tells whether a client meets all selectors of a client metrics subscription. `tell` takes a
    /// selector's name, such as `client_id`, and returns the client's value for it.
    pub fn is_met<'a>(&self, tell: impl Fn(&str) -> &'a str) -> bool {
        self.0
            .iter()
            .all(|(selector, pattern)| pattern.matches(tell(selector)) == Ok(true))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_meant() {
        let tell = |selector: &str| {
            if selector == "client_id" {
                "billing-1"
            } else {
                "else"
            }
        };

        for (text, is_met) in [
            ("", true),
            ("client_id=billing-.*", true),
            ("client_id=billing", false),
            (r"client_id=(?!test)[\p{Alpha}-]+\d", true),
            ("client_id = .*1 , client_software_name=else", true),
            ("client_id=.*,client_software_name=librdkafka", false),
        ] {
            assert_eq!(
                Matching::parse(text).unwrap().is_met(tell),
                is_met,
                "{text}"
            );
        }

        for text in [
            "client_id",
            "client=1",
            "client_id=",
            "client_id=(",
            "client_id=a=b",
        ] {
            assert_eq!(Matching::parse(text).unwrap_err(), text);
        }
    }
}

//! Whether a server's certificate names its host, by the rules of Java.

use std::net::IpAddr;

use rustls::pki_types::ServerName;

use super::certificate::Certificate;
use super::name::quoted;

/// Tags of alternative names.
pub(crate) const DNS_NAME: u8 = 0x82;
pub(crate) const IP_ADDRESS: u8 = 0x87;

/// Checks that the certificate is valid for the host name or IP address.
pub(crate) fn check(certificate: &Certificate, host: &ServerName<'_>) -> Result<(), String> {
    let alternatives = certificate
        .alternative_names()
        .unwrap_or_default()
        .into_iter();
    let addresses = alternatives
        .filter(|(tag, _)| *tag == IP_ADDRESS)
        .filter_map(|(_, bytes)| address(bytes.0));
    let addresses = addresses.collect::<Vec<_>>();
    let mut names = certificate.host_names();
    let is_named = match host {
        ServerName::DnsName(host) => names.iter().any(|pattern| matches(pattern, host.as_ref())),
        ServerName::IpAddress(host) => addresses.contains(&IpAddr::from(*host)),
        _ => false,
    };
    if is_named {
        return Ok(());
    }

    names.extend(addresses.iter().map(|address| format!("IP:{address}")));
    let host = host.to_str();
    let names = quoted(&names.join(", "));
    Err(format!(
        "{certificate} is not valid for name \"{host}\": it names {names}"
    ))
}

/// Converts 4 bytes to an IPv4 address or 16 to an IPv6 address; `None` for any other length.
pub(crate) fn address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes)
        .map(IpAddr::from)
        .or(<[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}

/// Tells whether `text` has only the characters of a host name, with or without `*` wildcards.
pub(crate) fn is_pattern(text: &str) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b".-_*".contains(&byte))
}

/// Returns the labels of a name, from the top-level domain down.
pub(crate) fn labels(name: &str) -> Vec<String> {
    name.strip_suffix('.')
        .unwrap_or(name)
        .rsplit('.')
        .map(str::to_ascii_lowercase)
        .collect()
}

/// Whether a host matches a pattern. A `*` matches any characters within its label, except in the
/// top-level domain.
fn matches(pattern: &str, host: &str) -> bool {
    let pattern = labels(pattern);
    let host = labels(host);
    pattern.len() == host.len()
        && pattern.first() == host.first()
        && pattern
            .iter()
            .zip(&host)
            .all(|(pattern, label)| matches_label(pattern, label))
}

/// Returns whether one DNS label matches a pattern in which each `*` stands for any characters.
pub(crate) fn matches_label(pattern: &str, label: &str) -> bool {
    let Some((first, pattern)) = pattern.split_once('*') else {
        return pattern == label;
    };
    let (middle, last) = pattern.rsplit_once('*').unwrap_or(("", pattern));
    let Some(rest) = label
        .strip_prefix(first)
        .and_then(|rest| rest.strip_suffix(last))
    else {
        return false;
    };

    middle
        .split('*')
        .try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn a_wildcard_stays_within_its_label() {
        for (pattern, host, is_match) in [
            ("Kafka.Example.com", "kafka.example.com.", true),
            ("*.example.com", "a.example.com", true),
            ("kafka-*.*.svc", "kafka-0.shop.svc", true),
            ("a*b*c.org", "axbxc.org", true),
            ("*.example.com", "a.b.example.com", false),
            ("*.example.com", "example.com", false),
            ("ab*ba.org", "aba.org", false),
            ("example.*", "example.com", false),
            ("*", "localhost", false),
        ] {
            assert_eq!(matches(pattern, host), is_match, "{pattern} {host}");
        }
    }
}

//! Subjects and issuers: how Java writes and compares them.

use std::fmt;

use super::der::{Der, SET};

const COMMON_NAME: &str = "2.5.4.3";
/// The attributes that RFC 2253 has words for.
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];
const EMAIL_ADDRESS: &str = "1.2.840.113549.1.9.1";
/// The most characters of a name that a message quotes, since an untrusted peer chooses the name.
const QUOTED_LETTERS_MAX: usize = 256;

/// An X.509 distinguished name. Comparisons ignore case, spacing and ASN.1 string types.
#[derive(Clone, Debug)]
pub(crate) struct Name {
    /// The contents of the name's DER sequence.
    pub der: Vec<u8>,
    /// The name in the form of RFC 2253: `CN=alice,OU=shop,C=KR`.
    pub written: String,
    /// The relative names from the root down, each with its sorted attributes.
    parts: Vec<Vec<(String, Result<String, Vec<u8>>)>>,
}

impl Name {
    /// Parses an X.509 distinguished name from its DER contents. Returns `None` if it is malformed.
    pub(crate) fn parse(contents: Der<'_>) -> Option<Self> {
        let sets = contents.each(|rest| rest.take(SET)?.each(Der::identified))?;
        let written = sets.iter().rev().map(|set| {
            set.iter()
                .map(|(oid, value)| format_attribute(oid, *value))
                .collect::<Vec<_>>()
                .join("+")
        });
        let written = written.collect::<Vec<_>>().join(",");
        let plain = |text: String| {
            text.split_whitespace()
                .collect::<Vec<_>>()
                .join(" ")
                .to_lowercase()
        };
        let parts = sets.into_iter().map(|set| {
            let set = set
                .into_iter()
                .map(|(oid, value)| (oid, decode_string(value).map(plain).ok_or(value.0.to_vec())));
            let mut attributes: Vec<_> = set.collect();
            attributes.sort();
            attributes
        });

        Some(Self {
            der: contents.0.to_vec(),
            written,
            parts: parts.collect(),
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns whether this distinguished name equals `base` or lies in its subtree.
    pub(crate) fn is_within(&self, base: &Self) -> bool {
        self.parts.starts_with(&base.parts)
    }

    /// Returns the most specific common name, in lower case.
    pub(crate) fn common_name(&self) -> Option<&str> {
        self.attribute_values(COMMON_NAME).last()
    }

    /// Iterates over the `emailAddress` attributes of this X.509 distinguished name.
    pub(crate) fn email_addresses(&self) -> impl Iterator<Item = &str> {
        self.attribute_values(EMAIL_ADDRESS)
    }

    /// Yields the normalised text values of the attributes with this OID.
    fn attribute_values(&self, wanted: &'static str) -> impl Iterator<Item = &str> {
        let attributes = self
            .parts
            .iter()
            .flatten()
            .filter(move |(oid, _)| oid == wanted);
        attributes.filter_map(|(_, value)| value.as_deref().ok())
    }
}

impl PartialEq for Name {
    fn eq(&self, other: &Self) -> bool {
        self.parts == other.parts
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&quoted(&self.written))
    }
}

/// Quotes text from a certificate or store for a message: shortened, without control characters.
pub(crate) fn quoted(text: &str) -> String {
    let letters = text.chars().take(QUOTED_LETTERS_MAX);
    format!(
        "\"{}\"",
        letters
            .map(|letter| if letter.is_control() { '?' } else { letter })
            .collect::<String>()
    )
}

/// Formats one attribute of a distinguished name as Java does, such as `CN=broker`.
fn format_attribute(oid: &str, value: Der<'_>) -> String {
    let keyword = KEYWORDS
        .iter()
        .find(|(known, _)| *known == oid)
        .map(|(_, keyword)| *keyword);
    let mut written = format!("{}=", keyword.unwrap_or(oid));
    let Some(text) = keyword.and_then(|_| decode_string(value)) else {
        return format!("{written}#{}", hex::encode(value.0));
    };

    let inner = text.len() - text.trim_start_matches(' ').len()..text.trim_end_matches(' ').len();
    for (at, letter) in text.char_indices() {
        match letter {
            '\0' => written.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(letter) || !inner.contains(&at) => {
                written.extend(['\\', letter]);
            }
            _ => written.push(letter),
        }
    }
    written
}

/// Decodes an ASN.1 string; `None` if it is malformed or of an unsupported type.
fn decode_string(mut value: Der<'_>) -> Option<String> {
    match value.any()? {
        // UTF8String, PrintableString, IA5String
        (0x0c | 0x13 | 0x16, Der(bytes)) => String::from_utf8(bytes.to_vec()).ok(),
        // TeletexString
        (0x14, Der(bytes)) => Some(bytes.iter().copied().map(char::from).collect()),
        // BMPString
        (0x1e, Der(bytes)) => {
            let units = bytes.as_chunks().0.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).collect::<Result<_, _>>().ok()
        }
        _ => None,
    }
}

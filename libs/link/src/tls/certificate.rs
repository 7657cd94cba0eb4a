//! The fields of an X.509 certificate that rustls does not give.

use std::fmt::Write as _;

use super::der::{BOOLEAN, Der, FIRST, INTEGER, OCTET_STRING, SEQUENCE, SET};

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
const ALTERNATIVE_NAMES: &str = "2.5.29.17";
const BASIC_CONSTRAINTS: &str = "2.5.29.19";
const NAME_CONSTRAINTS: &str = "2.5.29.30";
const EXTENSIONS: u8 = 0xa3;
const DNS_NAME: u8 = 0x82;

/// A certificate, read and not checked.
#[derive(Clone, Copy, Debug)]
pub struct Certificate<'a> {
    /// The part that the issuer has signed.
    pub signed: &'a [u8],
    pub signature_algorithm: &'a [u8],
    pub signature: &'a [u8],
    pub is_version_1: bool,
    pub issuer: &'a [u8],
    pub subject: &'a [u8],
    /// Seconds since the epoch.
    pub not_before: i64,
    pub not_after: i64,
    /// `SubjectPublicKeyInfo`
    pub public_key: &'a [u8],
    extensions: Der<'a>,
}

impl<'a> Certificate<'a> {
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut outer = Der(bytes).take(SEQUENCE)?;
        let signed = outer.whole()?;
        let mut fields = Der(signed).take(SEQUENCE)?;
        let is_version_1 = fields.take(FIRST).is_none();
        fields.take(INTEGER)?;
        let signature_algorithm = fields.take(SEQUENCE)?.0;
        outer.take(SEQUENCE).filter(|algorithm| algorithm.0 == signature_algorithm)?;
        let issuer = fields.take(SEQUENCE)?.0;
        let mut validity = fields.take(SEQUENCE)?;
        let (subject, public_key) = (fields.take(SEQUENCE)?.0, fields.whole()?);
        let extensions = fields.all().find(|(tag, _)| *tag == EXTENSIONS);
        Some(Self {
            signed,
            signature_algorithm,
            signature: outer.bits()?,
            is_version_1,
            issuer,
            subject,
            not_before: seconds(&mut validity)?,
            not_after: seconds(&mut validity)?,
            public_key,
            extensions: extensions.and_then(|(_, mut all)| all.take(SEQUENCE)).unwrap_or_default(),
        })
    }

    /// Whether it may sign other certificates. Version 1 cannot say: it may if it signed itself.
    pub fn is_authority(&self) -> bool {
        let flag = self.extension(BASIC_CONSTRAINTS).and_then(|mut constraints| constraints.take(BOOLEAN));
        flag.is_some_and(|flag| flag.0 != [0]) || (self.is_version_1 && self.issuer == self.subject)
    }

    /// Whether it may sign for some names only.
    pub fn constrains_names(&self) -> bool {
        self.extension(NAME_CONSTRAINTS).is_some()
    }

    /// The common name, where that stands for the host: without a DNS name among the alternatives.
    pub fn host_by_common_name(&self) -> Option<String> {
        if self.extension(ALTERNATIVE_NAMES).is_some_and(|names| names.all().any(|(tag, _)| tag == DNS_NAME))
        {
            return None;
        }
        let attributes = Der(self.subject).all().filter_map(|(_, mut set)| set.identified());
        text(attributes.filter(|(oid, _)| oid == COMMON_NAME).last()?.1)
    }

    /// The subject as Java writes it (RFC 2253): `CN=alice,OU=shop,C=KR`.
    pub fn distinguished_name(&self) -> Option<String> {
        written_name(self.subject)
    }

    fn extension(&self, oid: &str) -> Option<Der<'a>> {
        let mut extensions = self.extensions;
        let (_, mut found) =
            std::iter::from_fn(|| extensions.identified()).find(|(other, _)| other == oid)?;
        found.take(BOOLEAN);
        found.take(OCTET_STRING)?.take(SEQUENCE)
    }
}

/// A subject or an issuer as Java writes it.
pub fn written_name(name: &[u8]) -> Option<String> {
    let (mut rest, mut parts) = (Der(name), Vec::new());
    while !rest.0.is_empty() {
        let (mut set, mut attributes) = (rest.take(SET)?, Vec::new());
        while !set.0.is_empty() {
            let (oid, value) = set.identified()?;
            attributes.push(attribute(&oid, value));
        }
        parts.push(attributes.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(oid: &str, value: Der<'_>) -> String {
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    let mut written = format!("{}=", keyword.unwrap_or(oid));
    let Some(text) = keyword.and_then(|_| text(value)) else {
        written.push('#');
        value.0.iter().for_each(|byte| _ = write!(written, "{byte:02x}"));
        return written;
    };
    let inner = text.len() - text.trim_start_matches(' ').len()..text.trim_end_matches(' ').len();
    for (at, letter) in text.char_indices() {
        match letter {
            '\0' => written.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(letter) || !inner.contains(&at) => written.extend(['\\', letter]),
            _ => written.push(letter),
        }
    }
    written
}

fn text(mut value: Der<'_>) -> Option<String> {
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

/// `YYMMDDhhmmssZ` or `YYYYMMDDhhmmssZ`.
fn seconds(validity: &mut Der<'_>) -> Option<i64> {
    let digits = std::str::from_utf8(validity.any()?.1.0).ok()?.strip_suffix('Z')?;
    let (year, rest) = digits.split_at_checked(digits.len().checked_sub(10)?)?;
    let year = match (year.len(), i64::from(year.parse::<u16>().ok()?)) {
        (2, year @ ..50) => 2000 + year,
        (2, year) => 1900 + year,
        (_, year) => year,
    };
    let pair = |at: usize| rest.get(at..at + 2)?.parse::<i64>().ok();
    // Years that begin in March have their leap day last.
    let (year, month) = if pair(0)? < 3 { (year - 1, pair(0)? + 9) } else { (year, pair(0)? - 3) };
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + pair(2)? - 719_469;
    Some(((days * 24 + pair(4)?) * 60 + pair(6)?) * 60 + pair(8)?)
}

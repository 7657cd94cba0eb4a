//! Formats times as `java.text.SimpleDateFormat` does, in UTC.

use ottla_base::time::Timestamp;
use ottla_base::time_pattern::{Fault, Item, SIMPLE_LETTERS, Writer, read};

/// A parsed date pattern.
#[derive(Clone, Debug)]
pub(crate) struct DateFormat(Vec<Item>);

impl DateFormat {
    /// Parses a pattern. Errors have Java's wording.
    pub(crate) fn parse(pattern: &str) -> Result<Self, String> {
        // Rust's formatting cannot pad a number to a greater width.
        let count_max = |letter| {
            if SIMPLE_LETTERS.contains(letter) {
                u16::MAX.into()
            } else {
                0
            }
        };
        read(pattern, false, &count_max)
            .map(Self)
            .map_err(|fault| match fault {
                Fault::Unknown(letter) | Fault::TooMany(letter) => {
                    format!("Illegal pattern character '{letter}'")
                }
                _ => "Unterminated quote".to_owned(),
            })
    }

    /// Formats a timestamp by the pattern.
    pub(crate) fn format(&self, time: Timestamp) -> String {
        let zone_name = &|_| "UTC".to_owned();
        let writer = Writer {
            offset_seconds: 0,
            zone_id: "UTC",
            zone_name,
            only: None,
            is_old: true,
        };
        writer.write(&self.0, time).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_as_java_writes_them() {
        let formatted = |pattern, time| DateFormat::parse(pattern).unwrap().format(time);
        assert_eq!(
            formatted("yyyy-MM-dd HH:mm:ss:SSS", 1_795_370_772_908),
            "2026-11-22 18:06:12:908"
        );
        assert_eq!(
            formatted("yy MMM d EEE 'at' h a ''D", 1_709_164_800_000),
            "24 Feb 29 Thu at 12 AM '60"
        );
        assert_eq!(
            formatted("EEEE, D u k:K Z X z G", 1_735_603_200_000),
            "Tuesday, 366 2 24:0 +0000 Z UTC AD"
        );

        assert_eq!(
            formatted("yyyy-MM-dd D", 1_709_251_200_000),
            "2024-03-01 61"
        );
        assert_eq!(formatted("YYYY w W", 1_735_603_200_000), "2025 1 5");
        assert_eq!(
            DateFormat::parse("yyqQ").unwrap_err(),
            "Illegal pattern character 'q'"
        );
        assert_eq!(DateFormat::parse("'a").unwrap_err(), "Unterminated quote");
    }
}

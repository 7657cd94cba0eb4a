//! Java's patterns for dates and times, such as `yyyy-MM-dd'T'HH:mm:ssXXX`, in the locale `en_US`.
//!
//! Years range from -9999 to 9999, in the Gregorian calendar also before 1582. Twenty common
//! zones have names; any other prints as the abbreviation of the tz database, or as `GMT-03:00`.

mod format;
mod parse;
mod zone;

use ottla_base::time_pattern::{
    DAY_MS, Fault, Item, MONTHS, SIMPLE_LETTERS, WEEKDAYS, is_number, read,
};
pub use parse::Parsed;
pub use zone::Zone;

/// How often a letter may be repeated. A `long` has 19 digits.
const LETTERS_MAX: usize = 19;

/// The error for an invalid date-time pattern or time zone, or for text that does not match a
/// pattern.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TimeError(String);

/// The Java class, such as `SimpleDateFormat`, whose rules a date-time pattern follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// `java.time.format.DateTimeFormatter`: fields have their width and range, and `[…]` is
    /// optional.
    DateTimeFormatter,
    /// `java.text.SimpleDateFormat`: 32 January is 1 February, and text may follow the last field.
    SimpleDateFormat,
}

/// A pattern that was checked.
///
/// ```
/// # use ottla_formats as ottla_schema;
/// use ottla_schema::time_pattern::{Dialect, TimePattern, Zone};
///
/// let pattern = TimePattern::new("yyyy년 M월 d일 HH:mm", Dialect::DateTimeFormatter)?;
/// assert_eq!(pattern.format(0, &Zone::new("+09:00")?)?, "1970년 1월 1일 09:00");
/// assert_eq!(pattern.parse("1970년 1월 1일 00:01")?.epoch_ms(&Zone::UTC)?, 60_000);
/// # Ok::<(), ottla_schema::time_pattern::TimeError>(())
/// ```
#[derive(Clone, Debug)]
pub struct TimePattern {
    items: Vec<Item>,
    dialect: Dialect,
}

impl TimePattern {
    /// Parses a pattern. Fails for a letter that is unknown or repeated too often, and for an open
    /// quote.
    pub fn new(pattern: &str, dialect: Dialect) -> Result<Self, TimeError> {
        let items = read(pattern, dialect == Dialect::DateTimeFormatter, &|letter| {
            count_max(letter, dialect)
        });
        let items = items.map_err(|fault| {
            let reason = match fault {
                Fault::OpenQuote => "has a quote that is not closed".to_owned(),
                Fault::TooDeep => "is nested too deeply".to_owned(),
                Fault::Reserved(letter) => format!("has a '{letter}' outside quotes"),
                Fault::Unknown(letter) => {
                    format!("has the letter '{letter}', which is not supported")
                }
                Fault::TooMany(letter) => format!("has too many letters '{letter}'"),
            };
            TimeError(format!("the time pattern '{pattern}' {reason}"))
        })?;
        Ok(Self { items, dialect })
    }

    /// Returns whether parsing is lenient, which it is in the `SimpleDateFormat` dialect.
    fn is_lenient(&self) -> bool {
        self.dialect == Dialect::SimpleDateFormat
    }
}

/// Returns how many times a pattern letter may occur in a row, or 0 if it is unsupported.
fn count_max(letter: char, dialect: Dialect) -> usize {
    match (dialect, letter) {
        (Dialect::SimpleDateFormat, 'X') => 3,
        (Dialect::SimpleDateFormat, _) if SIMPLE_LETTERS.contains(letter) => LETTERS_MAX,
        (Dialect::SimpleDateFormat, _) => 0,
        (_, 'a' | 'F' | 'W') => 1,
        (_, 'd' | 'H' | 'h' | 'K' | 'k' | 'm' | 's' | 'w' | 'V') => 2,
        (_, 'D' | 'Q' | 'q') => 3,
        (_, 'z' | 'O') => 4,
        (_, 'G' | 'M' | 'L' | 'E' | 'e' | 'c' | 'X' | 'x' | 'Z') => 5,
        (_, 'S') => 9,
        (_, 'y' | 'u' | 'Y' | 'A' | 'n' | 'N') => LETTERS_MAX,
        _ => 0,
    }
}

/// Runs one fuzzer input, whose three lines are a date-time pattern, a text to parse with it and a
/// time zone. Panics if a valid pattern fails to format a time.
pub(crate) fn fuzz(bytes: &[u8]) {
    let input = String::from_utf8_lossy(bytes);
    let mut lines = input.lines();
    let [pattern, text, zone] = std::array::from_fn(|_| lines.next().unwrap_or_default());
    let zone = Zone::new(zone).unwrap_or(Zone::UTC);
    for dialect in [Dialect::DateTimeFormatter, Dialect::SimpleDateFormat] {
        let Ok(pattern) = TimePattern::new(pattern, dialect) else {
            continue;
        };
        let epoch_ms = pattern
            .parse(text)
            .and_then(|parsed| parsed.epoch_ms(&zone));
        assert!(pattern.format(epoch_ms.unwrap_or(-1), &zone).is_ok());
    }
}

#[cfg(test)]
mod tests {
    use super::Dialect::{DateTimeFormatter, SimpleDateFormat};
    use super::*;

    /// 2021-03-07T15:04:05.678Z, a Sunday.
    const INSTANT_MS: i64 = 1_615_129_445_678;

    fn parsed(pattern: &str, dialect: Dialect, text: &str) -> Result<i64, TimeError> {
        TimePattern::new(pattern, dialect)?
            .parse(text)?
            .epoch_ms(&Zone::UTC)
    }

    #[test]
    fn fields_print_as_in_java() {
        for (pattern, zone, expected) in [
            (
                "yyyy-MM-dd'T'HH:mm:ss.SSSXXX",
                "UTC",
                "2021-03-07T15:04:05.678Z",
            ),
            ("yy M d h a S", "+09:00", "21 3 8 12 AM 6"),
            ("EEE, d MMM yyyy Z", "-0330", "Sun, 7 Mar 2021 -0330"),
            (
                "EEEE MMMM D 'o''clock' [Q]",
                "Z",
                "Sunday March 66 o'clock 1",
            ),
            ("YYYY w e x O", "GMT+2", "2021 11 1 +02 GMT+2"),
        ] {
            let pattern = TimePattern::new(pattern, DateTimeFormatter).unwrap();
            assert_eq!(
                pattern
                    .format(INSTANT_MS, &Zone::new(zone).unwrap())
                    .unwrap(),
                expected
            );
        }
    }

    #[test]
    fn adjacent_numbers_sections_and_offsets_are_read() {
        for (pattern, text) in [
            ("yyyyMMddHHmmssSSS", "20210307150405678"),
            ("dd-MMM-yy hh:mm:ss.SSS a", "07-MAR-21 03:04:05.678 pm"),
            (
                "yyyy-DDD['T'][ ]HH:mm:ss[.SSS]XXX",
                "2021-066 18:04:05.678+03:00",
            ),
        ] {
            assert_eq!(
                parsed(pattern, DateTimeFormatter, text),
                Ok(INSTANT_MS),
                "{pattern}"
            );
        }
    }

    #[test]
    fn only_the_old_dialect_is_lenient() {
        for text in ["1970-01-32", "1970-2-1", "1970-02-01 and more"] {
            assert_eq!(
                parsed("yyyy-MM-dd", SimpleDateFormat, text),
                Ok(31 * DAY_MS)
            );
            assert!(
                parsed("yyyy-MM-dd", DateTimeFormatter, text).is_err(),
                "{text}"
            );
        }
    }

    #[cfg(feature = "native")]
    #[test]
    fn a_region_has_its_summer_time() {
        let pattern = TimePattern::new("yyyy-MM-dd HH z", DateTimeFormatter).unwrap();
        let zone = Zone::new("America/Los_Angeles").unwrap();
        let summer = pattern
            .parse("2021-07-01 05 PST")
            .unwrap()
            .epoch_ms(&Zone::UTC)
            .unwrap();
        assert_eq!(
            pattern.format(summer, &Zone::UTC).unwrap(),
            "2021-07-01 12 UTC"
        );
        assert_eq!(
            pattern.format(INSTANT_MS, &zone).unwrap(),
            "2021-03-07 07 PST"
        );
    }

    #[test]
    fn changed_patterns_texts_and_zones_do_no_harm() {
        for sample in [
            "G yyyy-MM-dd'T'hh:mm:ss.SSS a XXX\nAD 2021-03-07T03:04:05.678 PM +09:00\nGMT-3:30",
            "EEE MMM yyD[ kk'시'] z YYYY w W F u\nSun Mar 2166 15시 KST 2021 11 2 1 7\nAsia/Seoul",
        ] {
            crate::fuzz::mutations(sample.as_bytes(), 3000).for_each(|bytes| fuzz(&bytes));
        }
    }

    #[test]
    fn bad_patterns_and_huge_numbers_are_errors() {
        for pattern in ["yyyy-MM-ddTHH", "'open", "ddd", "]", &"[".repeat(100)] {
            assert!(
                TimePattern::new(pattern, DateTimeFormatter).is_err(),
                "{pattern}"
            );
        }

        for letter in ["y", "M", "d", "D", "H", "m", "s", "S"] {
            assert!(
                parsed(letter, SimpleDateFormat, "999999999999999999").is_err(),
                "{letter}"
            );
        }
    }
}

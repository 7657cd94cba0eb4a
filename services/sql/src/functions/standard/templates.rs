//! PostgreSQL's time templates, such as `YYYY-MM-DD HH24:MI`, translated to `strftime` formats.

use jiff::civil::Date;
use jiff::fmt::strtime;

use crate::expression::{EvaluationError, ValueResult, fail};
use crate::values::{epoch_ms, utc_datetime};

const TEMPLATE_BYTES_MAX: usize = 1_000;

/// PostgreSQL's patterns with their `strftime` equivalents, longer ones first. A pattern with an
/// empty equivalent is refused.
#[rustfmt::skip]
const PATTERNS: &[(&str, &str)] = &[
    ("YYYY", "%Y"), ("YYY", ""), ("YY", "%y"), ("IYYY", "%G"), ("IW", "%V"), ("IDDD", ""), ("ID", "%u"),
    ("MONTH", "%B"), ("MON", "%b"), ("MM", "%m"), ("DAY", "%A"), ("DY", "%a"), ("DDD", "%j"), ("DD", "%d"),
    ("HH24", "%H"), ("HH12", "%I"), ("HH", "%I"), ("MI", "%M"), ("SSSS", ""), ("SS", "%S"), ("MS", "%3f"),
    ("US", "%6f"), ("AM", "%p"), ("PM", "%p"), ("Q", "%q"),
];

/// One part of a PostgreSQL time template: literal text, or a pattern such as `YYYY`.
enum Piece<'a> {
    Text(&'a str),
    /// A pattern as written, its `strftime` equivalent, and whether `FM` turned its padding off.
    Pattern(&'a str, &'static str, bool),
}

/// Splits a PostgreSQL date format such as `YYYY-MM-DD` into literal text and field patterns. Fails
/// on an unsupported pattern.
fn pieces(mut rest: &str) -> Result<Vec<Piece<'_>>, EvaluationError> {
    let starts = |text: &str, pattern: &str| {
        text.get(..pattern.len())
            .is_some_and(|prefix| prefix.eq_ignore_ascii_case(pattern))
    };
    let mut pieces = Vec::new();
    while let Some(letter) = rest.chars().next() {
        let is_unpadded = starts(rest, "FM");
        let behind = &rest[if is_unpadded { 2 } else { 0 }..];
        let piece;
        (piece, rest) = match PATTERNS
            .iter()
            .find(|(pattern, _)| starts(behind, pattern))
            .filter(|entry| !entry.1.is_empty())
        {
            _ if rest.len() > TEMPLATE_BYTES_MAX => {
                return fail(format!("a template has at most {TEMPLATE_BYTES_MAX} bytes"));
            }
            Some((own, of_c)) => (
                Piece::Pattern(&behind[..own.len()], of_c, is_unpadded),
                &behind[own.len()..],
            ),
            None if let Some((text, behind)) = rest
                .strip_prefix('"')
                .and_then(|quoted| quoted.split_once('"')) =>
            {
                (Piece::Text(text), behind)
            }
            None if letter.is_ascii_alphabetic() => {
                return fail(format!(
                    "the pattern at '{rest:.4}' is not built; put text in double quotes"
                ));
            }
            None => (
                Piece::Text(&rest[..letter.len_utf8()]),
                &rest[letter.len_utf8()..],
            ),
        };
        pieces.push(piece);
    }
    Ok(pieces)
}

/// Formats a time in epoch milliseconds by a PostgreSQL template such as `YYYY-MM-DD`, applying no
/// time zone.
pub(super) fn format(ms: i64, template: &str) -> ValueResult {
    let time = utc_datetime(ms)?;
    let mut text = String::new();
    for piece in pieces(template)? {
        let (written, of_c, is_unpadded) = match piece {
            Piece::Text(more) => {
                text += more;
                continue;
            }
            Piece::Pattern(written, of_c, is_unpadded) => (written, of_c, is_unpadded),
        };
        let field = match strtime::format(of_c, time)? {
            field if is_unpadded => field
                .parse::<u32>()
                .map_or(field, |number| number.to_string()),
            name if matches!(of_c, "%A" | "%B") => format!("{name:9}"),
            field => field,
        };
        text += &match (
            written.contains(char::is_lowercase),
            written.contains(char::is_uppercase),
        ) {
            (false, _) => field.to_uppercase(),
            (_, false) => field.to_lowercase(),
            _ => field,
        };
    }
    Ok(text.into())
}

/// Parses `text` by a PostgreSQL format template, such as `YYYY-MM-DD`, into epoch milliseconds. No
/// time zone is applied.
pub(super) fn parse(text: &str, template: &str) -> Result<i64, EvaluationError> {
    let of_c = pieces(template)?.into_iter().map(|piece| match piece {
        Piece::Text(text) => text.replace('%', "%%"),
        Piece::Pattern(_, of_c, _) => of_c.to_owned(),
    });
    let of_c: String = of_c.collect();
    let (time, _) = strtime::BrokenDownTime::parse_prefix(&of_c, text)?;
    let has_day = ["%d", "%j", "%V"].iter().any(|day| of_c.contains(day));
    let date = match time.year() {
        Some(year) if !has_day => Date::new(year, time.month().unwrap_or(1), 1)?,
        _ => time.to_date()?,
    };
    Ok(epoch_ms(date.to_datetime(time.to_time()?)))
}

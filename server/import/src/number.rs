//! Reads a number as people and spreadsheets write it, and keeps all its digits.

use std::borrow::Cow;
use std::net::Ipv4Addr;

/// A larger exponent is beyond a double.
const EXPONENT_MAX: i32 = 308;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum DecimalMark {
    Point,
    Comma,
}

impl DecimalMark {
    /// Returns the decimal mark, and the marks that may stand between thousands.
    fn separators(self) -> (char, &'static [char]) {
        match self {
            Self::Point => ('.', &[',', '\'', '’', '\u{a0}', '\u{202f}']),
            Self::Comma => (',', &['.', '\'', '’', '\u{a0}', '\u{202f}', ' ']),
        }
    }
}

/// Returns the number in JSON. It has a point if the text has a decimal mark, or is no whole number
/// of 64 bits.
///
/// Codes that only look like numbers are refused: `007`, `+8210`, `12E3`, and more than 64 bits.
pub(crate) fn parse(text: &str, mark: DecimalMark) -> Option<Cow<'_, str>> {
    match plain(text, mark) {
        Some(plain) => Some(plain.into()),
        None if text.starts_with(|letter: char| letter.is_ascii_alphabetic()) => None,
        None => parse_any(text, mark).map(Cow::from),
    }
}

/// Does what [`parse`] does for the many numbers that are written as in JSON.
fn plain(text: &str, mark: DecimalMark) -> Option<&str> {
    const DIGITS_MAX: usize = 18;
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, rest) = unsigned.split_at(unsigned.bytes().take_while(u8::is_ascii_digit).count());
    let is_whole_plain = match whole.as_bytes() {
        [b'0'] => unsigned.len() == text.len(),
        [b'1'..=b'9', ..] => whole.len() <= DIGITS_MAX,
        _ => false,
    };

    match rest.strip_prefix('.') {
        _ if !is_whole_plain => None,
        Some(fraction) if mark == DecimalMark::Point && is_digits(fraction) => {
            let zeros = fraction[1..].bytes().rev().take_while(|byte| *byte == b'0');
            Some(&text[..text.len() - zeros.count()])
        }
        _ => rest.is_empty().then_some(text),
    }
}

fn parse_any(text: &str, mark: DecimalMark) -> Option<String> {
    let text: String = text.chars().map(normalize_char).collect();
    let (decimal_mark, group_marks) = mark.separators();
    let negative = (text.strip_prefix('-').or_else(|| text.strip_suffix('-')))
        .or_else(|| text.strip_prefix('(')?.strip_suffix(')'));
    let unsigned = negative.or_else(|| {
        text.strip_prefix('+')
            .filter(|rest| rest.contains(decimal_mark))
    });
    let unsigned = unsigned.unwrap_or(&text);
    let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
        None => (unsigned, None),
        Some((mantissa, exponent))
            if mantissa.contains(decimal_mark) || exponent.starts_with(['+', '-']) =>
        {
            (
                mantissa,
                Some(
                    exponent
                        .parse()
                        .ok()
                        .filter(|exponent| (-EXPONENT_MAX..=EXPONENT_MAX).contains(exponent))?,
                ),
            )
        }
        Some(_) => return None,
    };

    let (whole, fraction) = match mantissa.split_once(decimal_mark) {
        None => (strip_thousands_separators(mantissa, group_marks)?, ""),
        Some(("", fraction)) if is_digits(fraction) => ("0".to_owned(), fraction),
        Some((whole, fraction)) if is_digits(fraction) => {
            (strip_thousands_separators(whole, group_marks)?, fraction)
        }
        Some(_) => return None,
    };
    let (whole, fraction) = shift_decimal_point(&whole, fraction, exponent.unwrap_or(0));
    let sign = if negative.is_some() && (whole != "0" || !fraction.is_empty()) {
        "-"
    } else {
        ""
    };
    let whole = format!("{sign}{whole}");
    match fraction.is_empty() {
        false => Some(format!("{whole}.{fraction}")),
        true if mantissa.contains(decimal_mark) => Some(whole + ".0"),
        true if whole.parse::<i64>().is_ok() => Some(whole),
        true => exponent.map(|_| whole + ".0"),
    }
}

/// Counts the digits that are written after the decimal mark, including zeros at the end.
pub(crate) fn written_decimals(text: &str, mark: DecimalMark) -> usize {
    let from_mark = text
        .bytes()
        .skip_while(|byte| char::from(*byte) != mark.separators().0);
    from_mark.skip(1).take_while(u8::is_ascii_digit).count()
}

/// Tells whether the text is a lone dash, which statistics and accounts write for no number.
pub(crate) fn is_dash(text: &str) -> bool {
    matches!(text, "-" | "−" | "–" | "—" | "－")
}

/// Tells whether the text may list two small numbers, as `1,2` does.
pub(crate) fn may_be_list(text: &str) -> bool {
    matches!(text.as_bytes(), [first @ b'1'..=b'9', b',', second @ b'1'..=b'9'] if first < second)
}

/// Tells whether the text is an integer of two or three digits, which is too small for a mark
/// between thousands.
pub(crate) fn is_below_thousand(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    matches!(digits.len(), 2 | 3) && is_digits(digits)
}

/// Tells whether a text is a number with a unit or a currency, such as `12 kg` or `$12`.
pub(crate) fn has_unit(text: &str) -> bool {
    let is_symbol = |letter| "$€£¥₩%원".contains(letter);
    let number = text
        .split_once(' ')
        .map_or_else(|| text.trim_matches(is_symbol), |(number, _)| number);
    let is_number = [DecimalMark::Point, DecimalMark::Comma]
        .iter()
        .any(|mark| parse(number, *mark).is_some());
    is_number && number != text && text.split(' ').count() <= 2
}

/// Tells whether text that looks like a number may be something else: an IP address, a phone number
/// such as `+1.4155551230`, or a school grade such as `2-`.
pub(crate) fn may_be_non_numeric(text: &str) -> bool {
    let is_phone = text.starts_with('+')
        && text
            .split_once('.')
            .is_some_and(|(_, digits)| digits.len() >= 7);
    is_phone
        || text.parse::<Ipv4Addr>().is_ok()
        || matches!(text.as_bytes(), [b'1'..=b'6'] | [b'1'..=b'6', b'-'])
}

/// Converts a typographic minus or an East Asian full-width character to ASCII. Other characters
/// stay unchanged.
fn normalize_char(letter: char) -> char {
    match letter {
        '−' => '-',
        '！'..='～' => char::from((u32::from(letter) - 0xfee0) as u8),
        _ => letter,
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Removes the thousands separators from an integer; `None` if it is malformed or has a leading
/// zero.
fn strip_thousands_separators(whole: &str, group_marks: &[char]) -> Option<String> {
    let groups = match whole.chars().find(|letter| group_marks.contains(letter)) {
        Some(mark) => Vec::from_iter(whole.split(mark)),
        None => vec![whole],
    };
    let is_grouped_well = groups.len() == 1
        || groups[0].len() <= 3 && groups[1..].iter().all(|group| group.len() == 3);
    let has_leading_zero = whole.starts_with('0') && whole != "0";
    (is_grouped_well && !has_leading_zero && groups.iter().all(|group| is_digits(group)))
        .then(|| groups.concat())
}

/// Multiplies a decimal number by ten to the power of `exponent`. Returns the digits before and
/// after the point, without needless zeros.
fn shift_decimal_point(whole: &str, fraction: &str, exponent: i32) -> (String, String) {
    let zeros = "0".repeat(exponent.unsigned_abs() as usize);
    let digits = format!("{zeros}{whole}{fraction}{zeros}");
    let (whole, fraction) =
        digits.split_at((zeros.len() + whole.len()).saturating_add_signed(exponent as isize));
    let whole = Some(whole.trim_start_matches('0'))
        .filter(|whole| !whole.is_empty())
        .unwrap_or("0");
    (whole.to_owned(), fraction.trim_end_matches('0').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_number_is_read_as_any_other() {
        for sign in ["", "-"] {
            for whole in [
                "",
                "0",
                "00",
                "7",
                "10",
                "999999999999999999",
                "9999999999999999999",
            ] {
                for fraction in ["", ".", ".0", ".00", ".5", ".050", ".500", ",5", ".5e1"] {
                    let text = [sign, whole, fraction].concat();
                    for mark in [DecimalMark::Point, DecimalMark::Comma] {
                        assert_eq!(
                            parse(&text, mark).as_deref(),
                            parse_any(&text, mark).as_deref()
                        );
                    }
                }
            }
        }
    }

    #[test]
    fn numbers_keep_their_digits_and_codes_are_refused() {
        let table = [
            ("1,234.50", Some("1234.5"), None),
            ("1.234,50", None, Some("1234.5")),
            ("1,234", Some("1234"), Some("1.234")),
            ("0.123", Some("0.123"), None),
            ("10.00", Some("10.0"), None),
            ("-0,00", None, Some("0.0")),
            ("(3)", Some("-3"), Some("-3")),
            ("−１２", Some("-12"), Some("-12")),
            ("1.2345E+03", Some("1234.5"), None),
            ("1e-05", Some("0.00001"), Some("0.00001")),
            (
                "1E+20",
                Some("100000000000000000000.0"),
                Some("100000000000000000000.0"),
            ),
            (
                "0.12345678901234567890123",
                Some("0.12345678901234567890123"),
                None,
            ),
            (
                "-9223372036854775808",
                Some("-9223372036854775808"),
                Some("-9223372036854775808"),
            ),
        ];

        for (text, point, comma) in table {
            let read = [DecimalMark::Point, DecimalMark::Comma].map(|mark| parse(text, mark));
            assert_eq!(
                read.each_ref().map(Option::as_deref),
                [point, comma],
                "{text}"
            );
        }

        for code in [
            "007",
            "+821012345678",
            "12E3",
            "9223372036854775808",
            "1.",
            "-",
            "1,23,4",
            "-3-",
            "",
        ] {
            assert_eq!(
                [DecimalMark::Point, DecimalMark::Comma].map(|mark| parse(code, mark)),
                [None, None]
            );
        }
    }
}

//! The usual forms of JSON's values, read without the state and the errors of a `Reader`.
//!
//! Each function takes the rest of a text, and returns what follows the value. `None` only says
//! that the value is not of such a form, so that a `Reader` has to decide.

#![allow(
    clippy::inline_always,
    reason = "a call for each token costs more than reading it"
)]

/// The deepest that plain arrays and objects are nested.
const DEPTH_MAX: usize = 16;
/// An `i64` holds any number of so many digits.
const DIGITS_MAX: usize = 18;

/// A number without an exponent, such as `-12.50`.
pub(super) struct Number {
    is_negative: bool,
    /// All its digits, without the point.
    digits: i64,
    /// The count of digits after the point.
    scale: usize,
}

impl Number {
    /// Returns the number, unless it has a point.
    pub(super) fn to_integer(&self) -> Option<i64> {
        (self.scale == 0).then_some(if self.is_negative {
            -self.digits
        } else {
            self.digits
        })
    }

    /// Returns the nearest double to a number of at most 15 digits. Both operands are exact then,
    /// so the division rounds only once.
    pub(super) fn to_double(&self) -> f64 {
        let size = self.digits as f64 / 10_i64.pow(self.scale as u32) as f64;
        if self.is_negative { -size } else { size }
    }
}

/// Reads a number of at most `DIGITS_MAX` digits.
#[inline(always)]
pub(super) fn number(text: &[u8]) -> Option<(Number, &[u8])> {
    let unsigned = text.strip_prefix(b"-");
    let mut number = Number {
        is_negative: unsigned.is_some(),
        digits: 0,
        scale: 0,
    };
    let mut rest = add_digits(unsigned.unwrap_or(text), &mut number.digits)?;
    if let [b'.', fraction @ ..] = rest {
        rest = add_digits(fraction, &mut number.digits)?;
        number.scale = fraction.len() - rest.len();
    }
    if text.len() - rest.len() > DIGITS_MAX || matches!(rest, [b'e' | b'E', ..]) {
        return None;
    }
    Some((number, rest))
}

/// Reads one or more digits, and appends them to `number`.
#[inline(always)]
fn add_digits<'a>(text: &'a [u8], number: &mut i64) -> Option<&'a [u8]> {
    let mut rest = text;
    while let [digit @ b'0'..=b'9', after @ ..] = rest {
        *number = number
            .wrapping_mul(10)
            .wrapping_add(i64::from(digit - b'0'));
        rest = after;
    }
    (rest.len() < text.len()).then_some(rest)
}

/// Reads a string without escapes, and returns its bytes too.
#[inline(always)]
pub(super) fn string(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let text = text.strip_prefix(b"\"")?;
    let (content, rest) = text.split_at(unescaped_length(text));
    Some((content, rest.strip_prefix(b"\"")?))
}

/// Counts the bytes before a quote, a backslash or a control character, many at a time.
#[inline(always)]
pub(super) fn unescaped_length(text: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let ends_run = |byte: u8| (byte == b'"') | (byte == b'\\') | (byte < 0x20);
    let mut rest = text;
    while let Some((chunk, after)) = rest.split_first_chunk() {
        let word = u64::from_le_bytes(*chunk);
        let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word;
        let hits =
            below(word, 0x20) | below(word ^ (ONES * 0x22), 1) | below(word ^ (ONES * 0x5c), 1);
        let hits = hits & (ONES << 7);
        if hits != 0 {
            return text.len() - rest.len() + hits.trailing_zeros() as usize / 8;
        }

        rest = after;
        // The compiler makes vector instructions of a test without an early exit.
        while text.len() - rest.len() >= 16
            && let Some((chunk, after)) = rest.split_first_chunk::<32>()
            && !chunk.iter().fold(false, |any, byte| any | ends_run(*byte))
        {
            rest = after;
        }
    }
    text.len() - rest.len() + rest.iter().take_while(|byte| !ends_run(**byte)).count()
}

/// Skips a value that lies within `depth` arrays and objects.
#[inline(always)]
pub(super) fn skip(text: &[u8], depth: usize) -> Option<&[u8]> {
    match text {
        [b'"', ..] => Some(string(text)?.1),
        [b'[', items @ ..] => skip_items(items, b']', depth + 1),
        [b'{', members @ ..] => skip_items(members, b'}', depth + 1),
        [b't', b'r', b'u', b'e', rest @ ..]
        | [b'f', b'a', b'l', b's', b'e', rest @ ..]
        | [b'n', b'u', b'l', b'l', rest @ ..] => Some(rest),
        _ => Some(number(text)?.1),
    }
}

/// Skips the items of an array or the members of an object, and the bracket `close`.
fn skip_items(mut rest: &[u8], close: u8, depth: usize) -> Option<&[u8]> {
    if depth > DEPTH_MAX {
        return None;
    }
    if let Some(rest) = rest.strip_prefix(&[close]) {
        return Some(rest);
    }

    loop {
        if close == b'}' {
            rest = skip_space(string(rest)?.1.strip_prefix(b":")?);
        }
        match skip(rest, depth)? {
            [b',', next @ ..] => rest = skip_space(next),
            end => return end.strip_prefix(&[close]),
        }
    }
}

/// Skips the space that many writers put after a comma or a colon.
#[inline(always)]
fn skip_space(text: &[u8]) -> &[u8] {
    text.strip_prefix(b" ").unwrap_or(text)
}

//! Java's patterns for dates and times: reading a pattern, and writing a time by it.
//!
//! Kafka's tools need no more. `ottla-formats` adds the database of zones and the parsing of times.

mod writer;

use std::iter::Peekable;
use std::str::Chars;

pub use self::writer::{Writer, format_utc, offset_text};

/// How deep optional sections may be nested.
const OPTIONAL_DEPTH_MAX: usize = 16;

/// The letters of `SimpleDateFormat`.
pub const SIMPLE_LETTERS: &str = "GyYMLwWDdFEuaHkKhmsSzZX";
pub const DAY_MS: i64 = 86_400_000;
pub const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
pub const WEEKDAYS: [&str; 7] = [
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
    "Sunday",
];

/// An element of a Java date and time pattern: a literal, a field such as `yyyy`, or an optional
/// section.
#[derive(Clone, Debug)]
pub enum Item {
    Literal(char),
    Field { letter: char, count: usize },
    Optional(Vec<Item>),
}

/// A syntax error in a Java date and time pattern.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    OpenQuote,
    TooDeep,
    Reserved(char),
    Unknown(char),
    TooMany(char),
}

/// Parses a Java date-time pattern such as `yyyy-MM-dd`. `has_sections` allows optional sections in
/// square brackets. `count_max` returns how often a pattern letter may be repeated, or 0 for an
/// unknown letter.
pub fn read(
    pattern: &str,
    has_sections: bool,
    count_max: &dyn Fn(char) -> usize,
) -> Result<Vec<Item>, Fault> {
    parse_items(&mut pattern.chars().peekable(), has_sections, count_max, 0)
}

/// Parses a date and time pattern, such as `yyyy-MM-dd`, into fields and literals. With
/// `has_sections`, `[…]` is an optional section, and a nested call stops at its `]`. `count_max`
/// says how often a letter may repeat, with 0 for an unknown letter.
fn parse_items(
    letters: &mut Peekable<Chars<'_>>,
    has_sections: bool,
    count_max: &dyn Fn(char) -> usize,
    depth: usize,
) -> Result<Vec<Item>, Fault> {
    let mut found = Vec::new();
    while let Some(letter) = letters.next() {
        match letter {
            '\'' if letters.next_if_eq(&'\'').is_some() => found.push(Item::Literal('\'')),
            '\'' => loop {
                match letters.next().ok_or(Fault::OpenQuote)? {
                    '\'' if letters.next_if_eq(&'\'').is_none() => break,
                    quoted => found.push(Item::Literal(quoted)),
                }
            },
            '[' if has_sections && depth == OPTIONAL_DEPTH_MAX => return Err(Fault::TooDeep),
            '[' if has_sections => {
                found.push(Item::Optional(parse_items(
                    letters,
                    has_sections,
                    count_max,
                    depth + 1,
                )?));
            }
            ']' if has_sections && depth > 0 => break,
            ']' | '{' | '}' | '#' if has_sections => return Err(Fault::Reserved(letter)),
            _ if letter.is_ascii_alphabetic() => {
                let count = 1 + std::iter::from_fn(|| letters.next_if_eq(&letter)).count();
                match count_max(letter) {
                    0 => return Err(Fault::Unknown(letter)),
                    max if count > max => return Err(Fault::TooMany(letter)),
                    _ => found.push(Item::Field { letter, count }),
                }
            }
            _ => found.push(Item::Literal(letter)),
        }
    }
    Ok(found)
}

/// Tells whether a field of a date pattern is written in digits, as `MM` is and `MMM` is not. The
/// field is `letter` repeated `count` times.
pub fn is_number(letter: char, count: usize) -> bool {
    "yuYDdFWwHhKkmsSAnN".contains(letter) || ("MLecQq".contains(letter) && count < 3)
}

//! Reads JSON piece by piece, without building a tree.

use std::borrow::Cow;
use std::fmt;

use super::plain::unescaped_length;
use crate::budget::{MAX_RECORD_VALUES, too_many_values};

/// The deepest that arrays and objects may be nested.
pub const MAX_DEPTH: usize = 256;
/// The longest number, as in Jackson.
pub const MAX_NUMBER_BYTES: usize = 1000;

/// A cursor in a JSON text. Each method reads one value or one piece of punctuation.
///
/// ```
/// # use ottla_formats as ottla_schema;
/// let mut reader = ottla_schema::json::Reader::new(br#"{"a": [1, 2], "b": "x"}"#);
/// reader.begin_object()?;
/// while let Some(key) = reader.next_key()? {
///     match &*key {
///         "b" => assert_eq!(reader.string()?, "x"),
///         _ => reader.skip()?,
///     }
/// }
/// reader.end()?;
/// # Ok::<(), ottla_schema::json::JsonError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    position: usize,
    depth: usize,
    /// The count of elements and members read so far.
    values: usize,
    /// An array or object has just begun, so no comma is due.
    first: bool,
    comments: bool,
    leading_zeros: bool,
}

/// The type of the JSON value at a reader's current position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Token {
    Null,
    Bool,
    Number,
    String,
    Array,
    Object,
}

/// The error, with line and column, for text that is not JSON or exceeds a limit on depth or size.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {message}")]
#[non_exhaustive]
pub struct JsonError {
    /// The line of the error, counted from 1.
    pub line: u32,
    /// The column of the error in characters, counted from 1.
    pub column: u32,
    /// The reason, without the place.
    pub message: Box<str>,
}

#[allow(
    clippy::inline_always,
    reason = "a call for each token costs more than reading it"
)]
impl<'a> Reader<'a> {
    /// Creates a reader of UTF-8 text. A byte order mark is skipped.
    pub fn new(bytes: &'a [u8]) -> Self {
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
        Self {
            bytes,
            position: 0,
            depth: 0,
            values: 0,
            first: false,
            comments: false,
            leading_zeros: false,
        }
    }

    /// Creates a lenient JSON reader for a Kafka record's key or value. Like Kafka's
    /// `JsonConverter`, it accepts leading zeros in numbers. It ignores a trailing NUL byte, which
    /// producers written in C may send.
    pub fn of_record(bytes: &'a [u8]) -> Self {
        Self {
            leading_zeros: true,
            ..Self::new(bytes.strip_suffix(&[0]).unwrap_or(bytes))
        }
    }

    /// Creates a reader of the `rest` of a record, which is inside the record's outermost object.
    pub(super) fn within_record(rest: &'a [u8]) -> Self {
        Self {
            bytes: rest,
            depth: 1,
            ..Self::of_record(&[])
        }
    }

    /// Returns the text that has not been read.
    pub(super) fn rest(&self) -> &'a [u8] {
        &self.bytes[self.position..]
    }

    /// Treats `//` and `/* */` comments as white space, as Avro's parser does.
    pub fn with_comments(self) -> Self {
        Self {
            comments: true,
            ..self
        }
    }

    /// Returns the kind of the next value, without reading it.
    #[inline]
    pub fn peek(&mut self) -> Result<Token, JsonError> {
        match self.peek_non_whitespace() {
            Some(b'"') => Ok(Token::String),
            Some(b'-' | b'0'..=b'9') => Ok(Token::Number),
            Some(b'{') => Ok(Token::Object),
            Some(b'[') => Ok(Token::Array),
            Some(b't' | b'f') => Ok(Token::Bool),
            Some(b'n') => Ok(Token::Null),
            _ => Err(self.expected("a value")),
        }
    }

    /// Reads `null`.
    pub fn null(&mut self) -> Result<(), JsonError> {
        self.expect_literal(b"null")
    }

    /// Reads `true` or `false`.
    pub fn boolean(&mut self) -> Result<bool, JsonError> {
        let value = self.peek_non_whitespace() == Some(b't');
        self.expect_literal(if value { b"true" } else { b"false" })
            .map(|()| value)
    }

    /// Reads a number, and gives its text.
    #[inline]
    pub fn number(&mut self) -> Result<&'a str, JsonError> {
        Ok(str::from_utf8(self.number_bytes()?).unwrap_or_default())
    }

    /// Reads a string. Half of a surrogate pair becomes U+FFFD.
    #[inline]
    pub fn string(&mut self) -> Result<Cow<'a, str>, JsonError> {
        let bytes = self.string_bytes("a string")?;
        self.utf8(bytes)
    }

    /// Reads `[`.
    #[inline]
    pub fn begin_array(&mut self) -> Result<(), JsonError> {
        self.begin(b'[', "an array")
    }

    /// Whether an element follows. If none does, the array has been read to its end.
    #[inline]
    pub fn next_element(&mut self) -> Result<bool, JsonError> {
        self.has_next_item(b']', "',' or ']'")
    }

    /// Reads `{`.
    #[inline]
    pub fn begin_object(&mut self) -> Result<(), JsonError> {
        self.begin(b'{', "an object")
    }

    /// Reads the next key, whose value follows. After `None` the object has been read to its end.
    pub fn next_key(&mut self) -> Result<Option<Cow<'a, str>>, JsonError> {
        self.next_key_bytes()?.map(|key| self.utf8(key)).transpose()
    }

    /// Skips a value. Its syntax is checked, but not whether its strings are UTF-8.
    pub fn skip(&mut self) -> Result<(), JsonError> {
        match self.peek()? {
            Token::Null => self.null()?,
            Token::Bool => {
                self.boolean()?;
            }
            Token::Number => {
                self.number_bytes()?;
            }
            Token::String => {
                self.string_bytes("a string")?;
            }
            Token::Array => {
                self.begin_array()?;
                while self.next_element()? {
                    self.skip()?;
                }
            }
            Token::Object => {
                self.begin_object()?;
                while self.next_key_bytes()?.is_some() {
                    self.skip()?;
                }
            }
        }
        Ok(())
    }

    /// Skips a value, and returns its text.
    pub fn raw(&mut self) -> Result<&'a [u8], JsonError> {
        self.peek()?;
        let start = self.position;
        self.skip()?;
        Ok(&self.bytes[start..self.position])
    }

    /// Tells whether the rest of the JSON input is only white space.
    pub fn at_end(&mut self) -> bool {
        self.peek_non_whitespace().is_none()
    }

    /// Checks that only white space is left.
    pub fn end(&mut self) -> Result<(), JsonError> {
        if self.at_end() {
            Ok(())
        } else {
            Err(self.expected("the end of the text"))
        }
    }

    /// Creates an error at the cursor's line and column.
    #[cold]
    pub fn error(&self, message: impl fmt::Display) -> JsonError {
        let before = &self.bytes[..self.position.min(self.bytes.len())];
        let line = before
            .rsplit(|byte| *byte == b'\n')
            .next()
            .unwrap_or_default();
        let from_one = |count: usize| u32::try_from(count + 1).unwrap_or(u32::MAX);
        JsonError {
            line: from_one(memchr::memchr_iter(b'\n', before).count()),
            column: from_one(line.iter().filter(|byte| *byte & 0xc0 != 0x80).count()),
            message: message.to_string().into(),
        }
    }

    /// Reads the current object's next field name as bytes, and the colon after it. Returns `None`
    /// at the end of the object.
    #[inline(always)]
    pub(super) fn next_key_bytes(&mut self) -> Result<Option<Cow<'a, [u8]>>, JsonError> {
        if !self.has_next_item(b'}', "',' or '}'")? {
            return Ok(None);
        }
        let key = self.string_bytes("a field's name in double quotes")?;
        self.expect_byte(b':', "':'")?;
        Ok(Some(key))
    }

    /// Consumes a JSON number and returns its text. Fails if it is malformed or longer than
    /// `MAX_NUMBER_BYTES`.
    #[inline(always)]
    pub(super) fn number_bytes(&mut self) -> Result<&'a [u8], JsonError> {
        self.peek_non_whitespace();
        let start = self.position;
        self.eat(b'-');
        if self.leading_zeros || !self.eat(b'0') {
            self.digits()?;
        }
        if self.eat(b'.') {
            self.digits()?;
        }
        if self.eat(b'e') || self.eat(b'E') {
            let _ = self.eat(b'+') || self.eat(b'-');
            self.digits()?;
        }

        if self.position - start > MAX_NUMBER_BYTES {
            self.position = start;
            return Err(self.error(format_args!(
                "a number is longer than {MAX_NUMBER_BYTES} characters"
            )));
        }
        Ok(&self.bytes[start..self.position])
    }

    /// Consumes one or more digits.
    #[inline]
    fn digits(&mut self) -> Result<(), JsonError> {
        let count = self.bytes[self.position..]
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        self.position += count;
        if count == 0 {
            Err(self.expected("a digit"))
        } else {
            Ok(())
        }
    }

    /// Reads a quoted string and decodes its escapes, without checking for UTF-8. `what` names the
    /// expected item if no string follows.
    #[inline(always)]
    fn string_bytes(&mut self, what: &str) -> Result<Cow<'a, [u8]>, JsonError> {
        self.expect_byte(b'"', what)?;
        let plain = self.read_unescaped();
        if self.eat(b'"') {
            Ok(Cow::Borrowed(plain))
        } else {
            self.unescape(plain).map(Cow::Owned)
        }
    }

    /// Reads up to a quote, a backslash or a control character.
    #[inline(always)]
    fn read_unescaped(&mut self) -> &'a [u8] {
        let rest = &self.bytes[self.position..];
        let length = unescaped_length(rest);
        self.position += length;
        &rest[..length]
    }

    /// Reads the rest of a string, decoding its escapes, and appends it to `start`.
    #[inline(never)]
    fn unescape(&mut self, start: &[u8]) -> Result<Vec<u8>, JsonError> {
        let mut text = start.to_vec();
        while !self.eat(b'"') {
            if !self.eat(b'\\') {
                return Err(self.expected("the '\"' that ends the string"));
            }
            let character = self.escape()?;
            text.extend(character.encode_utf8(&mut [0; 4]).as_bytes());
            text.extend(self.read_unescaped());
        }
        Ok(text)
    }

    /// Decodes the escape sequence after a backslash.
    fn escape(&mut self) -> Result<char, JsonError> {
        let character = match self.bytes.get(self.position) {
            Some(byte @ (b'"' | b'\\' | b'/')) => char::from(*byte),
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => return self.unicode_escape(),
            _ => return Err(self.expected("one of \" \\ / b f n r t u after the backslash")),
        };
        self.position += 1;
        Ok(character)
    }

    /// Reads a `\uXXXX` escape, or two that form a surrogate pair. A lone surrogate gives U+FFFD.
    fn unicode_escape(&mut self) -> Result<char, JsonError> {
        let unit = |at: usize| {
            let digits = self.bytes.get(at..at + 4)?;
            digits.iter().try_fold(0, |unit, byte| {
                Some(unit * 16 + char::from(*byte).to_digit(16)?)
            })
        };
        let first = unit(self.position + 1)
            .ok_or_else(|| self.error("\\u needs four hexadecimal digits"))?;
        let paired = self.bytes[self.position + 5..].starts_with(b"\\u");
        let (code, length) = match (first, unit(self.position + 7)) {
            (0xd800..0xdc00, Some(low @ 0xdc00..0xe000)) if paired => {
                (0x10000 + ((first - 0xd800) << 10) + (low - 0xdc00), 11)
            }
            _ => (first, 5),
        };
        self.position += length;
        Ok(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER))
    }

    /// Converts a JSON string's bytes to text without copying them. Fails if they are not UTF-8.
    #[inline]
    fn utf8(&self, bytes: Cow<'a, [u8]>) -> Result<Cow<'a, str>, JsonError> {
        let text = match bytes {
            Cow::Borrowed(bytes) => str::from_utf8(bytes).ok().map(Cow::Borrowed),
            Cow::Owned(bytes) => String::from_utf8(bytes).ok().map(Cow::Owned),
        };
        text.ok_or_else(|| self.error("a string is not UTF-8"))
    }

    /// Consumes a literal such as `true` or `null`.
    fn expect_literal(&mut self, word: &[u8]) -> Result<(), JsonError> {
        self.peek_non_whitespace();
        match self.bytes[self.position..].strip_prefix(word) {
            Some(rest) if !rest.first().is_some_and(u8::is_ascii_alphanumeric) => {
                self.position += word.len();
                Ok(())
            }
            _ => Err(self.expected("a value")),
        }
    }

    /// Consumes the opening bracket of an array or object, checking the depth limit.
    #[inline]
    fn begin(&mut self, open: u8, what: &str) -> Result<(), JsonError> {
        if self.depth == MAX_DEPTH {
            return Err(self.error(format_args!(
                "arrays and objects are nested more than {MAX_DEPTH} deep"
            )));
        }
        self.expect_byte(open, what)?;
        self.depth += 1;
        self.first = true;
        Ok(())
    }

    /// Returns whether the array or object has another item, and consumes the comma or the closing
    /// bracket `close`. If neither follows an item, the error says that `what` was expected.
    #[inline(always)]
    fn has_next_item(&mut self, close: u8, what: &str) -> Result<bool, JsonError> {
        let first = std::mem::take(&mut self.first);
        if self.peek_non_whitespace() == Some(close) {
            self.position += 1;
            self.depth = self.depth.saturating_sub(1);
            return Ok(false);
        }

        self.values += 1;
        if self.values > MAX_RECORD_VALUES {
            return Err(self.error(too_many_values(MAX_RECORD_VALUES)));
        }
        if first || self.eat(b',') {
            Ok(true)
        } else {
            Err(self.expected(what))
        }
    }

    /// Consumes `byte` after any whitespace, or fails saying that `what` was expected.
    #[inline]
    fn expect_byte(&mut self, byte: u8, what: &str) -> Result<(), JsonError> {
        if self.bytes.get(self.position) != Some(&byte) && self.peek_non_whitespace() != Some(byte)
        {
            return Err(self.expected(what));
        }
        self.position += 1;
        Ok(())
    }

    /// Consumes `byte` if it comes next, and returns whether it did.
    #[inline]
    fn eat(&mut self, byte: u8) -> bool {
        let found = self.bytes.get(self.position) == Some(&byte);
        if found {
            self.position += 1;
        }
        found
    }

    /// Skips white space, and returns the next byte without reading it.
    #[inline]
    fn peek_non_whitespace(&mut self) -> Option<u8> {
        loop {
            match *self.bytes.get(self.position)? {
                b' ' | b'\t' | b'\n' | b'\r' => self.position += 1,
                b'/' if self.comments && self.skip_comment() => {}
                byte => return Some(byte),
            }
        }
    }

    /// Skips the comment that starts at the current slash. Returns `false` if there is none or it
    /// is unterminated.
    #[cold]
    fn skip_comment(&mut self) -> bool {
        let rest = &self.bytes[self.position..];
        let length = match rest.get(1) {
            Some(b'/') => Some(memchr::memchr2(b'\n', b'\r', rest).unwrap_or(rest.len())),
            Some(b'*') => memchr::memmem::find(&rest[2..], b"*/").map(|at| at + 4),
            _ => None,
        };
        self.position += length.unwrap_or(0);
        length.is_some()
    }

    /// Builds an error saying that `what` was expected at the cursor, and what was found instead.
    #[cold]
    fn expected(&self, what: &str) -> JsonError {
        let rest = &self.bytes[self.position..];
        let text = String::from_utf8_lossy(&rest[..rest.len().min(4)]);
        let found = match (rest.first(), text.chars().next()) {
            (Some(byte), Some(found))
                if found.is_control() || found == char::REPLACEMENT_CHARACTER =>
            {
                format!("the byte 0x{byte:02x}")
            }
            (_, Some(found)) => format!("{found:?}"),
            (_, None) => "the end of the text".into(),
        };
        self.error(format_args!("expected {what}, but found {found}"))
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Null => "null",
            Self::Bool => "a boolean",
            Self::Number => "a number",
            Self::String => "a string",
            Self::Array => "an array",
            Self::Object => "an object",
        })
    }
}

impl From<JsonError> for crate::DataError {
    fn from(error: JsonError) -> Self {
        Self::new(format_args!("not JSON: {error}"))
    }
}

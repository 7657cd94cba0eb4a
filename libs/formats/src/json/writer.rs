//! Writes JSON piece by piece, with Jackson's bytes.

use std::fmt::Write;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::Json;
use crate::java;

/// A streaming JSON writer. It inserts commas itself, but the caller must close each object and
/// array.
#[derive(Debug)]
pub struct Writer {
    out: String,
    /// Whether a value precedes at this level, so that a comma is due.
    comma: bool,
    after_key: bool,
    escape_surrogates: bool,
    indented: bool,
    depth: usize,
}

impl Writer {
    /// Creates a writer that leaves all non-ASCII characters unescaped, as Jackson does when it
    /// writes to a `String`.
    pub fn text() -> Self {
        let out = String::with_capacity(128);
        Self {
            out,
            comma: false,
            after_key: false,
            escape_surrogates: false,
            indented: false,
            depth: 0,
        }
    }

    /// Creates a writer for JSON in Kafka records. Like Jackson when it writes bytes, it escapes a
    /// character such as an emoji as a `\u` surrogate pair.
    pub fn record() -> Self {
        Self {
            escape_surrogates: true,
            ..Self::text()
        }
    }

    /// Puts each element and field on a line of its own.
    pub fn indented(self) -> Self {
        Self {
            indented: true,
            ..self
        }
    }

    /// Returns the text that was written.
    pub fn finish(self) -> String {
        self.out
    }

    /// Writes `{`.
    pub fn begin_object(&mut self) {
        self.begin('{');
    }

    /// Writes the name of a field, whose value is to follow.
    pub fn key(&mut self, name: &str) {
        self.string(name);
        self.out.push_str(if self.indented { ": " } else { ":" });
        self.after_key = true;
    }

    /// Writes `}`.
    pub fn end_object(&mut self) {
        self.end('}');
    }

    /// Writes `[`.
    pub fn begin_array(&mut self) {
        self.begin('[');
    }

    /// Writes `]`.
    pub fn end_array(&mut self) {
        self.end(']');
    }

    /// Writes `null`.
    pub fn null(&mut self) {
        self.raw("null");
    }

    /// Writes `true` or `false`.
    pub fn boolean(&mut self, value: bool) {
        self.raw(if value { "true" } else { "false" });
    }

    /// Writes an integer.
    pub fn integer(&mut self, value: i64) {
        self.raw(itoa::Buffer::new().format(value));
    }

    /// Writes Java's text of a float; NaN and the infinities in quotes.
    pub fn float(&mut self, value: f32) {
        if value.is_finite() {
            self.raw(&java::float(value));
        } else {
            self.string(&java::float(value));
        }
    }

    /// Writes a double as Java formats it. NaN and the infinities are written as JSON strings.
    pub fn double(&mut self, value: f64) {
        if value.is_finite() {
            self.raw(&java::double(value));
        } else {
            self.string(&java::double(value));
        }
    }

    /// Writes bytes as a string in base64.
    pub fn base64(&mut self, bytes: &[u8]) {
        self.raw("\"");
        BASE64_STANDARD.encode_string(bytes, &mut self.out);
        self.out.push('"');
    }

    /// Writes a string.
    pub fn string(&mut self, text: &str) {
        self.raw("\"");
        let last_plain = if self.escape_surrogates { 0xef } else { 0xff };
        let special = |byte: u8| matches!(byte, ..0x20 | b'"' | b'\\') || byte > last_plain;
        let mut rest = text;
        while let Some(at) = rest.bytes().position(special) {
            self.out.push_str(&rest[..at]);
            let mut characters = rest[at..].chars();
            self.escape(characters.next().unwrap_or_default());
            rest = characters.as_str();
        }
        self.out.push_str(rest);
        self.out.push('"');
    }

    /// Writes a value that is JSON already.
    pub fn raw(&mut self, json: &str) {
        if !std::mem::take(&mut self.after_key) {
            if self.comma {
                self.out.push(',');
            }
            if self.depth > 0 {
                self.new_line();
            }
        }
        self.comma = true;
        self.out.push_str(json);
    }

    /// Writes a whole `Json` value, including everything nested in it.
    pub fn json(&mut self, json: &Json) {
        match json {
            Json::Null => self.null(),
            Json::Bool(value) => self.boolean(*value),
            Json::Number(number) => self.raw(number.as_str()),
            Json::String(text) => self.string(text),
            Json::Array(elements) => {
                self.begin_array();
                elements.iter().for_each(|element| self.json(element));
                self.end_array();
            }
            Json::Object(fields) => {
                self.begin_object();
                for (key, value) in fields {
                    self.key(key);
                    self.json(value);
                }
                self.end_object();
            }
        }
    }

    /// Writes the JSON escape sequence for a character.
    fn escape(&mut self, character: char) {
        match character {
            '"' => self.out.push_str("\\\""),
            '\\' => self.out.push_str("\\\\"),
            '\u{8}' => self.out.push_str("\\b"),
            '\u{c}' => self.out.push_str("\\f"),
            '\n' => self.out.push_str("\\n"),
            '\r' => self.out.push_str("\\r"),
            '\t' => self.out.push_str("\\t"),
            _ => {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    let _ = write!(self.out, "\\u{unit:04X}");
                }
            }
        }
    }

    /// Starts an array or object by writing its opening bracket.
    fn begin(&mut self, open: char) {
        self.raw("");
        self.out.push(open);
        self.depth += 1;
        self.comma = false;
    }

    /// Ends an array or object by writing its closing bracket.
    fn end(&mut self, close: char) {
        self.depth = self.depth.saturating_sub(1);
        if self.comma {
            self.new_line();
        }
        self.out.push(close);
        self.comma = true;
    }

    /// Starts a new, indented line when pretty-printing. Does nothing for compact output.
    fn new_line(&mut self) {
        if self.indented {
            self.out.push('\n');
            self.out.extend(std::iter::repeat_n("  ", self.depth));
        }
    }
}

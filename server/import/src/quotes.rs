//! Prepares the quotes of a CSV text for the `csv` crate, which accepts any text.
//!
//! That crate would take the rest of the file as one field after a quote that is never closed, and
//! would not see a quote that follows a space.

use std::io::{self, BufRead, Read};

use crate::input::{RECORD_BYTES_MAX, invalid_data_error, too_large_error};

/// The scanner's position within a CSV field.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The field has only spaces so far, and these are held back.
    FieldStart {
        spaces: usize,
    },
    Bare,
    Quoted,
    /// After a quote that either closes the field, or is the first of two.
    AfterQuote,
    /// After spaces behind the closing quote.
    Closed,
}

/// A reader that validates the quotes of CSV text, and removes the spaces around quoted fields.
pub(crate) struct QuoteValidator<R> {
    text: R,
    separator: u8,
    state: State,
    line: u64,
    /// The line on which the last quoted field began.
    opening_line: u64,
    /// The lines before this one are emptied, since a title follows no rules.
    first_line: u64,
    /// The bytes that the current row may still have.
    room: u64,
    prepared: io::Cursor<Vec<u8>>,
}

impl<R: BufRead> QuoteValidator<R> {
    /// Wraps the CSV input `text` in a reader that checks its quoting. `separator` is the byte
    /// between fields.
    pub(crate) fn new(text: R, separator: u8, first_line: u64) -> Self {
        let state = State::FieldStart { spaces: 0 };
        let prepared = io::Cursor::default();
        Self {
            text,
            separator,
            state,
            line: 1,
            opening_line: 1,
            first_line,
            room: RECORD_BYTES_MAX,
            prepared,
        }
    }

    /// Reads the next CSV line into the buffer, validating its quotes and removing the spaces
    /// around quoted fields. Returns false at the end of the input.
    fn prepare(&mut self) -> io::Result<bool> {
        let mut line = std::mem::take(&mut self.prepared).into_inner();
        line.clear();
        let is_within_row = self.state == State::Quoted;
        if !is_within_row {
            self.room = RECORD_BYTES_MAX;
        }
        let mut text = (&mut self.text).take(self.room);
        text.read_until(b'\n', &mut line)?;
        self.room = text.limit();
        if self.room == 0 && is_within_row {
            let mebibytes = RECORD_BYTES_MAX >> 20;
            let sentence = format!(
                "a field begins with a quote that is never closed, or has more than {mebibytes} MiB."
            );
            return Err(invalid_data_error(self.opening_line, sentence));
        } else if self.room == 0 {
            return Err(too_large_error(self.line));
        }

        if line.is_empty() {
            return match self.state {
                State::Quoted => Err(invalid_data_error(
                    self.opening_line,
                    "a field begins with a quote that is never closed.",
                )),
                _ => Ok(false),
            };
        }

        let is_bare = !is_within_row && self.line >= self.first_line;
        if is_bare && line.ends_with(b"\n") && memchr::memchr2(b'"', b'\r', &line).is_none() {
            self.line += 1;
            self.prepared = io::Cursor::new(line);
            return Ok(true);
        }

        let mut prepared = Vec::with_capacity(line.len());
        let bytes = if self.line < self.first_line {
            &b"\n"[..]
        } else {
            &line
        };
        for (index, byte) in bytes.iter().enumerate() {
            if *byte != b'\r' || self.state == State::Quoted {
                self.state = self.step(*byte, &mut prepared)?;
            } else if bytes.get(index + 1) != Some(&b'\n') {
                return Err(invalid_data_error(
                    self.line,
                    "--keep-line-breaks needs rows that end with LF or CRLF.",
                ));
            }
        }

        self.line += 1;
        self.prepared = io::Cursor::new(prepared);
        Ok(true)
    }

    /// Checks one byte of CSV input against the quoting rules, and returns the next state. Copies
    /// the byte to `prepared`, unless it is a space around a quoted field.
    fn step(&mut self, byte: u8, prepared: &mut Vec<u8>) -> io::Result<State> {
        let ends_field = byte == self.separator || byte == b'\n';
        let next = match (self.state, byte) {
            (State::Quoted, b'"') => State::AfterQuote,
            (State::Quoted, _) | (State::AfterQuote, b'"') => State::Quoted,
            (State::FieldStart { .. }, b'"') => {
                self.opening_line = self.line;
                State::Quoted
            }
            _ if ends_field => State::FieldStart { spaces: 0 },
            (State::FieldStart { spaces }, b' ') => {
                return Ok(State::FieldStart { spaces: spaces + 1 });
            }
            (State::FieldStart { .. } | State::Bare, _) => State::Bare,
            (State::AfterQuote | State::Closed, b' ') => return Ok(State::Closed),
            (State::AfterQuote | State::Closed, _) => {
                let advice = "A quote within a quoted field must be doubled.";
                return Err(invalid_data_error(
                    self.opening_line,
                    format_args!("text follows a field's closing quote. {advice}"),
                ));
            }
        };

        if let State::FieldStart { spaces } = self.state
            && next != State::Quoted
        {
            prepared.extend(std::iter::repeat_n(b' ', spaces));
        }
        prepared.push(byte);
        Ok(next)
    }
}

impl<R: BufRead> Read for QuoteValidator<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.prepared.fill_buf()?.is_empty() && self.prepare()? {}
        self.prepared.read(buffer)
    }
}

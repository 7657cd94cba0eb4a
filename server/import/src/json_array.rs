//! Splits a file that is one JSON array into its objects, in the memory of one object.

use std::io::{self, BufRead, Read as _};

use serde_json::value::RawValue;

use crate::input::{RECORD_BYTES_MAX, invalid_data_error, too_large_error};

/// An iterator over the objects of an array, each as one line of JSON. It ends at the first error.
pub(crate) struct Objects<R> {
    text: R,
    line: u64,
    place: Place,
}

enum Place {
    BeforeArray,
    AfterObject,
    End,
}

impl<R: BufRead> Objects<R> {
    pub(crate) fn new(text: R) -> Self {
        Self {
            text,
            line: 1,
            place: Place::BeforeArray,
        }
    }

    fn read(&mut self) -> io::Result<Option<String>> {
        let has_object = match (
            std::mem::replace(&mut self.place, Place::End),
            self.take_byte()?,
        ) {
            (Place::BeforeArray, Some(b'[')) if self.peek()? == Some(b']') => {
                self.text.consume(1);
                false
            }
            (Place::BeforeArray, Some(b'[')) | (Place::AfterObject, Some(b',')) => true,
            (Place::AfterObject, Some(b']')) => false,
            (_, None) => return Err(self.error("the file ends before the array is closed.")),
            (_, Some(_)) => {
                return Err(self.error("a comma or the end of the array must follow an object."));
            }
        };
        match (has_object, self.peek()?) {
            (true, Some(b'{')) => self.read_object().map(Some),
            (true, _) => Err(self.error("each element of the array must be a JSON object.")),
            (false, Some(_)) => Err(self.error("the file goes on after the end of its array.")),
            (false, None) => Ok(None),
        }
    }

    fn read_object(&mut self) -> io::Result<String> {
        // The parser reads no byte beyond an object's closing brace.
        let mut text = (&mut self.text).take(RECORD_BYTES_MAX);
        let parsed = serde_json::Deserializer::from_reader(&mut text)
            .into_iter::<Box<RawValue>>()
            .next();
        let object = match parsed {
            Some(Ok(object)) => object,
            _ if text.limit() == 0 => return Err(too_large_error(self.line)),
            Some(Err(error)) if error.is_io() => return Err(error.into()),
            Some(Err(error)) if !error.is_eof() => {
                self.line += (error.line() as u64).saturating_sub(1);
                return Err(self.error("this is no valid JSON."));
            }
            _ => return Err(self.error("the file ends within the object that begins here.")),
        };
        self.line += object.get().matches('\n').count() as u64;
        self.place = Place::AfterObject;
        Ok(without_white_space(object.get()))
    }

    /// Skips white space, and returns the next byte without consuming it.
    fn peek(&mut self) -> io::Result<Option<u8>> {
        loop {
            match self.text.fill_buf()?.first() {
                Some(b'\n') => self.line += 1,
                Some(b' ' | b'\t' | b'\r') => {}
                other => return Ok(other.copied()),
            }
            self.text.consume(1);
        }
    }

    fn take_byte(&mut self) -> io::Result<Option<u8>> {
        let byte = self.peek()?;
        self.text.consume(usize::from(byte.is_some()));
        Ok(byte)
    }

    fn error(&self, sentence: &str) -> io::Error {
        invalid_data_error(self.line, sentence)
    }
}

impl<R: BufRead> Iterator for Objects<R> {
    type Item = io::Result<String>;

    fn next(&mut self) -> Option<Self::Item> {
        if matches!(self.place, Place::End) {
            None
        } else {
            self.read().transpose()
        }
    }
}

/// Removes the white space outside the strings of valid JSON. Numbers keep their spelling.
fn without_white_space(json: &str) -> String {
    let mut is_in_string = false;
    let mut is_escaped = false;
    let mut compact = json.to_owned();
    compact.retain(|letter| {
        is_in_string ^= letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_in_string || !letter.is_ascii_whitespace()
    });
    compact
}

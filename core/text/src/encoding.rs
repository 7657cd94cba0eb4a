//! Decodes the files that users save.
//!
//! Bytes that are no text become U+FFFD. So a comment in CP949 is harmless, and a value that holds
//! such bytes is refused where it is used.

/// Decodes a file: UTF-8, with or without a byte order mark, or UTF-16 with one.
pub fn decode(bytes: &[u8]) -> String {
    encoding_rs::UTF_8.decode(bytes).0.into_owned()
}

/// Tells whether `text` comes from bytes that could not be decoded.
pub fn is_garbled(text: &str) -> bool {
    text.contains(char::REPLACEMENT_CHARACTER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_names_the_encoding_and_other_bytes_spoil_only_their_line() {
        let units = || "\u{feff}a=수달".encode_utf16();
        for file in [
            Vec::from_iter(units().flat_map(u16::to_le_bytes)),
            Vec::from_iter(units().flat_map(u16::to_be_bytes)),
            "\u{feff}a=수달".into(),
        ] {
            assert_eq!(decode(&file), "a=수달");
        }

        let text = decode(&[b"# \xc7\xd1\n", "a=수달".as_bytes()].concat());
        assert_eq!(Vec::from_iter(text.lines().map(is_garbled)), [true, false]);
    }
}

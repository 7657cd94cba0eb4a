//! Users' text for a terminal, a log or a shell.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Escapes the characters that would move a terminal's cursor or reverse its line. The escapes are
/// JSON's, so a line of JSON keeps its meaning. A tab stays.
pub fn escape(text: &str) -> Cow<'_, str> {
    let is_obeyed = |letter: char| {
        letter.is_control() && letter != '\t'
            || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    // Without an early end the first test takes many bytes at once. These begin all such letters.
    let is_suspect = |byte: u8| byte < b' ' || matches!(byte, 0x7f | 0xc2 | 0xe2);
    let has_suspects = text.bytes().fold(false, |any, byte| any | is_suspect(byte));
    if !has_suspects || !text.contains(is_obeyed) {
        return text.into();
    }

    let mut escaped = String::new();
    for letter in text.chars() {
        match letter {
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            _ if is_obeyed(letter) => _ = write!(escaped, "\\u{:04x}", u32::from(letter)),
            _ => escaped.push(letter),
        }
    }
    escaped.into()
}

/// Escapes each line of a text, and keeps the line breaks.
pub fn escape_lines(text: &str) -> String {
    Vec::from_iter(text.lines().map(escape)).join("\n")
}

/// Quotes a word for a shell, unless it is plain.
pub fn shell_word(word: &str) -> Cow<'_, str> {
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_.@".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.into();
    }
    format!("'{}'", word.replace('\'', r"'\''")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_letter_that_a_terminal_obeys_is_escaped() {
        let escaped = ('\0'..='\u{3000}').filter(|it| escape(&it.to_string()) != it.to_string());
        assert_eq!(escaped.count(), 31 + 33 + 7 + 4);
    }

    #[test]
    fn a_word_for_a_shell_runs_nothing() {
        assert_eq!(shell_word("kim.주문"), "kim.주문");
        assert_eq!(shell_word("a'; $(b)"), r"'a'\''; $(b)'");
    }
}

//! Splits a command line into words, as a shell does.

/// What a line is made of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Word {
    Text(String),
    /// `<`, `>`, or `+` for `>>`.
    Sign(char),
}

impl Word {
    pub fn is_sign(&self) -> bool {
        matches!(self, Self::Sign(_))
    }

    pub fn into_text(self) -> String {
        match self {
            Self::Text(text) => text,
            Self::Sign(sign) => sign.to_string(),
        }
    }
}

/// Words as a shell splits them: quotes and backslashes protect blanks and signs.
pub fn words(line: &str) -> Result<Vec<Word>, String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut letters = line.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '\'' | '"' => {
                let word = word.get_or_insert_with(String::new);
                loop {
                    match letters.next() {
                        Some(inner) if inner == letter => break,
                        Some(inner) => word.push(inner),
                        None => {
                            return Err("unexpected end of line while looking for matching quote".to_owned());
                        }
                    }
                }
            }
            '\\' => word.get_or_insert_with(String::new).extend(letters.next()),
            '<' | '>' => {
                words.extend(word.take().map(Word::Text));
                let is_twice = letter == '>' && letters.next_if_eq(&'>').is_some();
                words.push(Word::Sign(if is_twice { '+' } else { letter }));
            }
            letter if letter.is_whitespace() => words.extend(word.take().map(Word::Text)),
            letter => word.get_or_insert_with(String::new).push(letter),
        }
    }
    words.extend(word.map(Word::Text));
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::{Word, words};

    #[test]
    fn words_keep_what_quotes_protect() {
        let text = |text: &str| Word::Text(text.into());
        let expected = [text("a"), text("b > c"), text("de"), text("f g")];
        assert_eq!(words("a  'b > c' \"d\"e f\\ g").unwrap(), expected);
        assert_eq!(
            words("a>b >> c").unwrap(),
            [text("a"), Word::Sign('>'), text("b"), Word::Sign('+'), text("c")]
        );
        assert!(words("'open").is_err());
    }
}

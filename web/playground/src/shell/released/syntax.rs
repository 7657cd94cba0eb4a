//! The syntax of earlier releases: words, pipes, redirections and lists. It does not change.

use std::collections::VecDeque;

use crate::shell::Dialect;
use crate::shell::pipes::{Command, Condition, NULL_DEVICE, Pipeline, Stderr};
use crate::shell::syntax::SyntaxError;

/// Longer signs come first.
const SIGNS: [&str; 15] = [
    "&&", "||", "<<", ">>", "&>", ">&", "$(", "|", ";", "<", ">", "&", "(", ")", "`",
];
/// These are signs only at the start of a word.
const STDERR_SIGNS: [&str; 2] = ["2>&1", "2>"];
const RELEASED_SIGNS: [&str; 3] = [">>", "<", ">"];
const KEYWORDS: [&str; 8] = [
    "for", "while", "until", "if", "case", "function", "export", "{",
];

/// A token in the shell syntax of earlier releases: a word, an operator or a here-document.
enum Token {
    Word(String),
    Sign(&'static str),
    Document(String),
}

/// Parses a command line into its pipelines as an earlier release of the playground did, so that
/// sessions shared from that release replay unchanged.
pub(crate) fn parse(line: &str, dialect: Dialect) -> Result<VecDeque<Pipeline>, SyntaxError> {
    let mut all = VecDeque::new();
    let mut pipeline = Pipeline::default();
    let mut command = Command::default();
    let line = if dialect > Dialect::First {
        without_prompt(line)
    } else {
        line
    };
    let mut tokens = tokens(line, dialect)?.into_iter();

    while let Some(token) = tokens.next() {
        let mut file = || match tokens.next() {
            Some(Token::Word(path)) => Ok(path),
            Some(Token::Sign(sign)) => Err(SyntaxError::Unexpected(sign)),
            _ => Err(SyntaxError::Unexpected("newline")),
        };
        match token {
            Token::Word(word) => {
                if command.words.is_empty() && dialect > Dialect::First {
                    check_name(&word)?;
                }
                command.words.push(word);
            }
            Token::Document(text) => command.document = Some(text),
            Token::Sign("<") => command.stdin = Some(file()?),
            Token::Sign(sign @ (">" | ">>")) => command.stdout = Some((file()?, sign == ">>")),
            Token::Sign("2>&1") => command.stderr = Stderr::Merged,
            Token::Sign("2>") if file()? == NULL_DEVICE => command.stderr = Stderr::Dropped,
            Token::Sign(sign @ ("|" | ";" | "&&" | "||")) => {
                if command == Command::default() {
                    return Err(SyntaxError::Unexpected(sign));
                }

                pipeline.commands.push_back(std::mem::take(&mut command));
                let condition = match sign {
                    "|" => continue,
                    "&&" => Condition::Success,
                    "||" => Condition::Failure,
                    _ => Condition::Always,
                };
                all.push_back(std::mem::replace(
                    &mut pipeline,
                    Pipeline {
                        condition,
                        ..Pipeline::default()
                    },
                ));
            }
            Token::Sign(sign) => return Err(SyntaxError::Unsupported(sign)),
        }
    }

    if command != Command::default() {
        pipeline.commands.push_back(command);
        all.push_back(pipeline);
    } else if pipeline != Pipeline::default() {
        return Err(SyntaxError::Unfinished);
    }
    Ok(all)
}

/// Strips a leading shell prompt, which often comes along when a command is copied from a manual or
/// a terminal.
fn without_prompt(line: &str) -> &str {
    match line.trim_start().split_once(' ') {
        Some((prompt, rest)) if prompt.ends_with('$') || prompt == "%" => rest,
        // Kafka's older quickstarts have this prompt, which is otherwise a redirection.
        Some((">", rest))
            if rest
                .split_whitespace()
                .next()
                .is_some_and(|word| word.ends_with(".sh")) =>
        {
            rest
        }
        _ => line,
    }
}

/// Fails if a command name is a shell keyword or a `NAME=VALUE` assignment. This reproduces the
/// playground shell of earlier releases, which supported neither.
fn check_name(name: &str) -> Result<(), SyntaxError> {
    let assignment = name.contains('=').then_some("NAME=VALUE");
    let refused = KEYWORDS
        .into_iter()
        .find(|keyword| *keyword == name)
        .or(assignment);
    refused.map_or(Ok(()), |syntax| Err(SyntaxError::Unsupported(syntax)))
}

/// Splits a command line into words, operators and here-documents, for replaying a session from an
/// earlier playground release. `dialect` selects that release's syntax.
fn tokens(mut rest: &str, dialect: Dialect) -> Result<Vec<Token>, SyntaxError> {
    let is_second = dialect > Dialect::First;
    let mut tokens = Vec::new();
    let mut word = None::<String>;
    let mut has_document = false;
    loop {
        if is_second
            && !has_document
            && let Some(after) = rest.strip_prefix("<<")
        {
            let (text, line) = here_document(after)?;
            tokens.extend(word.take().map(Token::Word));
            tokens.push(Token::Document(text));
            rest = line;
            has_document = true;
            continue;
        }

        let signs = if is_second {
            &SIGNS[..]
        } else {
            &RELEASED_SIGNS
        };
        let stderr_signs = if is_second && word.is_none() {
            &STDERR_SIGNS[..]
        } else {
            &[]
        };
        let mut signs = stderr_signs.iter().chain(signs);
        if let Some(sign) = signs.find(|sign| rest.starts_with(**sign)) {
            tokens.extend(word.take().map(Token::Word));
            tokens.push(Token::Sign(sign));
            rest = &rest[sign.len()..];
            continue;
        }

        match take_char(&mut rest) {
            None => break,
            Some('#') if is_second && word.is_none() => break,
            Some('$') if is_second && begins_expansion(rest) => {
                return Err(SyntaxError::Unsupported("$"));
            }
            Some(quote @ ('\'' | '"')) => {
                quoted(
                    &mut rest,
                    quote,
                    is_second && quote == '"',
                    word.get_or_insert_default(),
                )?;
            }
            Some('\\') if rest.is_empty() && is_second => return Err(SyntaxError::Unfinished),
            Some('\\') if rest.starts_with('\n') => {
                take_char(&mut rest);
            }
            Some('\\') => word.get_or_insert_default().extend(take_char(&mut rest)),
            Some(letter) if letter.is_whitespace() => tokens.extend(word.take().map(Token::Word)),
            Some(letter) => word.get_or_insert_default().push(letter),
        }
    }
    tokens.extend(word.map(Token::Word));
    Ok(tokens)
}

/// Parses a here-document from `after`, the text following `<<`. Returns its body and the rest of
/// the command line.
fn here_document(after: &str) -> Result<(String, &str), SyntaxError> {
    let (line, lines) = after.split_once('\n').unwrap_or((after, ""));
    let line = line.trim_start();
    let (name, line) = line.split_at(
        line.find([' ', '>', '<', '|', ';', '&'])
            .unwrap_or(line.len()),
    );
    let end = name.trim_matches(['\'', '"']);
    if end.is_empty() || end.starts_with('-') {
        return Err(SyntaxError::Unexpected("<<"));
    }

    let length = lines
        .lines()
        .position(|line| line.trim() == end)
        .ok_or(SyntaxError::Unfinished)?;
    let text: String = lines
        .lines()
        .take(length)
        .flat_map(|line| [line, "\n"])
        .collect();

    // Only a quoted name turns the expansion of variables off.
    if end == name && text.split('$').skip(1).any(begins_expansion) {
        Err(SyntaxError::Unsupported("$"))
    } else {
        Ok((text, line))
    }
}

/// Reads a quoted shell string up to the closing `quote`, and appends its text to `word`. `is_weak`
/// selects the rules for double quotes: backslash escapes work, and `$` expansions and backquotes
/// fail as unsupported.
fn quoted(
    rest: &mut &str,
    quote: char,
    is_weak: bool,
    word: &mut String,
) -> Result<(), SyntaxError> {
    loop {
        match take_char(rest).ok_or(SyntaxError::Unfinished)? {
            letter if letter == quote => return Ok(()),
            '\\' if is_weak && rest.starts_with(['"', '\\', '$', '`']) => {
                word.extend(take_char(rest));
            }
            '$' if is_weak && begins_expansion(rest) => return Err(SyntaxError::Unsupported("$")),
            '`' if is_weak => return Err(SyntaxError::Unsupported("`")),
            letter => word.push(letter),
        }
    }
}

/// Tells whether the text after a `$` makes it a shell expansion, such as `$NAME` or `$(…)`, rather
/// than a literal dollar sign.
fn begins_expansion(after_dollar: &str) -> bool {
    after_dollar
        .starts_with(|letter: char| letter.is_ascii_alphanumeric() || "_{(?".contains(letter))
}

/// Removes and returns the first character of `rest`.
fn take_char(rest: &mut &str) -> Option<char> {
    let mut letters = rest.chars();
    let letter = letters.next();
    *rest = letters.as_str();
    letter
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str, dialect: Dialect) -> Vec<Vec<String>> {
        let commands = parse(line, dialect)
            .unwrap()
            .into_iter()
            .flat_map(|pipeline| pipeline.commands);
        commands.map(|command| command.words).collect()
    }

    #[test]
    fn quotes_and_backslashes_protect_blanks_and_signs() {
        let line = r#"a  'b > c|$d' "d"e f\ g "{\"k\":\"^x$\"}" a#b x2>f # comment"#;
        assert_eq!(
            words(line, Dialect::Second),
            [["a", "b > c|$d", "de", "f g", r#"{"k":"^x$"}"#, "a#b", "x2"]]
        );
    }

    #[test]
    fn a_line_is_a_list_of_pipelines() {
        let all = parse("a 2>&1|b>>f&&c<g 2>/dev/null||d;", Dialect::Second).unwrap();
        let conditions: Vec<_> = all.iter().map(|pipeline| pipeline.condition).collect();
        assert_eq!(
            conditions,
            [Condition::Always, Condition::Success, Condition::Failure]
        );

        let a = &all[0].commands[0];
        let b = &all[0].commands[1];
        let c = &all[1].commands[0];
        assert_eq!(
            (a.stderr, &b.stdout),
            (Stderr::Merged, &Some(("f".into(), true)))
        );
        assert_eq!((c.stderr, c.stdin.as_deref()), (Stderr::Dropped, Some("g")));
    }

    #[test]
    fn a_pasted_prompt_is_dropped() {
        for prompt in ["$ ", "  $ ", "% ", "> ", "broker1:bin$ ", "kim@host:~$ "] {
            assert_eq!(
                words(&format!("{prompt}bin/a.sh b"), Dialect::Second),
                [["bin/a.sh", "b"]]
            );
        }
    }

    #[test]
    fn other_syntax_is_refused_by_name() {
        use SyntaxError::{Unexpected, Unfinished, Unsupported};
        for (line, error) in [
            ("a 'open", Unfinished),
            ("a \\", Unfinished),
            ("cat <<EOF\na", Unfinished),
            ("a |", Unfinished),
            ("a &&", Unfinished),
            ("a >", Unexpected("newline")),
            ("| a", Unexpected("|")),
            ("a > | b", Unexpected("|")),
            ("a &", Unsupported("&")),
            ("a $HOME", Unsupported("$")),
            ("a \"${b}\"", Unsupported("$")),
            ("a $(b)", Unsupported("$(")),
            ("a `b`", Unsupported("`")),
            ("cat <<EOF\n$a\nEOF", Unsupported("$")),
            ("cat <<< a", Unexpected("<<")),
            ("a 2>errors", Unsupported("2>")),
            ("A=1 b", Unsupported("NAME=VALUE")),
            ("a; for b in 1", Unsupported("for")),
        ] {
            assert_eq!(parse(line, Dialect::Second), Err(error), "{line}");
        }
    }

    #[test]
    fn the_first_release_took_signs_for_arguments() {
        assert_eq!(
            words("$ a|b ; $c # 2>f", Dialect::First),
            [["$", "a|b", ";", "$c", "#", "2"]]
        );
    }
}

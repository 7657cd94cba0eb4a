//! The prompt: statements of several lines, a history, and completion.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_auth::secrets::is_secret_statement;
use ottla_base::tree::IntoTree as _;
use ottla_sql::executor::Session;
use ottla_sql::syntax;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{CompletionType, Config, Context, Editor, highlight::Highlighter, hint::Hinter};

use super::shell::{Backend, Shell, StatementResult, StopReason, is_exit, notice};
use ottla_sql::entity::{items, text};

const HISTORY_FILE: &str = ".ottla_sql_history";
const HISTORY_MAX: usize = 1_000;
/// How long the prompt waits for the names that Tab completes.
const NAMES_TIMEOUT: Duration = Duration::from_secs(2);
const HELP: &str = "\
A statement ends with a semicolon. Tab completes a name, and Ctrl-C ends a query.

  SHOW TOPICS;                              also STREAMS, TABLES, QUERIES, FUNCTIONS
  DESCRIBE `a-topic`;                       its columns; DESCRIBE FUNCTION name;
  SELECT * FROM `a-topic` LIMIT 10;         the records that are there
  SELECT * FROM `a-topic` EMIT CHANGES;     those that come
  PRINT 'a-topic' FROM BEGINNING LIMIT 10;  keys and values, whatever their format
  RUN SCRIPT 'a-file.sql';

  output table|csv|json    history    clear    version    help    exit";

/// The names of topics, streams, tables and columns that the SQL prompt offers for tab completion.
#[derive(Default)]
struct Completions {
    /// Topics, streams, tables and columns, as they are written in a statement.
    names: BTreeSet<String>,
}

/// Runs the interactive SQL prompt, with history and completion, until the user exits.
pub(super) async fn run(shell: &mut Shell) -> Result<(), StopReason> {
    let failed = |error: ReadlineError| StopReason::Failed(format!("the terminal: {error}"));
    let config = Config::builder()
        .completion_type(CompletionType::List)
        .max_history_size(HISTORY_MAX);
    let mut editor =
        Editor::<Completions, DefaultHistory>::with_config(config.map_err(failed)?.build())
            .map_err(failed)?;
    let history = std::env::home_dir().unwrap_or_default().join(HISTORY_FILE);
    _ = editor.load_history(&history);
    shell.is_interactive = true;

    let prompt = if matches!(shell.backend, Backend::Local(_)) {
        "sql> "
    } else {
        "ksql> "
    };
    notice("A statement ends with a semicolon. Type help for examples, and exit to leave.");

    loop {
        editor.set_helper(Some(Completions::from_shell(shell).await));
        let input = match editor.readline(prompt) {
            Ok(input) => input,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(failed(error)),
        };
        if !is_secret_statement(&input) && editor.add_history_entry(&input).unwrap_or(false) {
            _ = editor.append_history(&history);
        }

        match parse_command(&input)
            .as_ref()
            .map(|(word, rest)| (word.as_str(), *rest))
        {
            _ if is_exit(&input) => return Ok(()),
            Some(("clear", _)) => editor.clear_screen().map_err(failed)?,
            Some(("history", _)) => editor.history().iter().for_each(|entry| notice(entry)),
            Some(("version", _)) => notice(concat!("Ottla ", env!("CARGO_PKG_VERSION"))),
            Some(("output", format)) => match format.parse() {
                Ok(format) => shell.format = format,
                Err(choices) => notice(choices),
            },
            Some(_) => notice(HELP),
            None => match shell.run_script(&input, None).await {
                Err(StopReason::Failed(sentence)) => notice(&sentence),
                ended => ended?,
            },
        }
    }
}

/// Parses a prompt command, such as `help`, and its argument. It needs no semicolon.
fn parse_command(input: &str) -> Option<(String, &str)> {
    let input = input.trim().trim_end_matches(';');
    let (word, rest) = input.split_once(' ').unwrap_or((input, ""));
    let word = word.to_ascii_lowercase();
    ["clear", "history", "version", "output", "help", "?"]
        .contains(&&*word)
        .then_some((word, rest.trim()))
}

impl Completions {
    /// Collects the names of topics, streams, tables and columns for completion.
    async fn from_shell(shell: &Shell) -> Self {
        let mut names = shell.columns.clone();
        let ask = async {
            for piece in syntax::split("SHOW TOPICS; DESCRIBE STREAMS; DESCRIBE TABLES;") {
                let answer = shell.backend.ask(&piece, &Session::default()).await;
                let Ok(StatementResult::Entities(entities)) = answer else {
                    continue;
                };
                let lists = entities
                    .iter()
                    .flat_map(|entity| [&entity["topics"], &entity["sourceDescriptions"]]);
                let named = lists
                    .flat_map(items)
                    .flat_map(|source| items(&source["fields"]).chain([source]));
                names.extend(named.map(|item| text(&item["name"])));
            }
        };

        _ = tokio::time::timeout(NAMES_TIMEOUT, ask).await;
        let names = names.iter().filter(|name| !name.contains(char::is_control));
        Self {
            names: names
                .map(|name| syntax::quoted(name).to_string())
                .into_set(),
        }
    }

    /// Lists the completions of the word being typed at the SQL prompt, with the byte position at
    /// which that word starts. `before` is the text before the cursor.
    fn after(&self, before: &str) -> (usize, Vec<String>) {
        let is_part = |letter: char| letter.is_alphanumeric() || "_`".contains(letter);
        let start = match before.matches('`').count() % 2 {
            1 => before.rfind('`').unwrap_or(0),
            _ => before.trim_end_matches(is_part).len(),
        };
        let typed = before[start..].trim_start_matches('`').to_uppercase();
        let previous = before[..start]
            .split_whitespace()
            .next_back()
            .unwrap_or_default()
            .to_uppercase();
        let wants_name = before[start..].starts_with('`')
            || ["FROM", "JOIN", "PRINT", "INTO"].contains(&&*previous);

        let mut words: Vec<&str> = self.names.iter().map(String::as_str).collect();
        if !wants_name {
            words.extend(syntax::KEYWORDS.iter().copied());
            for function in ottla_sql::functions::all() {
                words.push(function.name);
            }
        }

        let fitting = words.into_iter().filter(|word| {
            word.trim_start_matches('`')
                .to_uppercase()
                .starts_with(&typed)
        });
        (
            start,
            fitting.map(str::to_owned).into_set().into_iter().collect(),
        )
    }
}

impl Completer for Completions {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(self.after(&line[..cursor]))
    }
}

impl Validator for Completions {
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        let input = context.input();
        let is_whole = is_exit(input)
            || parse_command(input).is_some()
            || syntax::split(input)
                .iter()
                .all(|statement| statement.complete);
        Ok(if is_whole {
            ValidationResult::Valid(None)
        } else {
            ValidationResult::Incomplete
        })
    }
}

impl Hinter for Completions {
    type Hint = String;
}

impl Highlighter for Completions {}

impl rustyline::Helper for Completions {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tab_offers_names_in_their_quotes_and_only_names_after_from() {
        let words = Completions {
            names: ["`exam-topic`", "`도시`"].map(String::from).into(),
        };
        assert_eq!(
            words.after("SELECT * FROM ex"),
            (14, vec!["`exam-topic`".into()])
        );
        assert_eq!(
            words.after("SELECT * FROM `exam-"),
            (14, vec!["`exam-topic`".into()])
        );
        assert_eq!(words.after("SELECT 도"), (7, vec!["`도시`".into()]));
        assert_eq!(words.after("sele").1, ["SELECT"]);
    }
}

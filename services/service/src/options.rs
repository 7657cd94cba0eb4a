//! The command lines of the parts, which `clap` parses.

use std::sync::OnceLock;

use crate::command::Settings;
use clap::error::ContextKind;
use clap::{Arg, Args, Parser};

static INHERITED: OnceLock<Vec<[String; 3]>> = OnceLock::new();

/// `--override KEY=VALUE`, any number of times.
#[derive(Args, Debug)]
pub struct Overrides {
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub settings: Vec<String>,
}

#[derive(Parser)]
struct ServerOptions {
    #[arg(value_name = "FILE")]
    files: Vec<String>,
    #[command(flatten)]
    overrides: Overrides,
}

/// Parses the arguments of `ottla COMMAND`. If an option is repeated, the last one wins. The value
/// of a single-valued option may begin with a dash, as a password may.
pub fn parse<T: Parser>(command: &str, arguments: &[String]) -> Result<T, String> {
    let allow_dashes = |option: Arg| {
        let has_one_value = option.get_action().takes_values() && option.get_num_args().is_none();
        if has_one_value && !option.is_positional() {
            option.allow_hyphen_values(true)
        } else {
            option
        }
    };
    let parser = T::command().no_binary_name(true);
    let matches = parser
        .args_override_self(true)
        .mut_args(allow_dashes)
        .try_get_matches_from(arguments);
    matches
        .and_then(|matches| T::from_arg_matches(&matches))
        .map_err(|error| format!("{}: see ottla {command} --help", one_line(&error)))
}

/// Parses a server's arguments, `[FILE]… [--override KEY=VALUE]…`, and loads its settings from the
/// first file and the overrides.
pub fn settings(command: &str, arguments: &[String], files_max: usize) -> Result<Settings, String> {
    let ServerOptions { files, overrides } = parse(command, arguments)?;
    let mut settings = overrides.read(files, files_max)?;
    for [key, value, origin] in INHERITED.get().into_iter().flatten() {
        settings.keys.set(key, value, origin);
    }
    Ok(settings)
}

/// Stores the settings that the parent process, `ottla up`, has passed down, each as key, value and
/// origin. [`settings`] later gives them precedence over this process's own.
pub fn inherit(settings: Vec<[String; 3]>) {
    _ = INHERITED.set(settings);
}

impl Overrides {
    /// Loads the settings from the first properties file in `files`, and applies the `--override`
    /// options. At most `files_max` files may be given.
    pub fn read(&self, mut files: Vec<String>, files_max: usize) -> Result<Settings, String> {
        files.extend(
            self.settings
                .iter()
                .map(|setting| format!("--override={setting}")),
        );
        Settings::read(&files, files_max)
    }
}

/// Reduces clap's error to its first paragraph and its suggestion, since `ottla` reports every
/// mistake in one line.
fn one_line(error: &clap::Error) -> String {
    let text = error.to_string();
    let lines = text
        .trim_start_matches("error: ")
        .lines()
        .take_while(|line| !line.is_empty());
    let meant = error
        .get(ContextKind::SuggestedArg)
        .or(error.get(ContextKind::SuggestedSubcommand));
    let advice = meant.map(|word| format!("(is {word} meant?)"));
    lines
        .map(str::trim)
        .chain(advice.as_deref())
        .collect::<Vec<_>>()
        .join(" ")
}

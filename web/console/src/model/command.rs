//! The command that does in a terminal what a button does here. It is safe to paste into a shell,
//! whatever the names in it.

use std::fmt::{self, Write as _};

use ottla_formats::json::Json;

use super::server::{Part, server};
use super::visible::is_hidden;

/// A shell command line that the console shows, as a list of shell-quoted pieces. An option and its
/// value form one piece.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Command(Vec<String>);

impl Command {
    /// Starts a command line with `program`, which is not quoted and so must be trusted text.
    pub(crate) fn new(program: &str) -> Self {
        Self(vec![program.to_owned()])
    }

    /// Starts the command line of one of Kafka's tools, with this cluster's `--bootstrap-server`
    /// and, if it has logins, `--command-config`.
    pub(crate) fn tool(script: &str) -> Self {
        let server = server();
        let command = Self::new(script).option("--bootstrap-server", &server.bootstrap);
        if server.user.is_some() {
            command.option("--command-config", "client.properties")
        } else {
            command
        }
    }

    /// Builds the `curl` command for a request to a service, such as Connect, through the console's
    /// server.
    pub(crate) fn curl(part: Part, method: &str, path: &str, body: Option<&Json>) -> Self {
        let server = server();
        let mut command = Self::new("curl").option("-X", method);
        if let Some(user) = &server.user {
            command = command.option("-u", user.strip_prefix("User:").unwrap_or(user));
        }
        command = command.word(format!("{}{}/{path}", server.api, part.path()));
        command = command.option("-H", "Content-Type: application/json");
        match body {
            Some(body) => command.option("-d", body.to_string()),
            None => command,
        }
    }

    /// Appends an option without a value, such as `--describe`, to the command line.
    pub(crate) fn flag(mut self, flag: &'static str) -> Self {
        self.0.push(flag.to_owned());
        self
    }

    /// Appends an argument, quoted for the shell if necessary.
    pub(crate) fn word(mut self, word: impl AsRef<str>) -> Self {
        self.0.push(quoted(word.as_ref()));
        self
    }

    /// Appends an option and its shell-quoted value to the command line.
    pub(crate) fn option(mut self, name: &str, value: impl AsRef<str>) -> Self {
        // Standing alone, such a value would be taken for the next option.
        let joint = if name.starts_with("--") && value.as_ref().starts_with('-') {
            '='
        } else {
            ' '
        };
        self.0
            .push(format!("{name}{joint}{}", quoted(value.as_ref())));
        self
    }

    /// Joins this command line and `next` into a shell pipeline with `|`.
    pub(crate) fn pipe(self, next: Self) -> Self {
        Self([self.flag("|").0, next.0].concat())
    }

    /// Has `next` run after this command line has succeeded.
    pub(crate) fn and(self, next: Self) -> Self {
        Self([self.flag("&&").0, next.0].concat())
    }

    /// Returns the shell-quoted parts of the command line. An option and its value, such as
    /// `--topic orders`, form one part.
    pub(crate) fn pieces(&self) -> &[String] {
        &self.0
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(" "))
    }
}

/// Quotes a word for a shell command line, if it needs that. Invisible characters are escaped, so
/// that the command is safe to paste.
fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-+=.,:/@%".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    if !word.chars().any(is_hidden) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }

    // A terminal would act on control characters as they are pasted.
    let mut text = String::from("$'");
    for c in word.chars() {
        if is_hidden(c) || "'\\!".contains(c) {
            for byte in c.encode_utf8(&mut [0; 4]).bytes() {
                _ = write!(text, "\\x{byte:02x}");
            }
        } else {
            text.push(c);
        }
    }
    text + "'"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::server::Server;

    #[test]
    fn a_shell_reads_back_every_word_as_it_was() {
        let words = [
            "plain",
            "",
            "a b",
            "it's",
            "$(id) `id` *",
            "주문",
            "a\nb'\\\u{1b}[2J!",
            "\u{202e}f",
        ];
        let command = words
            .iter()
            .fold(Command::new(r"printf '%s\0'"), Command::word)
            .to_string();
        assert!(!command.chars().any(is_hidden), "{command}");

        let output = std::process::Command::new("bash")
            .args(["-c", &command])
            .output()
            .unwrap();
        assert_eq!(
            String::from_utf8(output.stdout).unwrap(),
            words.join("\0") + "\0"
        );
    }

    #[test]
    fn commands_name_the_cluster_and_the_login() {
        let answer = Json::parse(r#"{"bootstrap":"k:9092","user":"User:alice"}"#).unwrap();
        Server::install("http://k/console/api/".into(), &answer);
        assert_eq!(
            Command::tool("kafka-topics.sh")
                .flag("--delete")
                .option("--topic", "-x")
                .to_string(),
            "kafka-topics.sh --bootstrap-server k:9092 --command-config client.properties --delete --topic=-x"
        );
        assert_eq!(
            Command::curl(Part::Connect, "DELETE", "connectors/a", None).to_string(),
            "curl -X DELETE -u alice http://k/console/api/connect/connectors/a -H 'Content-Type: application/json'"
        );
    }
}

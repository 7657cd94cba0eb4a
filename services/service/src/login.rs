//! The login of a command that calls a service by HTTP.

use std::io::{self, IsTerminal as _};

use clap::Args;
use ottla_auth::Keys;
use ottla_link::credentials::{Source, authorization, basic_authorization};
use ottla_link::links::wait;
use ottla_text::terminal::escape;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

/// `--user NAME [--password PASSWORD]`
#[derive(Args, Debug, Default)]
pub struct LoginOptions {
    #[arg(long, short)]
    user: Option<String>,
    #[arg(long, short, requires = "user")]
    password: Option<String>,
}

impl LoginOptions {
    /// Returns the `Authorization` header for these options, or else for `basic.auth.user.info`.
    /// Asks for the password of a user who is given without one.
    pub fn authorization(&self, keys: &Keys) -> Result<Option<String>, String> {
        let Some(user) = &self.user else {
            let of_file = keys.get("basic.auth.user.info");
            let of_file = of_file.and_then(|login| login.split_once(':'));
            return Ok(of_file.map(|(user, password)| basic_authorization(user, password)));
        };
        let password = match &self.password {
            Some(password) => password.clone(),
            None => read_password(&format!("Password for {}: ", escape(user)))?,
        };
        Ok(Some(basic_authorization(user, &password)))
    }
}

/// Returns the Kafka login in a client's properties as an `Authorization` header, for a service
/// whose users are Kafka's.
pub fn kafka_authorization(keys: &Keys) -> Option<String> {
    let source = Source::new(keys, "sasl.mechanism", &[]).ok()?;
    Some(authorization(&wait(source.credentials()).ok()?))
}

/// Asks for a password on a terminal, or else reads the first line of the standard input.
pub fn read_password(prompt: &str) -> Result<String, String> {
    let line = if io::stdin().is_terminal() {
        ask_without_echo(prompt)
    } else {
        read_line()
    };
    let password = line.map_err(|error| format!("the password cannot be read: {error}"))?;
    if password.is_empty() {
        return Err("the password is empty: type it, or pass it on standard input".to_owned());
    }
    Ok(password)
}

fn ask_without_echo(prompt: &str) -> io::Result<String> {
    let before = tcgetattr(io::stdin())?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(io::stdin(), OptionalActions::Now, &silent)?;
    eprint!("{prompt}");
    let line = read_line();
    eprintln!();
    tcsetattr(io::stdin(), OptionalActions::Now, &before)?;
    line
}

fn read_line() -> io::Result<String> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    Ok(line
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n'])
        .to_owned())
}

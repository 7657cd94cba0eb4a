//! The command line of `ottla test`, which is checked before anything starts.

use std::path::Path;

use ottla_node::controller::names;
use ottla_service::options::{self, Overrides};

use super::rules::Rule;
use crate::parts::{self, PARTS};

const PARTITIONS_MAX: i32 = 10_000;

#[derive(clap::Parser)]
pub(super) struct Options {
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=9))]
    pub nodes: u8,
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub port: Option<u16>,
    #[arg(long, value_name = "SERVICE", value_delimiter = ',', value_parser = PARTS.map(|part| part.name))]
    pub(crate) with: Vec<String>,
    #[arg(long = "topic", value_name = "NAME[:PARTITIONS]", value_delimiter = ',', value_parser = Topic::parse)]
    pub topics: Vec<Topic>,
    #[arg(long = "user", value_name = "NAME:PASSWORD")]
    logins: Vec<String>,
    #[arg(skip)]
    pub(crate) users: Vec<User>,
    #[arg(long = "rule", value_name = "KEY=VALUE,…", value_parser = Rule::from_pairs)]
    pub(crate) rules: Vec<Rule>,
    #[command(flatten)]
    pub overrides: Overrides,
    #[arg(long)]
    pub(crate) keep: bool,
    #[arg(long, value_name = "DIR")]
    pub(crate) apply: Option<String>,
    #[arg(last = true)]
    pub command: Vec<String>,
}

/// A topic to create in the test cluster, with its number of partitions.
#[derive(Clone)]
pub(super) struct Topic {
    pub name: String,
    /// −1 stands for `num.partitions`.
    pub partitions: i32,
}

/// A user name and password for the test cluster, as given with `--user`.
pub(super) struct User {
    pub name: String,
    pub password: String,
}

impl Options {
    /// Parses and validates the arguments of `ottla test`.
    pub(super) fn read(arguments: &[String]) -> Result<Self, String> {
        let mut options: Self = options::parse("test", arguments)?;
        // Clap's error would repeat the password.
        options.users = options
            .logins
            .iter()
            .map(|login| User::parse(login))
            .collect::<Result<_, _>>()?;
        check_distinct(
            "--topic",
            options.topics.iter().map(|topic| &topic.name).collect(),
        )?;
        check_distinct(
            "--user",
            options.users.iter().map(|user| &user.name).collect(),
        )?;

        if let Some(folder) = &options.apply {
            options.with.extend(services_for(Path::new(folder)));
        }

        if options.command.is_empty() && arguments.last().is_some_and(|last| last == "--") {
            return Err("a command must follow --, as in ottla test -- pytest".into());
        }
        match PARTS
            .iter()
            .find(|part| options.wants(part.name) && parts::command(part.command).is_none())
        {
            Some(part) => Err(format!(
                "--with {}: this binary was built without that service",
                part.name
            )),
            None => Ok(options),
        }
    }

    /// Returns whether `--with` names this service.
    pub(super) fn wants(&self, part: &str) -> bool {
        self.with.iter().any(|name| name == part)
    }
}

/// Returns the services that a pipeline's folder needs. Each of them may use the registry.
fn services_for(folder: &Path) -> impl Iterator<Item = String> {
    let needs = [
        ("schemas", "registry"),
        ("registry.properties", "registry"),
        ("connectors", "registry connect"),
        ("sql", "registry sql"),
        ("lake", "registry lake"),
        ("captures", "registry lake"),
    ];
    let needed = needs
        .into_iter()
        .filter(move |(name, _)| folder.join(name).exists());
    needed.flat_map(|(_, services)| services.split(' ').map(str::to_owned))
}

/// Fails if a name occurs twice among the values of the command-line option `option`.
fn check_distinct(option: &str, mut names: Vec<&String>) -> Result<(), String> {
    names.sort_unstable();
    names
        .windows(2)
        .find(|pair| pair[0] == pair[1])
        .map_or(Ok(()), |pair| {
            Err(format!("{option} names {} twice", pair[0]))
        })
}

impl Topic {
    /// Parses `NAME` or `NAME:PARTITIONS`.
    fn parse(text: &str) -> Result<Self, String> {
        let (name, partitions) = match text.split_once(':') {
            Some((name, count)) => (
                name,
                count
                    .parse()
                    .ok()
                    .filter(|count| (1..=PARTITIONS_MAX).contains(count)),
            ),
            None => (text, Some(-1)),
        };
        names::validate(name)
            .map_err(|_| "a topic's name has 1 to 249 ASCII letters, digits, '.', '_' and '-'")?;

        let partitions =
            partitions.ok_or(format!("PARTITIONS is a number from 1 to {PARTITIONS_MAX}"))?;
        Ok(Self {
            name: name.to_owned(),
            partitions,
        })
    }
}

impl User {
    /// Parses `NAME:PASSWORD`.
    fn parse(text: &str) -> Result<Self, &'static str> {
        let (name, password) = text.split_once(':').unwrap_or_default();
        if name.is_empty() || password.is_empty() {
            Err("--user takes NAME:PASSWORD")
        } else if !name
            .chars()
            .all(|letter| letter.is_alphanumeric() || "-_.@".contains(letter))
        {
            Err("--user: a name has only letters, digits, '-', '_', '.' and '@'")
        } else if password.contains(|letter: char| letter == ',' || letter.is_control()) {
            Err(
                "--user: a password has no comma or control character. Repeat --user for more users",
            )
        } else {
            Ok(Self {
                name: name.to_owned(),
                password: password.to_owned(),
            })
        }
    }

    /// Returns the password quoted and escaped for a JAAS configuration.
    pub(super) fn quoted_password(&self) -> String {
        format!(
            "\"{}\"",
            self.password.replace('\\', "\\\\").replace('"', "\\\"")
        )
    }
}

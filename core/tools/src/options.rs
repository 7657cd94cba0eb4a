//! Arguments as Kafka's tools take them: `--name value`, `--name=value`, and any prefix that only
//! one name has.

use ottla_base::small_map::SmallMap;
use ottla_client::Target;
use ottla_protocol::Uuid;

use super::admin::zookeeper_addresses;
use super::{Exit, json_output};

/// Whether an option takes a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takes {
    /// No value: the option is a flag.
    Nothing,
    /// One value. The string is its placeholder in the help.
    Value(&'static str),
    /// A value that may be left out.
    MaybeValue(&'static str),
    /// All values up to the next option.
    Several(&'static str),
}

/// The definition of a tool's command-line option: its name, the kind of value that it takes, and
/// its help text.
#[derive(Clone, Copy, Debug)]
pub struct OptionSpec {
    /// The name, without the dashes.
    pub name: &'static str,
    /// The kind of value that follows the option.
    pub takes: Takes,
    pub help: &'static str,
}

/// Declares an option without a value.
pub const fn flag(name: &'static str, help: &'static str) -> OptionSpec {
    OptionSpec {
        name,
        takes: Takes::Nothing,
        help,
    }
}

/// Declares an option with a value, whose placeholder in the help is `what`.
pub const fn value(name: &'static str, what: &'static str, help: &'static str) -> OptionSpec {
    OptionSpec {
        name,
        takes: Takes::Value(what),
        help,
    }
}

/// The options given on a command line.
#[derive(Clone, Debug, Default)]
pub struct Options {
    given: SmallMap<&'static str, Vec<String>>,
    /// The names of the given options, in order.
    pub order: Vec<&'static str>,
    /// The positional arguments, in order.
    pub rest: Vec<String>,
    /// The `zookeeper.connect` that stands in for `--bootstrap-server`.
    pub(crate) zookeeper: Option<String>,
}

impl Options {
    /// Parses the arguments. The error is a message for the user.
    pub fn parse(specs: &[&'static [OptionSpec]], arguments: &[String]) -> Result<Self, String> {
        let mut options = Self::default();
        let mut arguments = arguments.iter().peekable();
        while let Some(argument) = arguments.next() {
            let dashed = argument
                .strip_prefix("--")
                .or_else(|| argument.strip_prefix('-'));
            let Some(dashed) = dashed.filter(|name| !name.is_empty()) else {
                options.rest.push(argument.clone());
                continue;
            };

            let (name, inline) = match dashed.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (dashed, None),
            };
            let spec = find(specs, name)?;
            let next_is_value = match spec.takes {
                Takes::Value(_) => arguments.peek().is_some(),
                _ => arguments.peek().is_some_and(|next| !next.starts_with("--")),
            };
            let value = match spec.takes {
                Takes::Nothing if inline.is_some() => {
                    return Err(format!("Option {name} takes no argument"));
                }
                Takes::Nothing => String::new(),
                _ if inline.is_some() => inline.unwrap_or_default(),
                Takes::MaybeValue(_) if !next_is_value => String::new(),
                Takes::Value(_) if !next_is_value => {
                    return Err(format!("Option {} requires an argument", spec.name));
                }
                Takes::Value(_) | Takes::MaybeValue(_) | Takes::Several(_) => {
                    arguments.next().cloned().unwrap_or_default()
                }
            };
            options.give(spec.name, value);
        }
        Ok(options)
    }

    /// Adds a value for an option, as if it had been given on the command line.
    pub fn give(&mut self, name: &'static str, value: String) {
        self.given.or_default(name).push(value);
        self.order.push(name);
    }

    /// Makes the tool reach the cluster by the ZooKeeper address `connect`, from which
    /// `--bootstrap-server` is derived. Does nothing if `--bootstrap-server` was given explicitly.
    pub(crate) fn set_zookeeper(&mut self, connect: Option<String>) {
        if !self.has(BOOTSTRAP.name)
            && let Some(connect) = connect
        {
            self.give(BOOTSTRAP.name, servers_behind(&connect));
            self.zookeeper = Some(connect);
        }
    }

    /// Returns whether an option was given.
    pub fn has(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// Returns the value of an option, or the last one if it was repeated.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.given.get(name)?.last().map(String::as_str)
    }

    /// Returns all values of a repeated option.
    pub fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.given
            .get(name)
            .into_iter()
            .flatten()
            .map(String::as_str)
    }

    /// Returns all values of an option, each split at commas.
    pub fn split(&self, name: &str) -> impl Iterator<Item = &str> {
        self.values(name).flat_map(|value| value.split(','))
    }

    /// Checks that all options in `names` were given. The error message names the first missing
    /// one.
    pub fn require(&self, names: &[&str]) -> Result<(), String> {
        match names.iter().find(|name| !self.has(name)) {
            Some(missing) => Err(format!("Missing required argument \"[{missing}]\"")),
            None => Ok(()),
        }
    }

    /// Checks that the option `used` was not given together with any of `others`. The error message
    /// names the first that conflicts.
    pub fn exclude(&self, used: &str, others: &[&str]) -> Result<(), String> {
        match others
            .iter()
            .find(|other| self.has(used) && self.has(other))
        {
            Some(other) => Err(format!(
                "Option \"[{used}]\" can't be used with option \"[{other}]\""
            )),
            None => Ok(()),
        }
    }

    /// Returns the option among `names` that was given, or `None` unless there is exactly one.
    pub fn only<'a>(&self, names: &[&'a str]) -> Option<&'a str> {
        let mut given = names.iter().filter(|name| self.has(name));
        let first = given.next()?;
        given.next().is_none().then_some(*first)
    }

    /// Parses an option's value as a number.
    pub fn number<N: std::str::FromStr>(&self, name: &str) -> Result<Option<N>, String> {
        let parse = |text: &str| {
            text.parse()
                .map_err(|_| format!("Cannot parse argument '{text}' of option {name}"))
        };
        self.value(name).map(parse).transpose()
    }

    /// Parses the `key=value` pairs of a repeated option. A later value of a key replaces an
    /// earlier one.
    pub fn pairs(&self, name: &str) -> Result<SmallMap<String, String>, String> {
        let pair = |text: &str| match text.split_once('=') {
            Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
            _ => Err(format!("Invalid command line properties: {text}")),
        };
        self.values(name).map(pair).collect()
    }
}

/// A tool's description and options, for parsing and for the help.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Manual {
    /// The tool's purpose, in the words that Kafka's tool prints before its help.
    pub about: &'static str,
    /// The tool's options, apart from the common ones.
    pub specs: &'static [OptionSpec],
}

impl Manual {
    /// Parses a tool's command line. Returns an `Exit`, with the text to print, for `--help`,
    /// `--version`, no arguments or invalid ones. For invalid arguments, the callback `unread`
    /// builds that `Exit` from the error message.
    pub(crate) fn read(
        &self,
        arguments: &[String],
        unread: impl Fn(String) -> Exit,
    ) -> Result<Options, Exit> {
        self.read_with(&[], arguments, unread)
    }

    /// Parses a tool's command-line arguments, accepting the extra option `--output json` together
    /// with `--list`.
    pub(crate) fn parse_with_output_option(&self, arguments: &[String]) -> Result<Options, Exit> {
        let options = self.read_with(&json_output::OUTPUT, arguments, |message| {
            self.usage(&message)
        })?;
        json_output::check(&options, options.has("list"))
            .map_err(|message| Exit::error(&message))?;
        Ok(options)
    }

    /// Parses a tool's command line, accepting the options in `more` besides the tool's own.
    /// Returns an `Exit` for `--help`, `--version` or no arguments. For a parse error, `unread`
    /// turns the message into the `Exit`.
    fn read_with(
        &self,
        more: &'static [OptionSpec],
        arguments: &[String],
        unread: impl Fn(String) -> Exit,
    ) -> Result<Options, Exit> {
        let specs = [self.specs, &COMMON, more];
        let mut options = Options::parse(&specs, arguments).map_err(unread)?;
        options.set_zookeeper(options.value(ZOOKEEPER.name).map(str::to_owned));
        if arguments.is_empty() || options.has("help") {
            return Err(Exit::usage(&specs, self.about));
        }
        if options.has("version") {
            return Err(Exit::version());
        }
        Ok(options)
    }

    /// Builds the exit for a usage error: the message, then the help.
    pub(crate) fn usage(&self, message: &str) -> Exit {
        Exit::usage(&[self.specs, &COMMON], message)
    }
}

/// Derives a `--bootstrap-server` list of `host:port` addresses from a `zookeeper.connect` string.
pub(crate) fn servers_behind(connect: &str) -> String {
    let (servers, fallback) = zookeeper_addresses(connect);
    let servers = servers.into_iter().chain(fallback);
    servers
        .map(|Target { host, port }| format!("{host}:{port}"))
        .collect::<Vec<_>>()
        .join(",")
}

/// The options that every tool has.
static COMMON: [OptionSpec; 3] = [
    value(
        "command-config",
        "file",
        "A properties file for the admin client.",
    ),
    flag("help", "Prints this."),
    flag("version", "Prints the version."),
];

/// The `--bootstrap-server` option.
pub const BOOTSTRAP: OptionSpec = value(
    "bootstrap-server",
    "host:port",
    "REQUIRED: a server of the cluster, or several, separated by commas.",
);

/// The `--zookeeper` option, which older command lines use in place of `--bootstrap-server`.
pub const ZOOKEEPER: OptionSpec = value(
    "zookeeper",
    "host:port",
    "In the place of --bootstrap-server.",
);

/// The `--broker-list` option, which some tools accept in place of `--bootstrap-server`.
pub(crate) const BROKER_LIST: OptionSpec = value(
    "broker-list",
    "host:port",
    "In the place of --bootstrap-server.",
);

/// Finds a command-line option by its name or an abbreviation. `lists` are tried in order, so that
/// newer options, in a later list, cannot make an existing abbreviation ambiguous.
fn find(lists: &[&'static [OptionSpec]], name: &str) -> Result<&'static OptionSpec, String> {
    if let Some(spec) = lists
        .iter()
        .copied()
        .flatten()
        .find(|spec| spec.name == name)
    {
        return Ok(spec);
    }

    for specs in lists {
        let mut matching = specs.iter().filter(|spec| spec.name.starts_with(name));
        match (matching.next(), matching.next()) {
            (Some(spec), None) => return Ok(spec),
            (Some(_), Some(_)) => {
                return Err(format!(
                    "{name} is ambiguous: it is short for more than one option"
                ));
            }
            (None, _) => {}
        }
    }

    let advice = if name == ZOOKEEPER.name {
        ": this tool asks the brokers, use --bootstrap-server"
    } else {
        ""
    };
    Err(format!("{name} is not a recognized option{advice}"))
}

/// Formats the table of a tool's options for its help.
pub fn help(specs: &[&[OptionSpec]]) -> String {
    let label = |spec: &OptionSpec| match spec.takes {
        Takes::Nothing => format!("--{}", spec.name),
        Takes::Value(what) | Takes::Several(what) => format!("--{} <{what}>", spec.name),
        Takes::MaybeValue(what) => format!("--{} [{what}]", spec.name),
    };
    let mut specs: Vec<&OptionSpec> = specs.iter().copied().flatten().collect();
    specs.sort_unstable_by_key(|spec| spec.name);

    let width = specs
        .iter()
        .map(|spec| label(spec).len())
        .max()
        .unwrap_or(0);
    let mut text = format!(
        "{:<width$}  Description\n{:<width$}  -----------\n",
        "Option", "------"
    );
    for spec in specs {
        text.push_str(&format!("{:<width$}  {}\n", label(spec), spec.help));
    }
    text
}

/// Parses a UUID in base 64. Errors have Java's wording.
pub(crate) fn parsed_id(text: &str) -> Result<Uuid, String> {
    text.parse().map_err(|_| invalid_uuid_message(text))
}

/// Returns Java's error message for an invalid UUID.
fn invalid_uuid_message(text: &str) -> String {
    const LETTERS_MAX: usize = 24;
    let is_known = |letter: &char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_');
    let letters = text.trim_end_matches('=');
    if text.len() == 1 {
        return "Input byte[] should at least have 2 bytes for base64 bytes".to_owned();
    }

    if text.chars().count() > LETTERS_MAX {
        let prefix: String = text.chars().take(LETTERS_MAX).collect();
        return format!(
            "Input string with prefix `{prefix}` is too long to be decoded as a base64 UUID"
        );
    }

    if let Some(letter) = letters.chars().find(|letter| !is_known(letter)) {
        return format!("Illegal base64 character {:x}", u32::from(letter));
    }
    if letters.len() % 4 == 1 {
        return "Last unit does not have enough valid bits".to_owned();
    }

    let bytes = letters.len() * 3 / 4;
    format!(
        "Input string `{text}` decoded as {bytes} bytes, which is not equal to the expected 16 bytes of a \
         base64-encoded UUID"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    static SPECS: [OptionSpec; 3] = [
        flag("create", "c"),
        value("partitions", "count", "p"),
        value("property", "k=v", "p"),
    ];

    fn parse(arguments: &[&str]) -> Result<Options, String> {
        Options::parse(
            &[&SPECS],
            &arguments
                .iter()
                .map(|argument| (*argument).to_owned())
                .collect::<Vec<_>>(),
        )
    }

    #[test]
    fn a_unique_prefix_stands_for_its_option() {
        let options = parse(&["--create", "--partition", "3"]).unwrap();
        assert_eq!(options.number::<i32>("partitions"), Ok(Some(3)));
        assert!(parse(&["--p", "3"]).unwrap_err().contains("ambiguous"));
        assert!(
            parse(&["--nothing"])
                .unwrap_err()
                .contains("not a recognized option")
        );
        assert!(
            parse(&["--partitions"])
                .unwrap_err()
                .contains("requires an argument")
        );
    }

    #[test]
    fn values_may_hold_equals_signs_and_repeat() {
        let options =
            parse(&["--property", "parse.key=true", "--property=key.separator=:"]).unwrap();
        let pairs = options.pairs("property").unwrap();
        assert_eq!(pairs.get("key.separator").map(String::as_str), Some(":"));
        assert_eq!(pairs.get("parse.key").map(String::as_str), Some("true"));
    }
}

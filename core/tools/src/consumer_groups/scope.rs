//! The command line of `kafka-consumer-groups`.

use ottla_base::ids::TopicPartition;
use ottla_base::tree::BTreeMap;
use ottla_pattern::Re2Pattern;
use ottla_protocol::Str;

use super::plan::{self, Offsets};
use super::time::{datetime, duration};
use crate::failure::Refusal;
use crate::options::{BOOTSTRAP, Manual, OptionSpec, Options, Takes, flag, value};
use crate::{Environment, Exit};

/// The action that the command line selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    List,
    Describe,
    Delete,
    ResetOffsets,
    DeleteOffsets,
}

/// The table that `kafka-consumer-groups --describe` prints: offsets, members or state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum View {
    Offsets,
    Members,
    State,
}

/// The topics and partitions to which `--reset-offsets` or `--delete-offsets` applies.
#[derive(Clone, Debug)]
pub(crate) enum Scope {
    None,
    /// All partitions for which the group has committed offsets.
    AllTopics,
    /// Whole topics, and single partitions.
    Topics {
        whole: Vec<Str>,
        parts: Vec<TopicPartition>,
    },
}

/// The rule by which `--reset-offsets` chooses the new offsets, such as `--to-earliest` or
/// `--shift-by`. A parse error in its time or duration is not reported until the rule is applied.
#[derive(Clone, Debug)]
pub(crate) enum Scenario {
    Offset(i64),
    Earliest,
    Latest,
    ShiftBy(i64),
    /// The time of `--to-datetime`, in ms since the Unix epoch.
    Datetime(Result<i64, Refusal>),
    /// The duration of `--by-duration`, in ms.
    Duration(Result<i64, Refusal>),
    Current,
    File(BTreeMap<Str, Offsets>),
}

/// The parsed command line of `kafka-consumer-groups`.
#[derive(Clone, Debug)]
pub(crate) struct Command {
    pub action: Action,
    pub groups: Vec<Str>,
    pub all_groups: bool,
    pub view: View,
    pub verbose: bool,
    /// The states of `--list --state`. An empty list means all states.
    pub states: Option<Vec<String>>,
    /// The types of `--list --type`. An empty list means all types.
    pub types: Option<Vec<String>>,
    pub scope: Scope,
    pub scenario: Option<Scenario>,
    /// `--execute`: the planned offsets are committed.
    pub execute: bool,
    /// `--export`: the planned offsets are printed as CSV.
    pub export: bool,
    /// A warning about the command line, printed first.
    pub warning: &'static str,
}

const MANUAL: Manual = Manual {
    about: "This tool helps to list, describe, delete and manage the offsets of consumer groups.",
    specs: &SPECS,
};

static SPECS: [OptionSpec; 28] = [
    flag("all-groups", "All consumer groups."),
    flag(
        "all-topics",
        "With --reset-offsets: all topics for which the group has committed.",
    ),
    BOOTSTRAP,
    value(
        "by-duration",
        "PnDTnHnMnS",
        "With --reset-offsets: to what was written so long ago.",
    ),
    flag("delete", "Deletes groups that have no members."),
    flag(
        "delete-offsets",
        "Deletes what a group has committed for topics.",
    ),
    flag(
        "describe",
        "Shows groups: their offsets and lag, or what --members or --state ask for.",
    ),
    flag(
        "dry-run",
        "With --reset-offsets: only shows what would be committed, which is the default.",
    ),
    flag("execute", "With --reset-offsets: commits."),
    flag(
        "export",
        "With --reset-offsets: shows it as CSV, as --from-file reads it.",
    ),
    value(
        "from-file",
        "file",
        "With --reset-offsets: to what a CSV file says.",
    ),
    value("group", "id", "The group; may be repeated."),
    flag("list", "Lists groups."),
    flag("members", "With --describe: the members."),
    flag(
        "offsets",
        "With --describe: offsets and lag, which is the default.",
    ),
    flag(
        "reset-offsets",
        "Commits other offsets for groups that have no members; see --to-earliest and its like.",
    ),
    value(
        "shift-by",
        "count",
        "With --reset-offsets: so many offsets on, or back.",
    ),
    OptionSpec {
        name: "state",
        takes: Takes::MaybeValue("states"),
        help: "With --describe: the group's state. With --list: each group's state, or groups in these states.",
    },
    value("timeout", "ms", "Taken, without effect."),
    flag("to-current", "With --reset-offsets: to what is committed."),
    value(
        "to-datetime",
        "YYYY-MM-DDTHH:mm:SS.sss",
        "With --reset-offsets: to what was written then.",
    ),
    flag("to-earliest", "With --reset-offsets: to the beginning."),
    flag("to-latest", "With --reset-offsets: to the end."),
    value(
        "to-offset",
        "offset",
        "With --reset-offsets: to this offset.",
    ),
    value(
        "topic",
        "t or t:0,1",
        "The topic, or some of its partitions; may be repeated.",
    ),
    OptionSpec {
        name: "type",
        takes: Takes::MaybeValue("types"),
        help: "With --list: each group's type, or groups of these types.",
    },
    value(
        "validate-regex",
        "regex",
        "Says whether a regular expression is one.",
    ),
    flag("verbose", "With --describe: more."),
];

/// An option of older releases, which is accepted and ignored.
const OLD_OPTION: &str = "--new-consumer";

pub(crate) const ACTIONS: [(&str, Action); 5] = [
    ("list", Action::List),
    ("describe", Action::Describe),
    ("delete", Action::Delete),
    ("reset-offsets", Action::ResetOffsets),
    ("delete-offsets", Action::DeleteOffsets),
];

/// The options that select the target of `--reset-offsets`.
pub(crate) const SCENARIOS: [&str; 8] = [
    "to-offset",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "to-current",
    "shift-by",
    "from-file",
];

/// The states of a consumer group, in either protocol.
const STATES: [&str; 7] = [
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Dead",
    "Empty",
    "Assigning",
    "Reconciling",
];
const TYPES: [&str; 2] = ["Classic", "Consumer"];

const WARNING: &str = "WARN: No action will be performed as the --execute option is missing. In version 5.0, this \
command will require either --dry-run or --execute to be specified. You should add the --dry-run option explicitly if \
you are scripting this command and want to keep the current default behavior without prompting.\n";

/// Builds the exit for a usage error.
pub(crate) fn usage(message: &str) -> Exit {
    MANUAL.usage(message)
}

impl Command {
    /// Parses and validates the command line of `kafka-consumer-groups`.
    pub(crate) fn parse(
        arguments: &[String],
        environment: &Environment,
    ) -> Result<(Self, Options), Exit> {
        let arguments: Vec<String> = arguments
            .iter()
            .filter(|argument| *argument != OLD_OPTION)
            .cloned()
            .collect();
        let options = MANUAL.parse_with_output_option(&arguments)?;
        let needed = if options.has("validate-regex") {
            &[][..]
        } else {
            &["bootstrap-server"]
        };
        options.require(needed).map_err(|message| usage(&message))?;

        let warning = check(&options)?;
        let names = ACTIONS.map(|(name, _)| name);
        let all = [&names[..], &["validate-regex"]].concat();
        let Some(name) = options.only(&all) else {
            let all: Vec<String> = all.iter().map(|name| format!("--{name}")).collect();
            let sentence = format!(
                "Command must include exactly one action: {}",
                all.join(", ")
            );
            return Err(Self::prepend_warning(warning, usage(&sentence)));
        };

        if let Some(regex) = options.value("validate-regex") {
            return Err(validate_regex(regex));
        }

        let action = ACTIONS
            .iter()
            .find(|(action, _)| *action == name)
            .map_or(Action::List, |(_, action)| *action);
        let (states, types) = parse_list_filters(action, &options)?;
        let plain = Self::plain(action, &options);
        let scenario = Scenario::of(&options, environment, &plain.groups)
            .map_err(|refusal| Self::prepend_warning(warning, failed(&refusal)))?;
        let scope = Scope::of(&options, "all-topics", "topic")
            .map_err(|sentence| Self::prepend_warning(warning, usage(&sentence)))?;
        Ok((
            Self {
                states,
                types,
                scope,
                scenario,
                warning,
                ..plain
            },
            options,
        ))
    }

    /// Starts building a `kafka-consumer-groups` command from the options that need no validation,
    /// such as `--group` and `--verbose`. The caller adds the remaining options.
    pub(crate) fn plain(action: Action, options: &Options) -> Self {
        let views = [("members", View::Members), ("state", View::State)];
        Self {
            action,
            groups: options.values("group").map(Str::from).collect(),
            all_groups: options.has("all-groups"),
            view: views
                .iter()
                .find(|(name, _)| options.has(name))
                .map_or(View::Offsets, |(_, view)| *view),
            verbose: options.has("verbose"),
            states: None,
            types: None,
            scope: Scope::None,
            scenario: None,
            execute: options.has("execute"),
            export: options.has("export"),
            warning: "",
        }
    }

    /// Puts a warning in front of the exit's standard error text.
    fn prepend_warning(warning: &str, exit: Exit) -> Exit {
        Exit {
            stderr: format!("{warning}{}", exit.stderr),
            ..exit
        }
    }
}

/// Builds the output for a failed consumer group command. The exit code is 0 despite the failure,
/// as in Kafka's tool.
pub(crate) fn failed(refusal: &Refusal) -> Exit {
    let stdout = format!(
        "\nError: Executing consumer group command failed due to {}\n",
        refusal.message
    );
    Exit {
        stdout,
        stderr: format!("{refusal}\n"),
        code: 0,
    }
}

/// Checks that the combination of options is valid. Returns a warning, which may be empty.
fn check(options: &Options) -> Result<&'static str, Exit> {
    let has = |name: &str| options.has(name);
    let unavailable = |name: &str| {
        usage(&format!(
            "Option(s) [{name}] are unavailable given other options on the command line"
        ))
    };
    let only_with: [(&str, &[&str]); 5] = [
        ("members", &["describe"]),
        ("offsets", &["describe"]),
        ("state", &["describe", "list"]),
        ("type", &["list"]),
        ("verbose", &["describe"]),
    ];
    for (name, others) in only_with {
        if has(name) && !others.iter().any(|other| has(other)) {
            return Err(unavailable(name));
        }
    }

    let needs_group = |name: &str| {
        if has(name) && !has("group") && !has("all-groups") {
            Err(usage(&format!(
                "Option [{name}] takes one of these options: [group], [all-groups]"
            )))
        } else {
            Ok(())
        }
    };

    if has("describe") {
        needs_group("describe")?;
        if ["members", "offsets", "state"]
            .iter()
            .filter(|name| has(name))
            .count()
            > 1
        {
            let sentence = "Option [describe] takes at most one of these options: [members], [offsets], [state]";
            return Err(usage(sentence));
        }

        if options
            .value("state")
            .is_some_and(|value| !value.is_empty())
        {
            return Err(usage("Option [describe] does not take a value for [state]"));
        }
    }

    needs_group("delete")?;
    if has("delete") && has("topic") {
        return Err(usage(
            "The consumer does not support topic-specific offset deletion from a consumer group.",
        ));
    }

    if has("delete-offsets") && !(has("group") && has("topic")) {
        return Err(usage(
            "Option [delete-offsets] takes the following options: [group], [topic]",
        ));
    }

    let mut warning = "";
    if has("reset-offsets") {
        if has("dry-run") && has("execute") {
            return Err(usage(
                "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
            ));
        }

        if !has("dry-run") && !has("execute") {
            warning = WARNING;
        }

        let warned = |exit: Exit| Command::prepend_warning(warning, exit);
        needs_group("reset-offsets").map_err(warned)?;
        for name in SCENARIOS {
            let others: Vec<&str> = SCENARIOS
                .iter()
                .copied()
                .filter(|other| *other != name)
                .collect();
            options
                .exclude(name, &others)
                .map_err(|message| warned(usage(&message)))?;
        }
    }

    let clash = options
        .exclude("group", &["all-groups", "list"])
        .and_then(|()| options.exclude("topic", &["list", "describe"]));
    clash.map_err(|message| Command::prepend_warning(warning, usage(&message)))?;
    Ok(warning)
}

/// The states and the types to list. An absent or empty list means all.
type ListFilters = (Option<Vec<String>>, Option<Vec<String>>);

/// Parses the `--state` and `--type` filters, and for `--list` rejects unknown values.
fn parse_list_filters(action: Action, options: &Options) -> Result<ListFilters, Exit> {
    let words = |name: &str| -> Option<Vec<String>> {
        let word = |word: &str| {
            word.trim()
                .replace("PREPARING_REBALANCE", "PreparingRebalance")
        };
        options.value(name).map(|list| {
            list.split(',')
                .map(word)
                .filter(|word| !word.is_empty())
                .collect()
        })
    };
    let known = |name: &str, words: &Option<Vec<String>>, known: &[&str]| {
        let is_known = |word: &String| known.iter().any(|known| known.eq_ignore_ascii_case(word));
        match words {
            Some(words) if action == Action::List && !words.iter().all(is_known) => {
                let given = options.value(name).unwrap_or_default();
                Err(format!(
                    "'{given}'. Valid {name}s are: {}",
                    known.join(", ")
                ))
            }
            _ => Ok(()),
        }
    };

    let states = words("state");
    let types = words("type");
    known("state", &states, &STATES)
        .map_err(|rest| usage(&format!("Invalid state list {rest}")))?;
    known("type", &types, &TYPES).map_err(|rest| usage(&format!("Invalid types list {rest}")))?;
    Ok((states, types))
}

/// Reports whether `regex` is a valid topic subscription pattern, for `kafka-consumer-groups
/// --validate-regex`.
fn validate_regex(regex: &str) -> Exit {
    let stdout = match Re2Pattern::new(regex) {
        Ok(_) => format!("The regular expression `{regex}` is valid.\n"),
        Err(reason) => {
            format!("The regular expression `{regex}` is invalid: {reason}.\n")
        }
    };
    Exit {
        stdout,
        stderr: String::new(),
        code: 0,
    }
}

impl Scope {
    /// Parses which topics and partitions the command applies to. `all_topics` is the name of the
    /// flag that selects every topic. `topic` is the name of the option that takes `TOPIC` or
    /// `TOPIC:0,1`.
    pub(crate) fn of(options: &Options, all_topics: &str, topic: &str) -> Result<Self, String> {
        if options.has(all_topics) {
            return Ok(Self::AllTopics);
        }
        if !options.has(topic) {
            return Ok(Self::None);
        }

        let mut whole = Vec::new();
        let mut parts = Vec::new();
        for word in options.values(topic) {
            let Some((topic, partitions)) = word.split_once(':') else {
                whole.push(Str::from(word));
                continue;
            };
            if partitions.is_empty() || partitions.contains(':') {
                return Err(format!(
                    "Invalid topic arg '{word}', expected topic name and partitions"
                ));
            }

            for partition in partitions.split(',') {
                let number = partition.parse().map_err(|_| {
                    format!("Invalid partition '{partition}' specified in topic arg '{word}''")
                })?;
                parts.push(TopicPartition::new(topic, number));
            }
        }
        Ok(Self::Topics { whole, parts })
    }
}

impl Scenario {
    /// Parses the option that says where to reset offsets to, such as `--to-earliest` or
    /// `--shift-by`. Returns `None` unless exactly one such option is given.
    pub(crate) fn of(
        options: &Options,
        environment: &Environment,
        groups: &[Str],
    ) -> Result<Option<Self>, Refusal> {
        let number = |name: &str| {
            let read = options.number::<i64>(name);
            read.map_err(|message| Refusal::new("OptionArgumentConversionException", message))
        };
        let offset = number("to-offset")?;
        let by = number("shift-by")?;
        Ok(Some(match options.only(&SCENARIOS) {
            Some("to-offset") => Self::Offset(offset.unwrap_or_default()),
            Some("to-earliest") => Self::Earliest,
            Some("to-latest") => Self::Latest,
            Some("shift-by") => Self::ShiftBy(by.unwrap_or_default()),
            Some("to-datetime") => {
                Self::Datetime(datetime(options.value("to-datetime").unwrap_or_default()))
            }
            Some("by-duration") => {
                Self::Duration(duration(options.value("by-duration").unwrap_or_default()))
            }
            Some("to-current") => Self::Current,
            Some(_) => {
                let path = options.value("from-file").unwrap_or_default();
                let text = environment.files.get(path).ok_or_else(|| {
                    let cause = format!("java.io.IOException: Unable to read file {path}");
                    Refusal::new("RuntimeException", cause)
                })?;
                let only_group = match groups {
                    [group] => Some(group),
                    _ => None,
                };
                Self::File(plan::read(text, only_group)?)
            }
            None => return Ok(None),
        }))
    }
}

//! The command line of `kafka-streams-groups`.

use crate::consumer_groups::rules;
use crate::consumer_groups::scope::{Command, Scenario, Scope};
use crate::failure::Refusal;
use crate::options::{BOOTSTRAP, Manual, OptionSpec, Options, Takes, flag, value};
use crate::{Environment, Exit};

pub(crate) const MANUAL: Manual = Manual {
    about: "This tool helps to list, or describe streams groups.",
    specs: &SPECS,
};

static SPECS: [OptionSpec; 28] = [
    flag("all-groups", "All streams groups."),
    flag(
        "all-input-topics",
        "All source topics for which the group has committed.",
    ),
    BOOTSTRAP,
    value(
        "by-duration",
        "PnDTnHnMnS",
        "With --reset-offsets: to the records written so long ago.",
    ),
    flag("delete", "Deletes groups that have no members."),
    flag(
        "delete-all-internal-topics",
        "With --delete or --reset-offsets: repartition and changelog topics too.",
    ),
    value(
        "delete-internal-topic",
        "topic",
        "With --reset-offsets: deletes this topic; may be repeated.",
    ),
    flag(
        "delete-offsets",
        "Deletes a group's offsets of input topics.",
    ),
    flag("describe", "Shows groups: their lag, --members or --state."),
    flag(
        "dry-run",
        "With --reset-offsets: only shows the new offsets.",
    ),
    flag("execute", "With --reset-offsets: commits them."),
    flag(
        "export",
        "With --reset-offsets: shows them as CSV, as --from-file reads it.",
    ),
    value(
        "from-file",
        "file",
        "With --reset-offsets: to the offsets in a CSV file.",
    ),
    value(
        "group",
        "id",
        "The group, which is the application.id; may be repeated.",
    ),
    value(
        "input-topic",
        "t or t:0,1",
        "The topic, or some of its partitions; may be repeated.",
    ),
    flag("list", "Lists streams groups."),
    flag("members", "With --describe: the members and their tasks."),
    flag("offsets", "With --describe: the lag, which is the default."),
    flag(
        "reset-offsets",
        "Commits other offsets for groups that have no members.",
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
    flag(
        "to-current",
        "With --reset-offsets: to the committed offsets.",
    ),
    value(
        "to-datetime",
        "YYYY-MM-DDTHH:mm:SS.sss",
        "With --reset-offsets: to the records written then.",
    ),
    flag("to-earliest", "With --reset-offsets: to the beginning."),
    flag("to-latest", "With --reset-offsets: to the end."),
    value(
        "to-offset",
        "offset",
        "With --reset-offsets: to this offset.",
    ),
    flag(
        "verbose",
        "With --describe: epochs, targets and offsets too.",
    ),
];

const STATES: [&str; 6] = [
    "Stable",
    "Dead",
    "Empty",
    "Assigning",
    "Reconciling",
    "NotReady",
];

/// Parses and validates the arguments of `kafka-streams-groups`. Returns the command, and the
/// options that it was built from.
pub(crate) fn parse(
    arguments: &[String],
    environment: &Environment,
) -> Result<(Command, Options), Exit> {
    let usage = |sentence: String| MANUAL.usage(&sentence);
    let options = MANUAL.read(arguments, usage)?;
    check(&options).map_err(usage)?;
    let Some(action) = rules::action(&options) else {
        let actions = "--list, --describe, --delete, --reset-offsets, or --delete-offsets";
        return Err(usage(format!(
            "Command must include exactly one action: {actions}."
        )));
    };

    let mut command = Command::plain(action, &options);
    command.states = rules::states(&options, &STATES).map_err(usage)?;
    command.scope = Scope::of(&options, "all-input-topics", "input-topic").map_err(usage)?;
    command.scenario =
        Scenario::of(&options, environment, &command.groups).map_err(|error| failed(&error))?;
    Ok((command, options))
}

/// Builds the output and exit code of a failed command. An invalid argument gives the usage text.
pub(crate) fn failed(refusal: &Refusal) -> Exit {
    if refusal.class.ends_with(".IllegalArgumentException")
        || refusal.class.starts_with("joptsimple")
    {
        return MANUAL.usage(&refusal.message);
    }

    let stdout = format!(
        "\nError: Executing streams group command failed due to {}\n",
        refusal.message
    );
    Exit {
        stdout,
        stderr: format!("{refusal}\n"),
        code: 1,
    }
}

/// Checks that the combination of options is valid.
fn check(options: &Options) -> Result<(), String> {
    let has = |name: &str| options.has(name);
    let refuse = |name: &str, is_wrong, rest: &str| rules::refuse(options, name, is_wrong, rest);
    rules::check(options)?;
    let resets = has("reset-offsets");
    let executes = has("execute");
    for name in ["delete", "reset-offsets"] {
        refuse(
            name,
            !has("group") && !has("all-groups"),
            rules::NEEDS_GROUP,
        )?;
    }

    let has_topics = has("input-topic") || has("all-input-topics");
    if has("delete") && has_topics {
        return Err(
            "Kafka Streams does not support topic-specific offset deletion from a streams group."
                .into(),
        );
    }

    let groups: Vec<&str> = options.values("group").collect();
    let needs = "takes the [group] and one of these options: [all-input-topics], [input-topic]";
    refuse("delete-offsets", !has_topics || groups.is_empty(), needs)?;
    let found = format!(
        "supports only one [group] at a time, but found: [{}]",
        groups.join(", ")
    );
    refuse("delete-offsets", groups.len() > 1, &found)?;

    let all = "delete-all-internal-topics";
    refuse(
        all,
        !resets && !has("delete"),
        "takes one of these options: [delete], [reset-offsets]",
    )?;
    refuse(
        all,
        resets && !executes,
        "takes [execute] when [reset-offsets] is used.",
    )?;
    refuse(
        "delete-internal-topic",
        !(resets && executes),
        "takes [reset-offsets] when [execute] is used.",
    )?;

    if (executes || has("dry-run")) && !resets {
        return Err("Only Option [reset-offsets] accepts [execute] or [dry-run]".into());
    }
    options.exclude("group", &["all-groups", "list"])?;
    options.exclude("input-topic", &["list", "describe"])
}

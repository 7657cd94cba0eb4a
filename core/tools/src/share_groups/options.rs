//! The command line of `kafka-share-groups`.

use crate::consumer_groups::rules;
use crate::consumer_groups::scope::{Command, SCENARIOS, Scenario, Scope};
use crate::options::{BOOTSTRAP, Manual, OptionSpec, Options, Takes, flag, value};
use crate::{Environment, Exit};

const MANUAL: Manual = Manual {
    about: "This tool helps to list, describe, reset and delete share groups.",
    specs: &SPECS,
};

static SPECS: [OptionSpec; 20] = [
    flag("all-groups", "All share groups."),
    flag(
        "all-topics",
        "With --reset-offsets: all topics that the group has read.",
    ),
    BOOTSTRAP,
    flag("delete", "Deletes groups that have no members."),
    flag("delete-offsets", "Deletes a group's state in topics."),
    flag(
        "describe",
        "Shows groups: their start offsets and lag, --members or --state.",
    ),
    flag(
        "dry-run",
        "With --reset-offsets: only shows the new offsets.",
    ),
    flag("execute", "With --reset-offsets: sets them."),
    value(
        "group",
        "id",
        "The group; --describe and --delete take several.",
    ),
    flag("list", "Lists share groups."),
    flag(
        "members",
        "With --describe: the members and their partitions.",
    ),
    flag(
        "offsets",
        "With --describe: start offsets and lag, which is the default.",
    ),
    flag(
        "reset-offsets",
        "Sets other start offsets for a group that has no members.",
    ),
    OptionSpec {
        name: "state",
        takes: Takes::MaybeValue("states"),
        help: "With --describe: the group's state. With --list: each group's state, or groups in these states.",
    },
    value("timeout", "ms", "Taken, without effect."),
    value(
        "to-datetime",
        "YYYY-MM-DDTHH:mm:SS.sss",
        "With --reset-offsets: to the records written then.",
    ),
    flag("to-earliest", "With --reset-offsets: to the beginning."),
    flag("to-latest", "With --reset-offsets: to the end."),
    value(
        "topic",
        "t or t:0,1",
        "The topic, or with --reset-offsets some of its partitions; may be repeated.",
    ),
    flag("verbose", "With --describe: epochs too."),
];

/// Parses and validates the arguments of `kafka-share-groups`. Returns the command, and the options
/// that it was built from.
pub(crate) fn parse(
    arguments: &[String],
    environment: &Environment,
) -> Result<(Command, Options), Exit> {
    let usage = |sentence: String| MANUAL.usage(&sentence);
    let options = MANUAL.read(arguments, usage)?;
    check(&options).map_err(usage)?;
    let Some(action) = rules::action(&options) else {
        let actions = "--list, --describe, --delete, --reset-offsets, --delete-offsets";
        return Err(usage(format!(
            "Command must include exactly one action: {actions}."
        )));
    };

    let mut command = Command::plain(action, &options);
    command.states = rules::states(&options, &["Stable", "Dead", "Empty"]).map_err(usage)?;
    command.scope = Scope::of(&options, "all-topics", "topic").map_err(usage)?;
    command.scenario = Scenario::of(&options, environment, &command.groups)
        .map_err(|error| usage(error.message))?;
    Ok((command, options))
}

/// Checks that the combination of options is valid.
fn check(options: &Options) -> Result<(), String> {
    let has = |name: &str| options.has(name);
    let refuse = |name, is_wrong, rest| rules::refuse(options, name, is_wrong, rest);
    rules::check(options)?;
    refuse(
        "delete",
        !has("group") && !has("all-groups"),
        "takes the options [group] or [all-groups]",
    )?;
    refuse(
        "delete",
        has("group") && has("all-groups"),
        "takes either [group] or [all-groups], not both.",
    )?;

    refuse("delete", has("topic"), "does not take the option: [topic]")?;
    refuse(
        "delete-offsets",
        !has("group") || !has("topic"),
        "takes the following options: [group], [topic]",
    )?;
    refuse("reset-offsets", !has("group"), "takes the option: [group]")?;

    let topics = "takes one of these options: [all-topics], [topic]";
    refuse("reset-offsets", !has("topic") && !has("all-topics"), topics)?;
    let scenarios = "takes one of these options: [to-datetime], [to-earliest], [to-latest]";
    refuse("reset-offsets", !SCENARIOS.into_iter().any(has), scenarios)?;
    for name in ["reset-offsets", "delete-offsets"] {
        refuse(
            name,
            options.values("group").count() > 1,
            "takes one [group] at a time",
        )?;
    }
    options.exclude("group", &["all-groups", "list"])?;
    options.exclude("topic", &["list", "describe", "all-topics"])
}

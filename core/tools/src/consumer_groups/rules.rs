//! Rules that the command lines of `kafka-share-groups` and `kafka-streams-groups` have in common.

use super::scope::{ACTIONS, Action, SCENARIOS};
use crate::options::Options;

pub(crate) const NEEDS_GROUP: &str = "takes one of these options: [all-groups], [group]";

/// Fails if the option `name` was given although `is_wrong` says that it is not allowed here.
/// `rest` completes the error message, which begins `Option [name]`.
pub(crate) fn refuse(
    options: &Options,
    name: &str,
    is_wrong: bool,
    rest: &str,
) -> Result<(), String> {
    if options.has(name) && is_wrong {
        Err(format!("Option [{name}] {rest}"))
    } else {
        Ok(())
    }
}

/// Rejects missing or conflicting options of `kafka-consumer-groups`, chiefly for `--describe` and
/// `--reset-offsets`.
pub(crate) fn check(options: &Options) -> Result<(), String> {
    let has = |name: &str| options.has(name);
    let refuse = |name, is_wrong, rest| refuse(options, name, is_wrong, rest);
    let is_available = |name| has("describe") || name == "state" && has("list");
    if let Some(name) = ["state", "members", "offsets", "verbose"]
        .into_iter()
        .find(|option| has(option) && !is_available(*option))
    {
        return Err(format!(
            "Option(s) [{name}] are unavailable given other options on the command line"
        ));
    }

    options.require(&["bootstrap-server"])?;
    let executes = has("execute");
    let is_dry = has("dry-run");
    refuse(
        "reset-offsets",
        executes && is_dry,
        "only accepts one of [execute] and [dry-run]",
    )?;
    refuse(
        "reset-offsets",
        !executes && !is_dry,
        "takes the option: [execute] or [dry-run]",
    )?;

    refuse("describe", !has("group") && !has("all-groups"), NEEDS_GROUP)?;
    let views = ["members", "offsets", "state"]
        .into_iter()
        .filter(|name| has(name))
        .count();
    refuse(
        "describe",
        views > 1,
        "takes at most one of these options: [members], [offsets], [state]",
    )?;

    let names_states = options.values("state").any(|state| !state.is_empty());
    refuse(
        "describe",
        names_states,
        "does not take a value for [state]",
    )?;
    SCENARIOS
        .iter()
        .enumerate()
        .try_for_each(|(at, name)| options.exclude(name, &SCENARIOS[at + 1..]))
}

/// Returns the `kafka-consumer-groups` action that the options select, such as `--list` or
/// `--describe`. Returns `None` unless exactly one is given.
pub(crate) fn action(options: &Options) -> Option<Action> {
    let name = options.only(&ACTIONS.map(|(name, _)| name))?;
    ACTIONS
        .into_iter()
        .find_map(|(option, action)| (option == name).then_some(action))
}

/// Parses the comma-separated group states of `--state`, ignoring case, and returns them as spelled
/// in `valid`. Returns `None` if the option is absent.
pub(crate) fn states(options: &Options, valid: &[&str]) -> Result<Option<Vec<String>>, String> {
    let Some(list) = options.value("state") else {
        return Ok(None);
    };
    let known = |word: &str| {
        valid
            .iter()
            .find(|state| state.eq_ignore_ascii_case(word.trim()))
    };
    let states: Option<_> = list
        .split_terminator(',')
        .map(|word| known(word).map(ToString::to_string))
        .collect();
    states.map(Some).ok_or_else(|| {
        format!(
            "Invalid state list '{list}'. Valid states are: {}",
            valid.join(", ")
        )
    })
}

//! Lines that the tools of consumer, share and streams groups print alike.

use ottla_base::tree::BTreeMap;
use ottla_protocol::Str;

use super::plan::{self, Offsets};
use crate::failure::Refusal;
use crate::table::{Column, columns};

/// Formats the outcome of `--delete`: the groups that were deleted, and the error for each that was
/// not. `kind` is the type of group, such as `consumer`.
pub(crate) fn deleted(kind: &str, deleted: &[Str], refused: &[(Str, Refusal)]) -> String {
    let names = deleted
        .iter()
        .map(|group| format!("'{}'", crate::table::name(group)))
        .collect::<Vec<_>>()
        .join(", ");
    if refused.is_empty() {
        return format!("Deletion of requested {kind} groups ({names}) was successful.\n");
    }

    let mut text = format!("\nError: Deletion of some {kind} groups failed:\n");
    for (group, refusal) in refused {
        let group = crate::table::name(group);
        text.push_str(&format!(
            "* Group '{group}' could not be deleted due to: {refusal}\n"
        ));
    }

    if !deleted.is_empty() {
        text.push_str(&format!(
            "\nThese {kind} groups were deleted successfully: {names}\n"
        ));
    }
    text
}

/// Formats the new offsets that `--reset-offsets` has planned for each group.
pub(crate) fn reset(planned: &BTreeMap<Str, Offsets>) -> String {
    if planned.is_empty() {
        return "\n".to_owned();
    }
    let layout = [
        Column::AtLeast(15),
        Column::AtLeast(15),
        Column::Fixed(10),
        Column::Last,
    ];
    format!("\n{}", columns(&layout, &plan::rows(planned)))
}

/// Formats the output of `kafka-consumer-groups --list`. Each group is given as its id, type,
/// protocol and state. Without `states`, only ids are printed. With `states`, a state column is
/// added, and a non-empty list also filters the groups.
pub(crate) fn listing(mut groups: Vec<[Str; 4]>, states: Option<&[String]>) -> String {
    let Some(states) = states else {
        return groups
            .iter()
            .map(|[id, ..]| crate::table::name(id) + "\n")
            .collect();
    };
    groups.retain(|[.., state]| states.is_empty() || states.iter().any(|wanted| state == wanted));
    let mut rows = vec![vec!["GROUP".to_owned(), "STATE".to_owned()]];
    rows.extend(
        groups
            .into_iter()
            .map(|[id, .., state]| vec![id.into(), state.into()]),
    );
    columns(&[Column::AtLeast(15), Column::Last], &rows)
}

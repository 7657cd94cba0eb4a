//! The lines that `kafka-streams-groups` prints after all groups have been handled.

use ottla_base::tree::BTreeMap;
use ottla_protocol::Str;

use crate::consumer_groups::plan::{self, Offsets};
use crate::consumer_groups::scope::{Action, Command};
use crate::failure::Refusal;
use crate::table::{Column, columns};

/// By group: the reason why a deletion failed, or `None` if it succeeded.
type Deletions = BTreeMap<Str, Option<Refusal>>;

/// The new offsets and deletion outcomes of all groups, for printing at the end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Summary {
    pub planned: BTreeMap<Str, Offsets>,
    pub groups: Deletions,
    pub internal_topics: Deletions,
}

impl Summary {
    /// Formats the final output of `--reset-offsets` or `--delete`. Other actions give an empty
    /// string.
    pub(crate) fn text(&self, command: &Command) -> String {
        match command.action {
            Action::ResetOffsets => self.format_reset(command),
            Action::Delete => self.format_deletions(),
            Action::List | Action::Describe | Action::DeleteOffsets => String::new(),
        }
    }

    /// Formats the result of `--reset-offsets`: any failures to delete internal topics, then the
    /// new offsets.
    fn format_reset(&self, command: &Command) -> String {
        let mut text = String::new();
        for (group, refusal) in failed(&self.internal_topics) {
            let why = if refusal.class.ends_with(".UnknownTopicOrPartitionException") {
                "because the topics do not exist.".to_owned()
            } else {
                format!("due to {refusal}")
            };
            text.push_str(&format!(
                "\nError: Deleting internal topics for group '{group}' failed {why}\n"
            ));
        }

        if command.export || self.planned.is_empty() {
            return format!(
                "{text}{}\n",
                plan::written(&self.planned, command.groups.len() != 1)
            );
        }

        format!(
            "{text}\n{}",
            columns(
                &[30, 30, 10, 15].map(Column::Fixed),
                &plan::rows(&self.planned)
            )
        )
    }

    /// Formats the result of `--delete`, for the groups and their internal topics.
    fn format_deletions(&self) -> String {
        let reasons = |subject: &str, deletions| -> String {
            failed(deletions)
                .map(|(group, why)| {
                    format!("* {subject} '{group}' could not be deleted due to: {why}\n")
                })
                .collect()
        };
        let groups = match (
            &*reasons("Group", &self.groups),
            &*deleted_group_list(&self.groups),
        ) {
            ("", names) => {
                format!("Deletion of requested streams groups ('{names}') was successful.\n")
            }
            (reasons, "") => format!("\nError: Deletion of some streams groups failed:\n{reasons}"),
            (reasons, names) => format!(
                "\nError: Deletion of some streams groups failed:\n{reasons}\n\
                 These streams groups were deleted successfully: '{names}'.\n"
            ),
        };

        match (
            &*reasons(
                "Internal topics of the streams group",
                &self.internal_topics,
            ),
            &*deleted_group_list(&self.internal_topics),
        ) {
            ("", "") => groups,
            ("", names) => format!(
                "{groups}Deletion of associated internal topics of the streams groups ('{names}') was \
                 successful.\n"
            ),
            (reasons, _) => {
                format!("{groups}Deletion of some associated internal topics failed:\n{reasons}")
            }
        }
    }
}

/// Returns the groups whose deletion failed, each with its error.
fn failed(deletions: &Deletions) -> impl Iterator<Item = (&Str, &Refusal)> {
    deletions
        .iter()
        .filter_map(|(group, refusal)| Some((group, refusal.as_ref()?)))
}

/// Lists the successfully deleted groups for a message, as in `a', 'b`. The message supplies the
/// outer quotes.
fn deleted_group_list(deletions: &Deletions) -> String {
    let groups = deletions.iter().filter(|(_, refusal)| refusal.is_none());
    groups
        .map(|(group, _)| group.as_str())
        .collect::<Vec<_>>()
        .join("', '")
}

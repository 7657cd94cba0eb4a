//! The registry's subjects: the difference of two schemas, and the reasons of a refusal.

use ottla_formats::json::Json;
use similar::DiffOp;
use similar::algorithms::{Capture, myers};

use super::member::{display_text, items};

pub(crate) const LEVELS: [&str; 7] = [
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
    "NONE",
];
/// The most lines of both schemas together. A comparison takes quadratic time.
const COMPARED_LINES_MAX: usize = 20_000;
/// Unchanged lines on each side of a change.
const CONTEXT_LINES: usize = 4;

/// A line in the diff of two schema versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Line<'a> {
    Same(&'a str),
    Removed(&'a str),
    Added(&'a str),
    /// The number of unchanged lines that are left out.
    Skipped(usize),
}

/// Computes a line diff of two texts, with some unchanged lines around each change. Returns `None`
/// if the texts are too long.
pub(crate) fn line_diff<'a>(old: &'a str, new: &'a str) -> Option<Vec<Line<'a>>> {
    let old: Vec<_> = old.lines().collect();
    let new: Vec<_> = new.lines().collect();
    if old.len() + new.len() > COMPARED_LINES_MAX {
        return None;
    }

    // A field that is added at the end of a JSON list gives the line before it a comma.
    let bare = |lines: &[&'a str]| {
        lines
            .iter()
            .map(|line| line.trim_end_matches(','))
            .collect::<Vec<_>>()
    };
    let mut capture = similar::algorithms::Replace::new(Capture::new());
    let Ok(()) = myers::diff(
        &mut capture,
        &bare(&old),
        0..old.len(),
        &bare(&new),
        0..new.len(),
    );

    let mut lines = Vec::new();
    for step in capture.into_inner().into_ops() {
        let of_new = &new[step.new_range()];
        if !matches!(step, DiffOp::Equal { .. }) {
            lines.extend(old[step.old_range()].iter().map(|line| Line::Removed(line)));
            lines.extend(of_new.iter().map(|line| Line::Added(line)));
            continue;
        }

        let skipped = of_new.len().saturating_sub(2 * CONTEXT_LINES);
        for (at, line) in of_new.iter().enumerate() {
            match at
                .checked_sub(CONTEXT_LINES)
                .filter(|at| *at < skipped && skipped > 1)
            {
                None => lines.push(Line::Same(line)),
                Some(0) => lines.push(Line::Skipped(skipped)),
                Some(_) => {}
            }
        }
    }
    Some(lines)
}

/// Extracts the reasons for an incompatibility from the registry's response to a compatibility
/// check. Leaves out the old schema, which the response also quotes.
pub(crate) fn incompatibility_reasons(verdict: &Json) -> Vec<String> {
    let messages: Vec<_> = items(&verdict["messages"])
        .iter()
        .map(display_text)
        .collect();
    let description = |message: &String| {
        let (_, rest) = message.split_once("description:")?;
        let rest = rest
            .rsplit_once(", additionalInfo:")
            .map_or(rest, |(description, _)| description);
        let rest = rest.trim_end_matches('}').strip_prefix(['\'', '"'])?;
        Some(rest.strip_suffix(['\'', '"']).unwrap_or(rest).to_owned())
    };
    let found: Vec<_> = messages
        .iter()
        .filter(|message| message.starts_with("{errorType:"))
        .filter_map(description)
        .collect();
    if found.is_empty() { messages } else { found }
}

/// Returns the topic of a schema subject named `TOPIC-key` or `TOPIC-value`, as in the default
/// naming strategy. Returns `None` for other names, and for a subject with a context prefix.
pub(crate) fn topic_of(subject: &str) -> Option<&str> {
    subject
        .strip_suffix("-value")
        .or(subject.strip_suffix("-key"))
        .filter(|topic| !topic.starts_with(':'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comma_alone_is_no_difference() {
        let lines = line_diff("[\na\nb\n]", "[\nc\nb,\nd\n]").unwrap();
        use Line::*;
        assert_eq!(
            lines,
            [
                Same("["),
                Removed("a"),
                Added("c"),
                Same("b,"),
                Added("d"),
                Same("]")
            ]
        );
    }

    #[test]
    fn long_runs_are_folded_and_huge_texts_are_not_compared() {
        let old = "x\n".repeat(30);
        let new = format!("{old}y");
        let lines = line_diff(&old, &new).unwrap();
        assert_eq!(
            (lines.len(), lines[4], lines[9]),
            (10, Line::Skipped(22), Line::Added("y"))
        );
        assert_eq!(line_diff(&"x\n".repeat(COMPARED_LINES_MAX), "y"), None);
    }

    #[test]
    fn a_reason_is_the_description_of_a_finding() {
        let messages = [
            r#"{errorType:'MISSING', description:'Give 'b' a default, such as "default": ""', additionalInfo:'b'}"#,
            r#"{errorType:"PROPERTY_ADDED", description:"The model is open'}"#,
            "{oldSchema: 'description:'}",
        ];
        let reasons = incompatibility_reasons(&Json::object([("messages", Json::array(messages))]));
        assert_eq!(
            reasons,
            [
                r#"Give 'b' a default, such as "default": """#,
                "The model is open"
            ]
        );
    }
}

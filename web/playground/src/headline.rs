//! [`Headline`]: an event that the engine puts into words itself, so that the page stays small.

use serde::{Deserialize, Serialize};

/// Letters of a name or a value in a sentence.
const NAME_MAX: usize = 24;

/// A short announcement of an event, in Korean and English, with the records to highlight for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Headline {
    pub ko: Wording,
    pub en: Wording,
    /// Topic, partition and offset.
    pub records: Vec<(String, i32, i64)>,
    /// The replica in which they are marked, if not the leader's.
    pub broker: Option<i32>,
}

/// The text of a playground [`Headline`] in one language: a short label for the timeline, a
/// sentence and further detail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wording {
    /// A word or two, for the timeline and under the records.
    pub mark: String,
    pub sentence: String,
    /// Text shown after the sentence, in smaller type.
    pub detail: String,
}

impl Headline {
    /// Creates a headline from its Korean and English texts, each given as a short timeline label,
    /// a sentence and a detail.
    pub(crate) fn new(ko: [&str; 3], en: [&str; 3]) -> Self {
        let wording = |words: [&str; 3]| {
            let [mark, sentence, detail] = words.map(str::to_owned);
            Wording {
                mark,
                sentence,
                detail,
            }
        };
        Self {
            ko: wording(ko),
            en: wording(en),
            ..Self::default()
        }
    }

    /// Sets the records of `topic` that the headline highlights, by partition and offset.
    pub(crate) fn with_records(
        self,
        topic: &str,
        records: impl IntoIterator<Item = (i32, i64)>,
    ) -> Self {
        let records = records
            .into_iter()
            .map(|(partition, offset)| (topic.to_owned(), partition, offset));
        Self {
            records: records.collect(),
            ..self
        }
    }
}

/// Truncates a user's text to `NAME_MAX` characters, ending in `…` if it was cut.
pub(crate) fn truncate_text(text: &str) -> String {
    match text.chars().nth(NAME_MAX) {
        Some(_) => text.chars().take(NAME_MAX - 1).chain(['…']).collect(),
        None => text.to_owned(),
    }
}

/// Joins items with commas: `1, 2, 3`.
pub(crate) fn comma_separated<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    items
        .into_iter()
        .map(|item| item.to_string())
        .collect::<Vec<_>>()
        .join(", ")
}

/// Formats a count with its English noun, singular or plural: `1 record`, `2 records`.
pub(crate) fn count_with_noun<T: ToString>(count: &T, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

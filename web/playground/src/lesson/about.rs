//! [`About`]: the records that a lesson's question is about.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::read_index;
use crate::PartitionView;

/// The records that a lesson's question refers to, which are highlighted while the question is
/// open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct About {
    /// The number of goals that are reached before the question is asked.
    pub after: usize,
    pub topic: String,
    /// Only the records that some replica lacks. Their offsets depend on what the learner wrote.
    pub(crate) is_unreplicated: bool,
}

impl About {
    /// Returns the first offset to highlight in a partition of `topic`; `None` if the lesson's
    /// question is about another topic.
    pub fn first_offset(&self, topic: &str, partition: &PartitionView) -> Option<i64> {
        let shared = partition
            .replicas
            .iter()
            .map(|replica| replica.log_end_offset)
            .min()?;
        (topic == self.topic).then_some(if self.is_unreplicated { shared } else { 0 })
    }

    /// Parses the part of a lesson's JSON that selects the records to highlight during a question.
    /// Its `before` field is the index of the goal that the question precedes. `goals` is the
    /// lesson's number of goals, for validating that index.
    pub(super) fn read(json: &Value, goals: usize) -> Result<Self, String> {
        let is_unreplicated = match json.get("records") {
            None => false,
            Some(Value::String(text)) if text == "unreplicated" => true,
            Some(_) => return Err("records: only `unreplicated` is known".to_owned()),
        };
        let topic = json["topic"]
            .as_str()
            .ok_or("topic: a text is missing")?
            .to_owned();
        Ok(Self {
            after: read_index(json, "before", goals)?,
            topic,
            is_unreplicated,
        })
    }
}

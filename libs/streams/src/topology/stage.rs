//! [`Stage`]: a subtopology as the tasks downstream see it, in its application or in another.

use ottla_base::tree::IntoTree as _;
use ottla_protocol::Str;

use super::{Plan, Topology};
use crate::{Result, StreamsConfig};

/// A summary of one subtopology for tracking its progress: its input and output topics, and the
/// consumer group under which it commits offsets.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    pub group: Str,
    pub(crate) subtopology: u32,
    pub inputs: Vec<Str>,
    pub(crate) outputs: Vec<Str>,
    /// Whether it holds records back until their windows close, and commits its output time.
    pub(crate) holds_records: bool,
    /// The most tasks with which each partition of its outputs gets the records in the order of
    /// their times, or `None` if it never does.
    pub(crate) ordered_tasks_max: Option<usize>,
}

impl Stage {
    /// Creates a stand-in for the upstream subtopology that wrote `topic`, for use once every
    /// application that wrote to it has ended. The topic's records are not assumed to be in
    /// timestamp order.
    pub fn ended(topic: &str) -> Self {
        Self {
            group: Str::default(),
            subtopology: 0,
            inputs: Vec::new(),
            outputs: vec![topic.into()],
            holds_records: false,
            ordered_tasks_max: None,
        }
    }

    /// Creates a stand-in for the subtopology that wrote the table in `topic`, for use when its
    /// commits cannot be followed.
    pub fn ended_table(topic: &str) -> Self {
        Self {
            ordered_tasks_max: Some(usize::MAX),
            ..Self::ended(topic)
        }
    }
}

impl Topology {
    /// Lists the subtopologies, upstream first, so that downstream applications can track this
    /// application's progress. The list is repeated if records pass through it twice, as in a
    /// foreign-key join. `ordered_tasks_max` is the most tasks with which the output topics stay in
    /// time order, or `None` if they never do.
    #[doc(hidden)]
    pub fn stages(
        self,
        config: &StreamsConfig,
        ordered_tasks_max: Option<usize>,
    ) -> Result<Vec<Stage>> {
        let plan = Plan::new(self, config)?;
        let stages = plan
            .order
            .sequence
            .iter()
            .map(|id| plan.stage(*id))
            .map(|stage| {
                let is_internal = stage
                    .outputs
                    .iter()
                    .all(|topic| plan.repartition_topics.contains_key(topic));
                if is_internal {
                    stage
                } else {
                    Stage {
                        ordered_tasks_max,
                        ..stage
                    }
                }
            });

        let stages: Vec<_> = stages.collect();
        if let Some(rounds) = plan.topology.rounds {
            let repeated = |stage: Stage| {
                let is_loop = stage
                    .inputs
                    .iter()
                    .any(|topic| stage.outputs.contains(topic));
                vec![stage; if is_loop { rounds } else { 1 }]
            };
            return Ok(stages.into_iter().flat_map(repeated).collect());
        }

        // A join by a foreign key sends a row around a cycle, so its stages are passed twice.
        let feeds_back = |(index, stage): (usize, &Stage)| {
            stages[..=index]
                .iter()
                .flat_map(|stage| &stage.inputs)
                .any(|topic| {
                    stage.outputs.contains(topic) && plan.repartition_topics.contains_key(topic)
                })
        };
        let passes = if stages.iter().enumerate().any(feeds_back) {
            2
        } else {
            1
        };
        Ok(vec![stages; passes].concat())
    }

    /// Declares that the only cycles are subtopologies that read their own output, and that a
    /// record passes one at most `rounds` times.
    #[doc(hidden)]
    pub fn declare_rounds(&mut self, rounds: usize) {
        self.rounds = Some(rounds);
    }

    /// Declares that the stores hold rows which never expire, and any of which a record may need.
    /// They then get a share of the machine's memory as their cache.
    #[doc(hidden)]
    pub fn keep_rows(&mut self) {
        self.keeps_rows = true;
    }

    /// Declares which subtopologies of other applications feed this topology's input topics,
    /// directly or indirectly. With watermarks, an input then does not count as idle while those
    /// subtopologies have unread records, since more data is coming. `stages` must be ordered from
    /// upstream to downstream.
    #[doc(hidden)]
    pub fn set_upstream(&mut self, stages: Vec<Stage>) {
        self.upstream = stages;
    }
}

impl Plan {
    /// Returns what downstream tasks need in order to follow the progress of subtopology `id`: the
    /// group in which it commits, and its input and output topics.
    pub(crate) fn stage(&self, id: u32) -> Stage {
        let subtopology = &self.subtopologies[&id];
        let sinks = subtopology
            .nodes
            .iter()
            .map(|node| self.sink_topics[*node].clone());
        let outputs = sinks.filter(|topic| !topic.is_empty()).into_set();
        Stage {
            group: self.settings.application_id.clone(),
            subtopology: id,
            inputs: subtopology.sources.keys().cloned().collect(),
            outputs: outputs.into_iter().collect(),
            holds_records: self.holders(subtopology).next().is_some(),
            ordered_tasks_max: Some(usize::MAX),
        }
    }
}

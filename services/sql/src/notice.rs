//! The reasons why a persistent query waits, in the terms of SQL.

use std::fmt;

use ottla_streams::Wait;

use crate::catalog::Catalog;

/// The reason why a persistent query is not getting on, although it has not failed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Notice {
    /// Its records wait for the query with this id, which feeds one of its sources.
    WaitsForQuery { id: String, is_paused: bool },
    /// Its records wait for older ones that this topic may still deliver.
    WaitsForTopic(String),
    /// It waits for the cluster or the registry, for this reason.
    Waits(String),
    /// It computes its table again, and has read so many percent of its sources, if that is known.
    Builds(Option<u8>),
}

impl Notice {
    /// Describes a wait of a query's Streams application in the terms of SQL.
    pub fn of(wait: Wait, catalog: &Catalog, service_id: &str) -> Self {
        match wait {
            Wait::Upstream(group) => {
                match catalog
                    .queries()
                    .find(|query| query.application_id(service_id) == *group)
                {
                    Some(query) => Self::WaitsForQuery {
                        id: query.id.clone(),
                        is_paused: query.is_paused,
                    },
                    None => Self::Waits(format!("the group {group} has unread input")),
                }
            }
            Wait::OlderRecords(topic) => Self::WaitsForTopic(topic.to_string()),
            Wait::Obstacle(reason) => Self::Waits(reason),
        }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WaitsForQuery {
                id,
                is_paused: true,
            } => {
                write!(
                    f,
                    "Waits for {id}, which feeds a source and is paused. RESUME {id}; lets both go on."
                )
            }
            Self::WaitsForQuery {
                id,
                is_paused: false,
            } => write!(
                f,
                "Waits for {id}, which feeds a source and has unread input. EXPLAIN {id}; shows its state."
            ),
            Self::WaitsForTopic(topic) => write!(
                f,
                "Waits for older records from {topic}. A task that writes it is behind, or is moving to another server."
            ),
            Self::Builds(percent) => {
                f.write_str("Is being built")?;
                if let Some(percent) = percent {
                    write!(f, ": {percent} % of its sources are read")?;
                }
                f.write_str(". The table keeps its earlier rows until it has caught up.")
            }
            Self::Waits(reason) => write!(f, "Waits: {reason}"),
        }
    }
}

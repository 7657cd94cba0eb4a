//! The two clusters of a run, its options and the stored state.

use ottla_kafka::TopicPartition;
use ottla_kafka::protocol::Uuid;

use crate::cluster::{Cluster, Side};
use crate::error::{Error, Result};
use crate::offset_map::OffsetMap;
use crate::options::Options;
use crate::state::{self, Event, State};

/// A migration between two Kafka clusters: its source, target, options and state.
pub(crate) struct Migration {
    pub(crate) source: Cluster,
    pub(crate) target: Cluster,
    pub(crate) options: Options,
    pub(crate) state: State,
}

impl Migration {
    /// Connects to both clusters and reads the migration's saved state. It writes nothing.
    pub(crate) async fn open(options: Options) -> Result<Self> {
        let (mut old, mut new) = tokio::try_join!(
            Cluster::connect(Side::Old, &options.from),
            Cluster::connect(Side::New, &options.to)
        )?;
        if old.is_same(&new) {
            return Err(Error::Fatal(
                "--from and --to name the same cluster".to_owned(),
            ));
        }

        let has_state =
            |old: &Cluster, new: &Cluster| new.partition_count(&state::state_topic_name(old)) > 0;
        if has_state(&new, &old) && !has_state(&old, &new) {
            if !options.back {
                return Err(Error::Fatal(format!(
                    "{} was migrated to {}. Add --back for the way back, or delete the topic {} to forget that migration.",
                    options.to,
                    options.from,
                    state::state_topic_name(&new)
                )));
            }

            // With --back, both orders of the arguments mean the same.
            (old, new) = (new, old);
            old.side = Side::Old;
            new.side = Side::New;
        }

        let state = State::load(&old, &new).await?;
        if options.back && !state.was_verified {
            return Err(Error::Fatal(
                "--back begins at the ends that --verify stores, and none has passed".to_owned(),
            ));
        }

        let (source, target) = if options.back { (new, old) } else { (old, new) };
        Ok(Self {
            source,
            target,
            options,
            state,
        })
    }

    /// Arranges two per-cluster values as `[old cluster, new cluster]`. That is `[source, target]`,
    /// or the reverse when migrating back with `--back`.
    pub(crate) fn by_side<T>(&self, source: T, target: T) -> [T; 2] {
        if self.options.back {
            [target, source]
        } else {
            [source, target]
        }
    }

    /// Returns the topic's ids in the old and the new cluster, in that order.
    pub(crate) fn topic_ids(&self, topic: &str) -> [Uuid; 2] {
        self.by_side(&self.source, &self.target)
            .map(|cluster| cluster.topic_id(topic))
    }

    /// Returns the mapping between a partition's offsets in the old and the new cluster. Returns
    /// `None` if there is none, or if either cluster's topic was deleted after the mapping was
    /// saved.
    pub(crate) fn offset_map(&self, partition: &TopicPartition) -> Option<&OffsetMap> {
        self.state
            .maps
            .get(partition)
            .filter(|map| map.topic_ids == self.topic_ids(&partition.topic))
    }

    /// Tells whether the topic id or ACL key `name` existed in the target cluster before the
    /// migration. Always returns true until the migration's first run has recorded what existed.
    pub(crate) fn is_preexisting(&self, name: &str) -> bool {
        self.state
            .preexisting
            .as_ref()
            .is_none_or(|names| names.contains(name))
    }

    /// Records in the migration's stored state that this process now runs the migration, taking
    /// over from any earlier process.
    pub(crate) async fn claim(&mut self) -> Result<()> {
        self.state
            .claim(if self.options.back {
                &self.source
            } else {
                &self.target
            })
            .await
    }

    /// Reloads the migration's stored state from the target cluster, or from the source when
    /// migrating back.
    pub(crate) async fn refresh_state(&mut self) -> Result<()> {
        self.state
            .refresh(if self.options.back {
                &self.source
            } else {
                &self.target
            })
            .await
    }

    /// Appends events that only later runs read to the migration's state topic.
    pub(crate) async fn append(&self, events: Vec<Event>) -> Result<()> {
        let [_, new] = self.by_side(&self.source, &self.target);
        self.state.append(new, events).await.map(drop)
    }

    /// Appends events to the migration's state topic in the new cluster, and applies them. Fails if
    /// another run has taken over.
    pub(crate) async fn store(&mut self, events: Vec<Event>) -> Result<()> {
        self.state
            .store(
                if self.options.back {
                    &self.source
                } else {
                    &self.target
                },
                events,
            )
            .await
    }
}

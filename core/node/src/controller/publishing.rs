//! Committed metadata goes to the other machines of the node, and into snapshots.

use std::sync::Arc;

use crate::trace::TraceEvent;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_planted::Mutation;
use ottla_protocol::records::metadata::RemoveTopicRecord;

use super::{ControllerMessage, MetadataReplica};
use crate::effect::{Cx, Effect};
use crate::metadata::{MetadataDelta, MetadataImage, Published};
use crate::quorum::OpenError;
use crate::quorum::checkpoint::{Checkpoint, SnapshotId};
use crate::quorum::open::load_snapshot;
use crate::quorum::raft::QuorumEvent;

impl<S: LogStore> MetadataReplica<S> {
    /// Replays and publishes the records below a new high watermark, and takes a snapshot if due.
    pub(super) fn apply_committed(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        high_watermark: i64,
    ) -> Result<(), OpenError> {
        self.unseen.extend(self.log.commit(cx, high_watermark)?);
        self.publish(cx, high_watermark);
        if self.snapshot.bytes_max <= self.quorum().log().bytes_since_snapshot() {
            self.maybe_snapshot(cx)?;
        }
        Ok(())
    }

    /// Publishes the committed metadata to the rest of the node, unless nothing is new or a
    /// metadata transaction is open.
    fn publish(&mut self, cx: &mut Cx<'_, S, impl ControllerMessage>, high_watermark: i64) {
        let state = self.log.committed();
        // A metadata transaction is published only when it ends (KIP-868).
        let has_changes = !self.unseen.is_empty()
            || self.quorum().kraft_version() != self.kraft_version_published;
        if state.in_transaction() || self.has_published && !has_changes {
            return;
        }

        let image = state.image().clone();
        let delta = if self.has_published {
            MetadataDelta::between(&self.published, &image, &self.unseen)
        } else {
            MetadataDelta::everything(&image)
        };
        self.unseen.clear();
        self.publish_image(cx, image, delta, high_watermark);
    }

    /// Publishes the unchanged metadata image again, to update the status that accompanies it: the
    /// quorum's leader, the lost brokers and the balancer's report.
    pub(super) fn republish(&mut self, cx: &mut Cx<'_, S, impl ControllerMessage>) {
        let image = self.published.clone();
        let end_offset = self.quorum().high_watermark();
        let end_offset = end_offset.unwrap_or(0).max(self.opened_up_to);
        self.publish_image(cx, image, MetadataDelta::default(), end_offset);
    }

    /// Publishes `image`, the metadata up to `end_offset`, to the rest of the node. `delta` says
    /// what has changed since the last published image.
    fn publish_image(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        image: MetadataImage,
        delta: MetadataDelta,
        end_offset: i64,
    ) {
        self.has_published = true;
        self.published = image;
        let published = self.build_published(delta, end_offset);
        let offset = published.offset;
        self.leader_published = published.leader_id;
        self.kraft_version_published = published.kraft_version;
        cx.effects.push(Effect::Publish(Arc::new(published)));
        cx.traces.emit(|| TraceEvent::MetadataPublished { offset });
    }

    /// Builds the metadata update to publish to the rest of the node. It holds the metadata image,
    /// the changes in `delta`, the quorum's state and the balancer's report.
    pub(super) fn build_published(&self, delta: MetadataDelta, end_offset: i64) -> Published {
        Published {
            image: self.published.clone(),
            delta,
            offset: end_offset.saturating_sub(1),
            epoch: self.quorum().epoch(),
            leader_id: self.quorum().leader_id().unwrap_or(-1),
            kraft_version: self.quorum().kraft_version(),
            lost: self.lost.clone(),
            balance: self.balancer.report.clone(),
        }
    }

    /// Loads and publishes a fetched snapshot, which replaces the replayed state.
    pub(super) fn load_fetched_snapshot(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        id: SnapshotId,
    ) -> Result<(), OpenError> {
        let dir = &self.quorum().config().dir;
        let state = load_snapshot(cx.store, cx.compressors, dir, id, &self.published)?;
        let image = state.image().clone();
        let delta = MetadataDelta::replacing(&self.published, &image);
        self.unseen.clear();
        self.log.follow(state, id.end_offset);
        self.publish_image(cx, image, delta, id.end_offset);
        Ok(())
    }

    /// Returns when the next periodic metadata snapshot is due; `None` if those are disabled, or
    /// nothing was written since the last one.
    pub(super) fn snapshot_deadline(&self) -> Option<Instant> {
        let is_wanted =
            self.snapshot.interval_ms > 0 && self.quorum().log().bytes_since_snapshot() > 0;
        is_wanted.then_some(self.snapshot.due)
    }

    /// Writes a snapshot of the published metadata, if the snapshot interval has passed or the log
    /// has grown enough since the last one.
    pub(super) fn maybe_snapshot(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
    ) -> Result<(), OpenError> {
        let is_due = self
            .snapshot_deadline()
            .is_some_and(|due| due <= cx.now.monotonic);
        let is_large = self.quorum().log().bytes_since_snapshot() >= self.snapshot.bytes_max;
        let Some(high_watermark) = self.quorum().high_watermark() else {
            return Ok(());
        };

        let is_shown =
            high_watermark >= self.opened_up_to && self.unseen.is_empty() && self.has_published;
        if !is_shown || !is_due && !is_large || !self.quorum().may_snapshot() {
            return Ok(());
        }

        self.snapshot.due = cx.now.monotonic.plus_ms(self.snapshot.interval_ms);
        let Some((id, head)) = self.log.checkpoint(high_watermark) else {
            return Ok(());
        };
        let mut image = self.published.clone();
        if cx.traces.planted().is(Mutation::MetadataSnapshotIncomplete)
            && let Some(topic_id) = image.topics_by_name().last().map(|topic| topic.id)
        {
            _ = image.replay(&RemoveTopicRecord { topic_id }.into());
        }

        let checkpoint = Checkpoint {
            records: image.to_records(),
            ..head
        };
        let bytes = checkpoint.encode(id.epoch, image.features.metadata_version(), cx.now.wall);
        self.drive_quorum(
            cx,
            QuorumEvent::Snapshot {
                id,
                bytes: bytes.into(),
            },
        )
    }
}

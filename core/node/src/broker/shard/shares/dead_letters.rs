//! Writes the dead letters of a share-partition to their topic, at least once (KIP-1191).
//!
//! A record is saved as archiving, then its letter is written with `acks=all`, and then it is saved
//! as archived. The next leader writes the letters of the records that it finds archiving.

use crate::trace::TraceEvent;
use ottla_log::LogStore;
use ottla_planted::Mutation;
use ottla_protocol::ErrorCode;

use super::SharePartition;
use crate::broker::fan_out::leader_of;
use crate::broker::handlers::metadata;
use crate::broker::inter_broker::ProduceCall;
use crate::broker::shard::Shard;
use crate::broker::shard::internal_requests::InternalRequest;
use crate::broker::{Answer, internal_topics};
use crate::config::{FromValue as _, TopicConfig};
use crate::coordinator::share::ShareKey;
use crate::machine::Cx;
use crate::metadata::group_configs::GroupSettings;
use crate::partition::share::DeadLetterFormat;

const RETRY_MS: i64 = 250;

impl<S: LogStore> Shard<S> {
    /// Begins writing a share-partition's undeliverable records to the group's dead-letter topic,
    /// if a write is due.
    pub(super) fn send_dead_letters(&mut self, cx: &mut Cx<'_, S>, key: &ShareKey) {
        let is_due = |partition: &SharePartition| {
            partition.asked.is_none()
                && partition.letters.is_none()
                && partition.has_pending_dead_letters()
        };
        if !self.shares.partitions.get(key).is_some_and(is_due)
            || self.shares.letter_retries.is_set(key)
        {
            return;
        }

        let sent = self.try_send_dead_letters(cx, key);
        let Some(SharePartition {
            window: Some(Ok(window)),
            letters,
            ..
        }) = self.shares.partitions.get_mut(key)
        else {
            return;
        };

        match sent {
            Ok(None) => self
                .shares
                .letter_retries
                .set(key.clone(), cx.now.monotonic.plus_ms(RETRY_MS)),
            Ok(sent) => *letters = sent,
            // As in Apache Kafka, wrong settings do not stop the group.
            Err(reason) => {
                window.archive(&Vec::from_iter(window.archiving_offsets()));
                report_dead_letter_fault(cx, key, &reason);
            }
        }
    }

    /// Sends a share partition's undeliverable records to the dead-letter topic. If that topic is
    /// missing, requests its creation instead. Returns the request's id and the records' offsets,
    /// or `None` if nothing can be sent yet.
    fn try_send_dead_letters(
        &mut self,
        cx: &mut Cx<'_, S>,
        key: &ShareKey,
    ) -> Result<Option<(u64, Vec<i64>)>, String> {
        let (
            Some(SharePartition {
                window: Some(Ok(window)),
                config,
                ..
            }),
            Some(source),
        ) = (
            self.shares.partitions.get(key),
            self.partitions.get_mut(&key.partition),
        )
        else {
            return Ok(None);
        };

        let image = &self.published.image;
        let settings = GroupSettings {
            broker: &self.config,
            image,
            group: &key.group,
        };
        let name = settings
            .dead_letter_topic()
            .ok_or("errors.deadletterqueue.topic.name is not set")?;
        let prefix =
            String::from_value(settings.broker_value("errors.deadletterqueue.topic.name.prefix"));
        if !name.starts_with(&prefix.unwrap_or_default()) {
            return Err(format!(
                "{name} does not begin with errors.deadletterqueue.topic.name.prefix"
            ));
        }

        let Some(topic) = image.topic(&name) else {
            const CREATES: &str = "errors.deadletterqueue.auto.create.topics.enable";
            if bool::from_value(settings.broker_value(CREATES)) != Some(true) {
                return Err(format!("{name} does not exist, and {CREATES} is false"));
            }
            let token = self
                .internal_requests
                .begin(InternalRequest::DeadLetters(key.clone()));
            self.create_topic(cx, token, internal_topics::dead_letter_topic(&name));
            return Ok(Some((token.request, window.archiving_offsets().collect())));
        };

        let index = key.partition.partition % topic.partitions.size().max(1) as i32;
        let Some((_, 0..)) = leader_of(image, &name, index) else {
            return Ok(None);
        };
        let own = image.topic_configs(&topic.name);
        let of_topic = TopicConfig::new(
            &image.in_force(&self.config),
            own.iter()
                .map(|(name, value)| (name.as_str(), value.as_str())),
        );
        if !of_topic.errors_deadletterqueue_group_enable {
            return Err(format!(
                "{name} lacks errors.deadletterqueue.group.enable=true"
            ));
        }

        let format = DeadLetterFormat {
            group: &key.group,
            delivery_count_limit: config.delivery_count_limit,
            copies_records: settings.value("errors.deadletterqueue.copy.record.enable"),
            bytes_max: of_topic.max_message_bytes.try_into().unwrap_or(0),
        };
        let Ok((records, offsets)) =
            source.build_dead_letter_batch(cx, self.tiering.remote(key.partition), window, &format)
        else {
            return Ok(None);
        };

        let token = self
            .internal_requests
            .begin(InternalRequest::DeadLetters(key.clone()));
        self.send_records(
            cx,
            token,
            ProduceCall {
                topic: topic.name.clone(),
                index,
                records,
            },
        );
        Ok(Some((token.request, offsets)))
    }

    /// Handles the controller's response to creating the dead-letter topic. The undeliverable
    /// records are written to it once it appears in the metadata.
    pub(in crate::broker::shard) fn dead_letter_topic_created(
        &mut self,
        cx: &mut Cx<'_, S>,
        key: &ShareKey,
        internal_request: u64,
        answer: Answer,
    ) {
        let mut error = ErrorCode::LeaderNotAvailable;
        if let Answer::TopicsCreated(response) = answer {
            metadata::report_creation_failures(cx.traces, &response);
            // Any other error may be temporary, as when the cluster has too few brokers.
            if response
                .topics
                .iter()
                .any(|topic| topic.error_code == ErrorCode::InvalidTopicException.code())
            {
                error = ErrorCode::InvalidTopicException;
            }
        }
        self.dead_letters_written(cx, key, internal_request, error);
    }

    /// Handles the result of writing a share group's records to its dead letter topic. Schedules a
    /// retry after a retriable error. Otherwise archives the records, even if the write has failed.
    pub(in crate::broker::shard) fn dead_letters_written(
        &mut self,
        cx: &mut Cx<'_, S>,
        key: &ShareKey,
        internal_request: u64,
        error: ErrorCode,
    ) {
        let Some(SharePartition {
            window: Some(Ok(window)),
            letters,
            ..
        }) = self.shares.partitions.get_mut(key)
        else {
            return;
        };

        let Some((_, offsets)) = letters.take_if(|(sent, _)| *sent == internal_request) else {
            return;
        };
        if error.is_retriable() && !cx.traces.planted().is(Mutation::DeadLetterNotRetried) {
            return self
                .shares
                .letter_retries
                .set(key.clone(), cx.now.monotonic.plus_ms(RETRY_MS));
        }

        if !error.is_none() {
            report_dead_letter_fault(cx, key, error.name());
        }
        window.archive(&offsets);
        self.sync_share_state(cx, key);
    }
}

/// Emits a trace event warning that records may be missing from the share group's dead-letter
/// topic.
pub(super) fn report_dead_letter_fault<S: LogStore>(
    cx: &mut Cx<'_, S>,
    key: &ShareKey,
    reason: &str,
) {
    let path = format!("The dead-letter topic of the share group {}", key.group);
    cx.traces.fault(TraceEvent::RecordsMayBeMissing {
        path,
        reason: reason.to_owned(),
    });
}

//! The rules for errors, and the dead letter topic (KIP-1034).

use ottla_client::ConsumerRecord;
use ottla_record::estimate_size_upper_bound;

use super::{OutgoingRecord, Output, Route, Task};
use crate::config::Settings;
use crate::{Error, ErrorKind, Headers, RecordMetadata, Result};

impl Task {
    /// Applies the configured exception handler to an error in `outcome`. If the handler says to
    /// continue, returns `Ok` and sends the input record to the dead letter topic, if there is one.
    /// Otherwise returns the error.
    pub(super) fn apply_error_handler(&mut self, outcome: Result) -> Result {
        match outcome {
            Err(error) if self.plan.settings.skipped.contains(&error.kind()) => {
                let place = self.metadata.as_ref();
                let input = self.input.as_ref();
                dead_letter(&self.plan.settings, &error, place, input, &mut self.output);
                self.skipped.push(self.with_record_position(error));
                self.counts.skipped_records += 1;
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Reports that the current record came too late for `windows` of its windows, which have
    /// already closed. The late record metric counts it once per window.
    pub(crate) fn report_late(&mut self, windows: u64) {
        self.counts.late_records += windows;
        self.has_new_metadata = true;
        let error = self.with_record_position(Error::late(self.timestamp));
        self.skipped.push(error);
    }

    /// Reports and counts the current record as late for a join, although it has been joined.
    pub(crate) fn report_late_join(&mut self, error: Error) {
        self.counts.late_records += 1;
        self.has_new_metadata = true;
        self.skipped.push(self.with_record_position(error));
    }

    /// Adds the topic, partition and offset of the current record to an error.
    pub(super) fn with_record_position(&self, error: Error) -> Error {
        match &self.metadata {
            Some(place) => error.at(place),
            None => error,
        }
    }

    /// Buffers a record to be produced. An oversized record is rejected here rather than by the
    /// producer, so that it can be skipped without aborting the transaction.
    pub(crate) fn send(&mut self, outgoing: OutgoingRecord) -> Result {
        let bytes = size(
            self.output.bytes(&outgoing.key),
            self.output.bytes(&outgoing.value),
            &outgoing.headers,
        );
        self.check_size(&outgoing.topic, bytes)?;
        self.output.push(outgoing);
        Ok(())
    }

    /// Fails if a record of `bytes` bytes for `topic` exceeds `max.request.size`.
    pub(super) fn check_size(&self, topic: &str, bytes: usize) -> Result {
        let max = self.plan.settings.producer.max_request_size;
        if bytes > max {
            let sentence =
                format!("a record of {bytes} bytes for {topic} exceeds max.request.size of {max}");
            return Err(ErrorKind::Production.because(sentence));
        }
        Ok(())
    }
}

/// Adds a record for the dead letter topic, if one is configured, with headers that describe the
/// error. It includes the failed input's key and value if they are available and not too large.
pub(crate) fn dead_letter(
    settings: &Settings,
    error: &Error,
    place: Option<&RecordMetadata>,
    input: Option<&ConsumerRecord>,
    output: &mut Output,
) {
    let Some(topic) = settings.dead_letter_topic.clone() else {
        return;
    };
    let facts = [
        ("exception", Some(format!("{:?}", error.kind()))),
        ("message", Some(format!("{:.1000}", error.to_string()))),
        ("topic", place.map(|place| place.topic.to_string())),
        ("partition", place.map(|place| place.partition.to_string())),
        ("offset", place.map(|place| place.offset.to_string())),
    ];
    let facts = facts.map(|(name, fact)| {
        let name = format!("__streams.errors.{name}");
        (name.into(), fact.map(Into::into))
    });

    let mut input = input;
    let mut headers = facts.to_vec();
    if let Some(record) = input {
        let with_own = [&record.headers[..], &facts].concat();
        let bytes = size(record.key.as_deref(), record.value.as_deref(), &with_own);
        if bytes <= settings.producer.max_request_size {
            headers = with_own;
        } else {
            input = None;
        }
    }

    let record = OutgoingRecord {
        topic,
        route: Route::Any,
        timestamp: input
            .map(|input| input.timestamp)
            .filter(|timestamp| *timestamp >= 0),
        key: output.copy(input.and_then(|input| input.key.as_deref())),
        value: output.copy(input.and_then(|input| input.value.as_deref())),
        headers,
        is_tagged: false,
    };
    output.push(record);
}

/// Returns an upper bound on a record's encoded size, in bytes.
fn size(key: Option<&[u8]>, value: Option<&[u8]>, headers: &Headers) -> usize {
    let headers: Vec<_> = headers
        .iter()
        .map(|(name, value)| (&**name, value.as_deref()))
        .collect();
    estimate_size_upper_bound(key, value, &headers)
}

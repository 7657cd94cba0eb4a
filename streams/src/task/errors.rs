//! The rules for errors, and the dead letter topic (KIP-1034).

use ottla_client::{ConsumerRecord, ProducerRecord};
use ottla_log::record::estimate_size_upper_bound;

use super::{Outgoing, Task};
use crate::config::Settings;
use crate::{Error, ErrorKind, RecordMetadata, Result};

impl Task {
    /// Skips an error if its rule says to continue.
    pub(super) fn apply_rule(&mut self, outcome: Result) -> Result {
        match outcome {
            Err(error) if self.plan.settings.skipped.contains(&error.kind()) => {
                let letter =
                    dead_letter(&self.plan.settings, &error, self.metadata.as_ref(), self.input.as_ref());
                self.output.extend(letter);
                self.skipped.push(self.located(error));
                Ok(())
            }
            outcome => outcome,
        }
    }

    pub(super) fn located(&self, error: Error) -> Error {
        match &self.metadata {
            Some(place) => error.at(place),
            None => error,
        }
    }

    /// A record that is too large fails here, where it can be skipped without an abort.
    pub fn send(&mut self, outgoing: Outgoing) -> Result {
        let (bytes, max) = (size(&outgoing.record), self.plan.settings.producer.max_request_size);
        if bytes > max {
            let topic = outgoing.record.topic;
            let sentence = format!("a record of {bytes} bytes for {topic} exceeds max.request.size of {max}");
            return Err(ErrorKind::Production.because(sentence));
        }
        self.output.push(outgoing);
        Ok(())
    }
}

/// The input that failed, as far as it is known and fits, with headers that say why.
pub(crate) fn dead_letter(
    settings: &Settings,
    error: &Error,
    place: Option<&RecordMetadata>,
    input: Option<&ConsumerRecord>,
) -> Option<Outgoing> {
    let topic = settings.dead_letter_topic.clone()?;
    let facts = [
        ("exception", Some(format!("{:?}", error.kind()))),
        ("message", Some(format!("{:.1000}", error.to_string()))),
        ("topic", place.map(|it| it.topic.to_string())),
        ("partition", place.map(|it| it.partition.to_string())),
        ("offset", place.map(|it| it.offset.to_string())),
    ];
    let headers = facts.map(|(name, fact)| (format!("__streams.errors.{name}").into(), fact.map(Into::into)));
    let bare = ProducerRecord { topic, headers: headers.into(), ..ProducerRecord::default() };
    let whole = input.map(|input| ProducerRecord {
        key: input.key.clone(),
        value: input.value.clone(),
        timestamp: Some(input.timestamp).filter(|timestamp| *timestamp >= 0),
        headers: [&input.headers[..], &bare.headers].concat(),
        ..bare.clone()
    });
    let record = whole.filter(|whole| size(whole) <= settings.producer.max_request_size).unwrap_or(bare);
    Some(Outgoing { record, spread: None })
}

fn size(record: &ProducerRecord) -> usize {
    let headers: Vec<_> = record.headers.iter().map(|(name, value)| (&**name, value.as_deref())).collect();
    estimate_size_upper_bound(record.key.as_deref(), record.value.as_deref(), &headers)
}

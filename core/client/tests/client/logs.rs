//! The logs of topic `t`, with a broker's rules for the sequences of idempotent producers.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ottla_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use ottla_protocol::messages::{ProduceRequest, ProduceResponse};
use ottla_protocol::{ApiKey, ErrorCode, Message as _};
use ottla_record::{Batch, Compressors, batches};

use super::brokers::Asked;

/// The fate of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    LostRequest,
    LostResponse,
    /// Before the sequence is looked at.
    Refusal(ErrorCode),
    ErrorAfterAppend,
}

#[derive(Debug, Default)]
pub struct Logs(BTreeMap<i32, Log>);

#[derive(Debug, Default)]
struct Log {
    values: Vec<String>,
    /// First sequence, last sequence and base offset of each producer's last five batches.
    producers: BTreeMap<i64, VecDeque<(i32, i32, i64)>>,
}

impl Logs {
    pub fn values(&self, partition: i32) -> &[String] {
        self.0.get(&partition).map_or(&[], |log| &log.values)
    }

    pub fn produce(&mut self, asked: &mut Asked, fault: Option<Fault>) -> Option<Bytes> {
        assert_eq!(asked.api, ApiKey::Produce);
        let request = ProduceRequest::decode(&mut asked.body, asked.version).unwrap();
        let results = request.topic_data[0].partition_data.iter().map(|data| {
            let batch = batches(data.records.bytes().unwrap())
                .next()
                .unwrap()
                .unwrap();
            let log = self.0.entry(data.index).or_default();
            let outcome = match fault {
                None | Some(Fault::LostResponse) => log.append(&batch),
                Some(Fault::LostRequest) => Ok(-1),
                Some(Fault::Refusal(error)) => Err(error),
                Some(Fault::ErrorAfterAppend) => {
                    log.append(&batch).and(Err(ErrorCode::RequestTimedOut))
                }
            };
            let (base_offset, error_code) =
                outcome.map_or_else(|error| (-1, error.code()), |offset| (offset, 0));
            PartitionProduceResponse {
                index: data.index,
                base_offset,
                error_code,
                ..Default::default()
            }
        });

        let topic = TopicProduceResponse {
            name: "t".into(),
            partition_responses: results.collect(),
            ..Default::default()
        };
        let is_answered = !matches!(fault, Some(Fault::LostRequest | Fault::LostResponse));
        is_answered.then(|| {
            asked.with(&ProduceResponse {
                responses: vec![topic],
                ..Default::default()
            })
        })
    }
}

impl Log {
    fn append(&mut self, batch: &Batch) -> Result<i64, ErrorCode> {
        let first = batch.base_sequence;
        let last = batch.base_sequence + batch.last_offset_delta;
        let recent = self.producers.entry(batch.producer_id).or_default();
        if let Some((.., offset)) = recent
            .iter()
            .find(|known| (known.0, known.1) == (first, last))
        {
            return Ok(*offset);
        }

        // An unknown producer may begin anywhere.
        if recent
            .back()
            .is_some_and(|(_, before, _)| before + 1 != first)
        {
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }

        let offset = i64::try_from(self.values.len()).unwrap();
        recent.push_back((first, last, offset));
        recent.drain(..recent.len().saturating_sub(5));
        let records = batch.records(&Compressors::default()).unwrap();
        self.values.extend(
            records.map(|record| String::from_utf8(record.unwrap().value.unwrap().into()).unwrap()),
        );
        Ok(offset)
    }
}

//! Puts a rule's error into a response, in the place where a broker would report it.

use std::sync::LazyLock;

use ottla_node::broker::fill_refusal;
use ottla_protocol::messages::*;
use ottla_protocol::{
    ApiKey, Bytes, Decoder, Encoder, ErrorCode, Message, MessageSpec, Records, Request, Struct,
    registry,
};

use super::rules::TopicFilter;

/// The test proxy's plan for making a Kafka request fail. It is either an error response to return
/// without asking the broker, or a request to forward with the failing topic removed. Both are
/// encoded without a header.
pub(super) enum Failure {
    /// The broker never sees the request, and the client gets this response.
    Whole(Bytes),
    /// The broker gets this request with the other topics, and its response gains the failed one.
    Partial(Bytes, ResponseRewrite),
}

pub(super) type ResponseRewrite = Box<dyn FnOnce(Bytes) -> Option<Bytes> + Send + Sync>;

/// An error that the test proxy is to inject into a response, because the request matched a fault
/// rule. It may be limited to one topic.
pub(super) struct ErrorInjection {
    pub(crate) api: ApiKey,
    pub version: i16,
    pub error: ErrorCode,
    pub topic: Option<TopicFilter>,
}

impl ErrorInjection {
    /// Builds the error response that a fault injection rule gives to the request in `body`. Where
    /// the API allows, only the rule's topic fails, rather than the whole request. Returns `None`
    /// if decoding or encoding fails.
    pub(super) fn fail_request(&self, body: &Bytes) -> Option<Failure> {
        let partial = match self.api {
            ApiKey::Produce => self.split(
                body,
                |request: &mut ProduceRequest| &mut request.topic_data,
                |response| &mut response.responses,
            ),
            ApiKey::ListOffsets => self.split(
                body,
                |request: &mut ListOffsetsRequest| &mut request.topics,
                |response| &mut response.topics,
            ),
            ApiKey::OffsetCommit => self.split(
                body,
                |request: &mut OffsetCommitRequest| &mut request.topics,
                |response| &mut response.topics,
            ),
            ApiKey::CreateTopics => self.split(
                body,
                |request: &mut CreateTopicsRequest| &mut request.topics,
                |response| &mut response.topics,
            ),
            ApiKey::OffsetFetch => self.fail_fetched_offsets(body),
            _ => None,
        };

        partial.or_else(|| {
            let request = decode_any(self.api.request()?, self.version, body)?;
            let mut response = empty(self.api.response()?)?;
            fill_refusal(&mut *response, &*request, self.version, self.error);
            encode(self.api.response()?, self.version, &*response).map(Failure::Whole)
        })
    }

    /// Prepares to inject the fault rule's error into every partition of an OffsetFetch response.
    /// Returns `None` if that error code belongs at the group level instead.
    fn fail_fetched_offsets(&self, body: &Bytes) -> Option<Failure> {
        let version = self.version;
        let failed = (self.error.code(), -1);
        let amend = move |body| {
            let mut response: OffsetFetchResponse = decode(version, &body)?;
            for partition in response
                .topics
                .iter_mut()
                .flat_map(|topic| &mut topic.partitions)
            {
                (partition.error_code, partition.committed_offset) = failed;
            }

            let topics = response
                .groups
                .iter_mut()
                .flat_map(|group| &mut group.topics);
            for partition in topics.flat_map(|topic| &mut topic.partitions) {
                (partition.error_code, partition.committed_offset) = failed;
            }
            encode(OffsetFetchResponse::SPEC, version, &response)
        };
        let is_of_partition =
            self.error == ErrorCode::UnstableOffsetCommit || self.error.name().contains("TOPIC");
        is_of_partition.then(|| Failure::Partial(body.clone(), Box::new(amend)))
    }

    /// Splits a request so that an injected error hits only the fault rule's topic, while the other
    /// topics reach the broker. Returns `None` if the rule names no topic, or the request has no
    /// other topic.
    fn split<R: Request, T: Struct, U: Send + Sync + 'static>(
        &self,
        body: &Bytes,
        topics_of: fn(&mut R) -> &mut Vec<T>,
        results_of: fn(&mut R::Response) -> &mut Vec<U>,
    ) -> Option<Failure> {
        let version = self.version;
        let filter = self.topic.as_ref()?;
        let mut passed = decode::<R>(version, body)?;
        let mut failed = R::default();
        topics_of(&mut failed)
            .extend(topics_of(&mut passed).extract_if(.., |topic| filter.is_in(topic)));
        topics_of(&mut passed).first()?;

        let mut refusal = R::Response::default();
        fill_refusal(&mut refusal, &failed, version, self.error);
        let errors = std::mem::take(results_of(&mut refusal));
        let amend = move |body| {
            let mut response = decode(version, &body)?;
            results_of(&mut response).extend(errors);
            encode(R::Response::SPEC, version, &response)
        };
        Some(Failure::Partial(
            encode(R::SPEC, version, &passed)?,
            Box::new(amend),
        ))
    }

    /// Sets the injected error on the matching partitions of a Fetch response, and drops their
    /// records. A fetch session error replaces the whole response.
    pub(super) fn fail_fetch(&self, response: &mut FetchResponse) {
        if self.error.name().contains("FETCH_SESSION") {
            *response = FetchResponse {
                error_code: self.error.code(),
                ..Default::default()
            };
        }

        for partition in response
            .responses
            .iter_mut()
            .filter(|topic| self.covers(&**topic))
            .flat_map(|topic| &mut topic.partitions)
        {
            partition.error_code = self.error.code();
            partition.high_watermark = -1;
            partition.last_stable_offset = -1;
            partition.log_start_offset = -1;
            partition.records = Records::Bytes(Bytes::new());
        }
    }

    /// Sets the injected error on the matching topics of a Metadata response, and drops their
    /// partitions.
    pub(super) fn fail_metadata(&self, response: &mut MetadataResponse) {
        if self.error == ErrorCode::RebootstrapRequired {
            response.error_code = self.error.code();
        }
        for topic in response
            .topics
            .iter_mut()
            .filter(|topic| self.covers(&**topic))
        {
            topic.error_code = self.error.code();
            topic.partitions.clear();
        }
    }

    /// Tells whether the fault rule applies to `topic`, one topic's entry in a Kafka request or
    /// response. A rule that names no topic applies to all.
    fn covers(&self, topic: &dyn Struct) -> bool {
        self.topic.as_ref().is_none_or(|filter| filter.is_in(topic))
    }
}

/// Decodes a Kafka message body at `version`, or returns `None` if it is malformed.
pub(super) fn decode<M: Message>(version: i16, body: &Bytes) -> Option<M> {
    M::decode(&mut Decoder::new(body.clone()), version).ok()
}

/// Decodes `body` as the Kafka message that `spec` describes, whose type is known only at run time.
/// Returns `None` if that fails.
pub(super) fn decode_any(
    spec: &MessageSpec,
    version: i16,
    body: &Bytes,
) -> Option<Box<dyn Struct>> {
    let mut message = empty(spec)?;
    spec.decode(
        &mut Decoder::new(body.clone()),
        version,
        Some(&mut *message),
    )
    .ok()
    .map(|()| message)
}

/// Encodes a Kafka protocol message at `version`, or returns `None` if that fails.
pub(super) fn encode(spec: &MessageSpec, version: i16, message: &dyn Struct) -> Option<Bytes> {
    let mut output = Encoder::new();
    spec.encode(&mut output, version, message)
        .and_then(|()| output.into_bytes())
        .ok()
}

/// Creates a default message of the type that `spec` describes.
fn empty(spec: &MessageSpec) -> Option<Box<dyn Struct>> {
    static MESSAGES: LazyLock<Vec<registry::Entry>> = LazyLock::new(registry::all);
    MESSAGES
        .iter()
        .find(|entry| std::ptr::eq(entry.spec, spec))
        .map(|entry| (entry.make)())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_request_of_a_client_can_fail() {
        let mut failed = 0;
        for &api in ApiKey::all().iter().filter(|api| api.on_broker()) {
            let Some(spec) = api.request() else { continue };
            for version in spec.versions.first..=spec.versions.last {
                let Some(body) = encode(spec, version, &*empty(spec).unwrap()) else {
                    continue;
                };
                let hit = ErrorInjection {
                    api,
                    version,
                    error: ErrorCode::RequestTimedOut,
                    topic: None,
                };
                assert!(hit.fail_request(&body).is_some(), "{api} v{version}");
                failed += 1;
            }
        }
        assert!(failed > 200);
    }
}

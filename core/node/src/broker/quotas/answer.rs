//! Reads and sets `throttle_time_ms` in a response that is already encoded.

use ottla_protocol::{ApiKey, Bytes, Decoder, Message as _, ResponseHeader};

use crate::broker::request::Request;
use crate::machine::{Chunk, Frame};

/// The size of a frame's length prefix.
const LENGTH_BYTES: usize = 4;

/// Writes the throttle time into an encoded response, if its version has that field.
pub(crate) fn set_throttle_time<L>(
    request: &Request,
    mut frame: Frame<L>,
    throttle_ms: i32,
) -> Frame<L> {
    // Only Fetch responses hold file slices, and a throttled one is empty.
    let [Chunk::Bytes(bytes)] = frame.chunks.as_mut_slice() else {
        return frame;
    };
    let mut patched = bytes.to_vec();
    if let Some(field) = throttle_time_position(request, bytes)
        .and_then(|at| patched.get_mut(at..)?.first_chunk_mut())
    {
        *field = throttle_ms.to_be_bytes();
        *bytes = patched.into();
    }
    frame
}

/// Reads the throttle time of an encoded response, in ms; 0 if it has none.
pub(crate) fn throttle_time<L>(request: &Request, frame: &Frame<L>) -> i32 {
    let [Chunk::Bytes(bytes)] = frame.chunks.as_slice() else {
        return 0;
    };
    let field =
        throttle_time_position(request, bytes).and_then(|at| bytes.get(at..)?.first_chunk());
    field.map_or(0, |field| i32::from_be_bytes(*field))
}

/// Returns the byte position of `throttle_time_ms` in a response frame, if it has that field.
fn throttle_time_position(request: &Request, frame: &Bytes) -> Option<usize> {
    let api = request.api;
    let version = request.version;
    let mut decoder = Decoder::new(frame.slice(LENGTH_BYTES.min(frame.len())..));
    if request.context.envelope.is_some() {
        ResponseHeader::decode(&mut decoder, ApiKey::Envelope.response_header_version(0)).ok()?;
        ApiKey::Envelope
            .response()?
            .find(&mut decoder, 0, "ResponseData")?;
        // The length of the wrapped response; 0 if the envelope holds only an error.
        decoder.varint().ok().filter(|length| *length > 0)?;
    }

    ResponseHeader::decode(&mut decoder, api.response_header_version(version)).ok()?;
    Some(
        api.response()?
            .find(&mut decoder, version, "ThrottleTimeMs")?
            + LENGTH_BYTES,
    )
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::produce_response::{
        PartitionProduceResponse, ProduceResponse, TopicProduceResponse,
    };
    use ottla_protocol::messages::{
        ApiVersionsResponse, EnvelopeResponse, HeartbeatResponse, SaslHandshakeResponse,
    };
    use ottla_protocol::{ErrorCode, Response};

    use super::*;
    use crate::request::RequestContext;

    fn request(api: ApiKey, version: i16) -> Request {
        let context = RequestContext::anonymous("PLAINTEXT", "/127.0.0.1");
        Request {
            id: 0,
            api,
            version,
            correlation_id: 7,
            context,
            amendment: None,
        }
    }

    /// Returns the response with its throttle time set to 1,234 ms.
    fn told<R: Response>(version: i16, answer: &R) -> R {
        let request = request(R::API_KEY, version);
        let frame = set_throttle_time(&request, request.respond::<R, ()>(answer, []), 1_234);
        let [Chunk::Bytes(bytes)] = frame.chunks.as_slice() else {
            panic!("one piece")
        };
        assert_eq!(bytes.len(), frame.len);
        let mut decoder = Decoder::new(bytes.slice(LENGTH_BYTES..));
        let header =
            ResponseHeader::decode(&mut decoder, R::API_KEY.response_header_version(version));
        assert_eq!(header.expect("a header").correlation_id, 7);
        R::decode(&mut decoder, version).expect("an answer")
    }

    #[test]
    fn it_is_said_wherever_it_stands() {
        for version in 0..=4 {
            let expected = if version >= 1 { 1_234 } else { 0 };
            assert_eq!(
                told(version, &HeartbeatResponse::default()).throttle_time_ms,
                expected
            );
            assert_eq!(
                told(version, &ApiVersionsResponse::default()).throttle_time_ms,
                expected
            );
        }

        let partition = PartitionProduceResponse {
            error_message: Some("why".into()),
            ..Default::default()
        };
        let topic = TopicProduceResponse {
            name: "topic".into(),
            partition_responses: vec![partition; 3],
            ..Default::default()
        };
        let answer = ProduceResponse {
            responses: vec![topic],
            ..Default::default()
        };
        assert_eq!(
            told(12, &answer),
            ProduceResponse {
                throttle_time_ms: 1_234,
                ..answer
            }
        );
        assert_eq!(
            told(1, &SaslHandshakeResponse::default()),
            SaslHandshakeResponse::default()
        );
    }

    #[test]
    fn it_is_said_in_an_envelope() {
        let mut request = request(ApiKey::Heartbeat, 4);
        request.context.envelope = Some(9);
        let frame = request.respond::<_, ()>(&HeartbeatResponse::default(), []);
        let frame = set_throttle_time(&request, frame, 1_234);
        assert_eq!(throttle_time(&request, &frame), 1_234);

        let [Chunk::Bytes(bytes)] = frame.chunks.as_slice() else {
            panic!("one piece")
        };

        // Both begin with a correlation id and tagged fields, the envelope with its length as well.
        let envelope =
            EnvelopeResponse::decode(&mut Decoder::new(bytes.slice(9..)), 0).expect("an envelope");
        let inner = envelope.response_data.expect("an answer").slice(5..);
        let answer = HeartbeatResponse::decode(&mut Decoder::new(inner), 4).expect("an answer");
        assert_eq!(
            answer,
            HeartbeatResponse {
                throttle_time_ms: 1_234,
                error_code: 0
            }
        );

        let refusal = request.refuse_envelope::<()>(ErrorCode::NotController);
        assert_eq!(
            throttle_time(&request, &set_throttle_time(&request, refusal, 1_234)),
            0
        );
    }
}

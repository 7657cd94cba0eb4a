//! One request on its way through a connection, and how its response becomes a frame.

use std::fmt::Display;

use bytes::Bytes;
use ottla_protocol::messages::EnvelopeRequest;
use ottla_protocol::{
    ApiKey, Decoder, Encoder, ErrorCode, Piece, Request as RequestMessage, RequestHeader,
    Response as ResponseMessage, encode_response,
};

use super::api::{self, Supported};
use super::gate::Amendment;
use crate::controller::Received;
use crate::machine::{Chunk, Frame};
use crate::request::bounds::{self, ELEMENTS_MAX, MESSAGE_BYTES_MAX};
use crate::request::{RequestContext, envelope};

/// The room that the encoding of a response starts with, which most need not outgrow.
const USUAL_RESPONSE_BYTES: usize = 256;

/// A request's header and client context, as every handler gets them.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// Number of the request on its connection.
    pub id: u64,
    pub api: ApiKey,
    pub version: i16,
    /// The correlation id, which the response repeats.
    pub correlation_id: i32,
    pub context: RequestContext,
    /// The changes that the ACLs make to the response, if any.
    pub(crate) amendment: Option<Amendment>,
}

/// The outcome of parsing a Kafka request's header: a request to serve, a request to answer with an
/// error, or a reason to close the connection.
#[derive(Debug)]
pub(crate) enum Parsed {
    /// A request of a supported version, and its undecoded body.
    Request(Request, Bytes),
    /// ApiVersions of an unsupported version, which gets an error response of version 0 (KIP-511).
    UnsupportedApiVersions(Request),
    /// An envelope whose inner request is unreadable or may not be forwarded; it gets this error.
    RefusedEnvelope(Request, ErrorCode),
    /// A frame that gets no response, with the reason for closing the connection.
    Refused(String),
}

/// Parses a request frame's header, and checks its API and version against `apis`. Returns the
/// request with its undecoded body, or the reason why it is refused.
pub(crate) fn parse(
    frame: Bytes,
    id: u64,
    context: &RequestContext,
    apis: &'static [Supported],
) -> Parsed {
    let mut input = Decoder::new(frame);
    let (api, header) = match ottla_protocol::decode_request_header(&mut input) {
        Ok(read) => read,
        Err(error) => return Parsed::Refused(format!("a request's header: {error}")),
    };
    let RequestHeader {
        request_api_version: version,
        correlation_id,
        client_id,
        ..
    } = header;
    let Some(Supported { min, max, .. }) = api::find(apis, api) else {
        return Parsed::Refused(format!("{api} is not enabled here"));
    };

    let context = RequestContext {
        client_id: client_id.map(|id| id.detached()),
        ..context.clone()
    };
    let request = Request {
        id,
        api,
        version,
        correlation_id,
        context,
        amendment: None,
    };
    if (*min..=*max).contains(&version) {
        return match api {
            ApiKey::Envelope => parse_envelope(request, input.rest(), apis),
            _ => Parsed::Request(request, input.rest()),
        };
    }

    match api {
        ApiKey::ApiVersions => Parsed::UnsupportedApiVersions(Request {
            version: 0,
            ..request
        }),
        _ => Parsed::Refused(request.refusal()),
    }
}

/// Parses the forwarded request inside an Envelope request, and refuses a nested Envelope. If the
/// Envelope itself cannot be decoded, the connection is closed.
fn parse_envelope(mut outer: Request, body: Bytes, apis: &'static [Supported]) -> Parsed {
    let asked: EnvelopeRequest = match outer.decode(body) {
        Ok(asked) => asked,
        Err(reason) => return Parsed::Refused(reason),
    };
    if asked.request_data.starts_with(crate::zookeeper::wire::MARK) {
        outer.context.envelope = Some(outer.correlation_id);
        return Parsed::Request(
            outer,
            asked
                .request_data
                .slice(crate::zookeeper::wire::MARK.len()..),
        );
    }

    let opened = envelope::open(asked, outer.correlation_id, &outer.context);
    outer.context.envelope = Some(outer.correlation_id);
    let (frame, context) = match opened {
        Ok(opened) => opened,
        Err(error) => return Parsed::RefusedEnvelope(outer, error),
    };
    let key = frame
        .get(..2)
        .and_then(|key| key.try_into().ok())
        .map(i16::from_be_bytes);

    match key.and_then(ApiKey::from_key) {
        Some(api) if !envelope::is_forwardable(api) => {
            Parsed::RefusedEnvelope(outer, ErrorCode::InvalidRequest)
        }
        _ => match parse(frame, outer.id, &context, apis) {
            Parsed::Refused(_) => Parsed::RefusedEnvelope(outer, envelope::UNREADABLE),
            parsed => parsed,
        },
    }
}

impl Request {
    /// Returns the error message which says that this version of the request is not enabled.
    pub(crate) fn refusal(&self) -> String {
        format!("{} v{} is not enabled here", self.api, self.version)
    }

    /// Builds the error response to an Envelope request, in which another node has forwarded a
    /// client's request. The forwarded request is not handled.
    pub(crate) fn refuse_envelope<L>(&self, error: ErrorCode) -> Frame<L> {
        self.close_envelope(Err(error))
    }

    /// Builds the Envelope response to a request that a broker has forwarded. `inner` is the
    /// encoded response for the client, or an error.
    pub(crate) fn close_envelope<L>(&self, inner: Result<Bytes, ErrorCode>) -> Frame<L> {
        let correlation_id = self.context.envelope.unwrap_or(self.correlation_id);
        match envelope::close(correlation_id, inner) {
            Some(output) => frame(output, []),
            None => Frame {
                chunks: Vec::new(),
                len: 0,
            },
        }
    }

    /// Decodes the request's body. Rejects a request that would be too costly to handle: one with
    /// too many array elements, or with very long names that each have many elements. On an error,
    /// the caller should close the connection.
    pub(crate) fn decode<M: RequestMessage>(&self, body: Bytes) -> Result<M, String> {
        let refusal = |error: &dyn Display| format!("{} v{}: {error}", self.api, self.version);
        let bytes = body.len();
        let mut input = Decoder::new(body).with_elements_max(ELEMENTS_MAX);
        let asked = M::decode(&mut input, self.version).map_err(|error| refusal(&error))?;
        bounds::check_names(&asked, bytes).map_err(|error| refusal(&error))?;
        Ok(asked)
    }

    /// Encodes the response to this request as a frame. `slices` supplies the data of each
    /// [`ottla_protocol::Records::Slice`], in order. If the ACLs forbid the response or the
    /// request's version cannot encode it, returns an empty frame instead of panicking. Sending
    /// that frame closes the connection.
    pub(crate) fn respond<M: ResponseMessage, L>(
        &self,
        response: &M,
        slices: impl IntoIterator<Item = L>,
    ) -> Frame<L> {
        let amended = self
            .amendment
            .as_ref()
            .map(|amendment| amendment.apply(&self.context, response));
        let Some(response) = amended.as_ref().map_or(Some(response), Option::as_ref) else {
            return Frame {
                chunks: Vec::new(),
                len: 0,
            };
        };

        let mut output = self.encode(response);
        // Only a response that is long or has failed can have too many or too long messages.
        let is_short = |output: &Encoder| output.len() <= MESSAGE_BYTES_MAX;
        if !output.as_ref().is_some_and(is_short)
            && let Some(shorter) = bounds::with_fewer_messages(response, self.version)
        {
            output = self.encode(&shorter);
        }
        let Some(output) = output else {
            return Frame {
                chunks: Vec::new(),
                len: 0,
            };
        };

        let Some(correlation_id) = self.context.envelope else {
            return frame(output, slices);
        };
        let packed = output
            .into_bytes()
            .ok()
            .and_then(|inner| envelope::close(correlation_id, Ok(inner)));
        packed.map_or(
            Frame {
                chunks: Vec::new(),
                len: 0,
            },
            |output| frame(output, []),
        )
    }

    /// Returns `None` if the response does not fit the request's version.
    fn encode<M: ResponseMessage>(&self, response: &M) -> Option<Encoder> {
        let mut output = Encoder::with_capacity(USUAL_RESPONSE_BYTES);
        encode_response(&mut output, self.version, self.correlation_id, response).ok()?;
        Some(output)
    }
}

impl Received for Request {
    fn context(&self) -> &RequestContext {
        &self.context
    }

    fn read<M: RequestMessage>(&self, body: Bytes) -> Result<M, String> {
        self.decode(body)
    }

    fn frame<M: ResponseMessage, L>(&self, response: &M) -> Frame<L> {
        self.respond(response, [])
    }
}

/// Assembles a response frame from the encoded bytes in `output` and the record data in `slices`.
/// To avoid copying records, the encoder leaves placeholders, which the log slices fill in order.
fn frame<L>(output: Encoder, slices: impl IntoIterator<Item = L>) -> Frame<L> {
    let len = output.len();
    let mut slices = slices.into_iter();
    let chunk = |piece| match piece {
        Piece::Bytes(bytes) => Some(Chunk::Bytes(bytes)),
        Piece::Slice { .. } => slices.next().map(Chunk::Slice),
    };
    Frame {
        chunks: output.into_pieces().into_iter().filter_map(chunk).collect(),
        len,
    }
}

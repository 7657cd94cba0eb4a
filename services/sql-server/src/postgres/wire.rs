//! Reads and writes the messages of one connection, with size limits, and defines its errors.

use std::fmt::Display;
use std::io;

use bytes::BytesMut;
use ottla_link::tls::Acceptor;
use ottla_link::transport::Transport;
use ottla_sql::ErrorKind;
use ottla_sql::syntax::Dialect;
use pgwire::messages::response::{ErrorResponse, NoticeResponse};
use pgwire::messages::{
    DecodeContext, PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend,
    ProtocolVersion,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::types::FormatSettings;
use crate::error::{Code, Error};
use ottla_sql::printer::shown_lines;

const MESSAGE_BYTES_MAX: usize = 2 << 20;
/// Responses are flushed when they reach this size, or before waiting for the client.
const FLUSH_BYTES: usize = 64 << 10;
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
const GSS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 48];

/// A client's socket, with buffers for encoding and decoding messages.
pub(super) struct MessageStream {
    transport: Transport,
    pub(super) is_encrypted: bool,
    pub(super) style: FormatSettings,
    decoding: DecodeContext,
    input: BytesMut,
    output: BytesMut,
}

/// An error with its SQLSTATE.
#[derive(Debug)]
pub(super) struct PostgresError {
    state: &'static str,
    /// A more specific SQLSTATE, which replaces `state` in the dialect `postgres`.
    exact_state: Option<&'static str>,
    pub(super) message: String,
}

impl MessageStream {
    /// Sets up the message stream for a new PostgreSQL client. It first answers any requests for
    /// encryption: TLS is started if `tls` is given, and GSSAPI is declined.
    pub(super) async fn accept(
        mut stream: TcpStream,
        tls: Option<&Acceptor>,
        dialect: Dialect,
    ) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        let mut first = [0; 8];
        let (transport, input) = loop {
            stream.read_exact(&mut first).await?;
            match (first, tls) {
                (SSL_REQUEST, Some(tls)) => {
                    stream.write_all(b"S").await?;
                    break (tls.accept(stream).await?.0, BytesMut::new());
                }
                (SSL_REQUEST | GSS_REQUEST, _) => stream.write_all(b"N").await?,
                _ => break (Transport::plain(stream), BytesMut::from(&first[..])),
            }
        };

        let mut decoding = DecodeContext::new(ProtocolVersion::PROTOCOL3_0);
        decoding.awaiting_frontend_ssl = false;
        Ok(Self {
            is_encrypted: transport.writer.is_encrypted(),
            style: FormatSettings {
                dialect,
                ..FormatSettings::default()
            },
            transport,
            decoding,
            input,
            output: BytesMut::new(),
        })
    }

    /// Returns the client's next message. Flushes all responses before waiting for it.
    pub(super) async fn receive(&mut self) -> Result<Frontend, PostgresError> {
        self.flush_if_full().await?;
        loop {
            if let Some(message) = Frontend::decode(&mut self.input, &self.decoding)
                .map_err(PostgresError::protocol)?
            {
                self.decoding.awaiting_frontend_startup = false;
                return Ok(message);
            }

            if self.input.len() >= MESSAGE_BYTES_MAX {
                return Err(PostgresError::protocol(format!(
                    "A message has at most {MESSAGE_BYTES_MAX} bytes."
                )));
            }
            self.flush().await?;
            self.read().await?;
        }
    }

    /// Waits until the client disconnects, buffering any messages that it sends meanwhile.
    pub(super) async fn closed(&mut self) -> PostgresError {
        while self.input.len() < MESSAGE_BYTES_MAX {
            if let Err(failure) = self.read().await {
                return failure;
            }
        }
        std::future::pending().await
    }

    /// Reads more bytes into the input buffer, and fails if the client has closed the connection.
    async fn read(&mut self) -> Result<(), PostgresError> {
        self.input.reserve(8 << 10);
        match self.transport.reader.read_buf(&mut self.input).await? {
            0 => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            _ => Ok(()),
        }
    }

    /// Buffers a message until the next flush.
    pub(super) fn send(&mut self, message: Backend) {
        // Only a message beyond the protocol's sizes fails, and an error is cut to fit.
        _ = message.encode(&mut self.output);
    }

    /// Buffers a `NoticeResponse` for the client.
    pub(super) fn notice(&mut self, sentence: &str) {
        self.send(Backend::NoticeResponse(NoticeResponse::new(error_fields(
            "NOTICE", "00000", sentence,
        ))));
    }

    /// Buffers an `ErrorResponse` for the client.
    pub(super) fn error(&mut self, failure: &PostgresError) {
        let severity = if failure.is_fatal() { "FATAL" } else { "ERROR" };
        let state = match failure.exact_state {
            Some(state) if self.style.dialect == Dialect::Postgres => state,
            _ => failure.state,
        };
        self.send(Backend::ErrorResponse(ErrorResponse::new(error_fields(
            severity,
            state,
            &failure.message,
        ))));
    }

    /// Sends and flushes an error before the connection closes. Always returns `None`, for the
    /// caller to pass on.
    pub(super) async fn send_final_error<T>(&mut self, failure: &PostgresError) -> Option<T> {
        self.error(failure);
        _ = self.flush().await;
        None
    }

    /// Sends the buffered output to the client if it has reached `FLUSH_BYTES`.
    pub(super) async fn flush_if_full(&mut self) -> Result<(), PostgresError> {
        if self.output.len() < FLUSH_BYTES {
            Ok(())
        } else {
            self.flush().await
        }
    }

    pub(super) async fn flush(&mut self) -> Result<(), PostgresError> {
        self.transport
            .writer
            .write_all_buf(&mut self.output)
            .await?;
        Ok(self.transport.writer.flush().await?)
    }
}

/// Builds the fields of a PostgreSQL `ErrorResponse` or `NoticeResponse`, each with its one-byte
/// code. `state` is the SQLSTATE. The message is cut to 4,000 characters.
fn error_fields(severity: &str, state: &str, message: &str) -> Vec<(u8, String)> {
    let message = format!("{:.4000}", shown_lines(message));
    vec![
        (b'S', severity.into()),
        (b'V', severity.into()),
        (b'C', state.into()),
        (b'M', message),
    ]
}

impl PostgresError {
    /// Creates an error with the SQLSTATE code `state` and a message.
    pub(super) fn new(state: &'static str, message: impl Display) -> Self {
        Self {
            state,
            exact_state: None,
            message: message.to_string(),
        }
    }

    /// Creates a "feature not supported" error, with SQLSTATE `0A000`.
    pub(super) fn unsupported(message: impl Display) -> Self {
        Self::new("0A000", message)
    }

    /// Creates a protocol violation error.
    pub(super) fn protocol(message: impl Display) -> Self {
        Self::new("08P01", message)
    }

    /// Checks whether the error closes the connection, as connection and authentication errors do.
    pub(super) fn is_fatal(&self) -> bool {
        self.state.starts_with("08") || self.state.starts_with("28")
    }
}

impl From<io::Error> for PostgresError {
    fn from(error: io::Error) -> Self {
        Self::new("08006", error)
    }
}

impl From<ottla_sql::Error> for PostgresError {
    fn from(error: ottla_sql::Error) -> Self {
        Error::from(error).into()
    }
}

impl From<Error> for PostgresError {
    fn from(error: Error) -> Self {
        let state = match (error.cause.as_ref().map(ottla_sql::Error::kind), error.code) {
            (Some(ErrorKind::Syntax), _) => "42601",
            (Some(ErrorKind::Unknown), _) => "42704",
            (Some(ErrorKind::NotBuilt), _) => "0A000",
            (Some(ErrorKind::Limit), _) => "54000",
            (_, Code::Unauthorized) => "28P01",
            (_, Code::Forbidden) => "42501",
            (_, Code::TooManyPushQueries | Code::TooManyRequests) => "53400",
            (_, Code::Server | Code::Unavailable) => "58000",
            _ => "42000",
        };
        Self {
            exact_state: error.cause.as_ref().and_then(ottla_sql::Error::state),
            ..Self::new(state, error)
        }
    }
}

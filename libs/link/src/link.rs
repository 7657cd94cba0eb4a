//! One connection to a broker or controller: TCP, TLS, the login, then frames both ways.
//!
//! Nodes, tools and tunnels all open their connections here. A link re-authenticates before its
//! session expires (KIP-368), between two frames, so the link's owner does not notice.

use std::io;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use ottla_auth::jaas::{self, Module};
use ottla_auth::login::{Login, Progress};
use ottla_auth::{Keys, SecurityProtocol};
use ottla_client::network::Target;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::credentials::{Source, jaas_file};
use crate::tls::Connector;
use crate::transport::{Reader, Transport, Writer};
use ottla_process::nonce;
use ottla_process::tasks::BoxFuture;

/// How long each step of opening may take (`socket.connection.setup.timeout.ms`).
pub(crate) const SETUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a re-authentication. It is long because its response follows those of earlier
/// requests, which may wait for records.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(60);
/// The largest response that is read from another node: a full fetch response, with room to spare.
pub const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// Bytes read at a time.
const READ_BYTES: usize = 64 << 10;

static ROUTES: OnceLock<Vec<[(String, u16); 2]>> = OnceLock::new();

/// The TLS and SASL settings with which connections to brokers are opened. The default is
/// plaintext, without a login.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    pub tls: Option<Connector>,
    pub login: Option<Source>,
}

/// The sending half of a connection to a broker or controller.
#[derive(Debug)]
pub struct Sender {
    writer: Writer,
    /// The credentials for the next re-authentication, and the time when it is due.
    renewal: Option<(Source, Instant)>,
    login_answers: mpsc::Receiver<Bytes>,
    /// Whether `try_send` has left a frame unfinished, so that no re-authentication may come next.
    is_within_frame: bool,
}

/// The receiving half of a connection to a broker. Its owner must keep reading from it, or a SASL
/// re-authentication cannot complete.
#[derive(Debug)]
pub struct Receiver {
    reader: Reader,
    buffer: BytesMut,
    /// Passes SASL responses to the sending half. `None` if the link does not log in.
    login_answers: Option<mpsc::Sender<Bytes>>,
}

/// The error of a login that was refused permanently, with its message.
#[derive(Debug)]
struct LoginRefused(String);

impl Dialer {
    /// Creates a dialer from a Kafka client's TLS and SASL settings. `section` has the login
    /// modules of the JAAS file's `KafkaClient` section.
    pub fn of_client(keys: &Keys, section: &[Module]) -> Result<Self, String> {
        const KEY: &str = "security.protocol";
        let protocol = SecurityProtocol::parse(keys.get(KEY).unwrap_or("PLAINTEXT"));
        let protocol = protocol.ok_or_else(|| {
            keys.blame(KEY, "it is one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL")
        })?;
        let mut dialer = Self::default();
        if protocol.has_tls() {
            dialer.tls = Some(Connector::new(keys)?);
        }
        if protocol.has_sasl() {
            dialer.login = Some(Source::new(keys, "sasl.mechanism", section)?);
        }
        Ok(dialer)
    }

    /// Creates a dialler, which opens connections to brokers, from a Kafka client's settings. If
    /// SASL is used without `sasl.jaas.config`, the login comes from the JAAS file named in the
    /// environment variable `KAFKA_OPTS`.
    pub fn of_program(keys: &Keys) -> Result<Self, String> {
        let logs_in = keys
            .get("security.protocol")
            .is_some_and(|protocol| protocol.to_ascii_uppercase().starts_with("SASL"));
        let file = if logs_in && keys.get(jaas::KEY).is_none() {
            jaas_file()?
        } else {
            jaas::File::default()
        };
        Self::of_client(keys, file.section("KafkaClient"))
    }

    /// Tells whether the connections that this dialer opens use neither TLS nor a login.
    pub fn is_plain(&self) -> bool {
        self.tls.is_none() && self.login.is_none()
    }

    /// Connects, then does the TLS handshake and the login if they are configured.
    pub async fn open(&self, target: &Target) -> io::Result<(Sender, Receiver)> {
        self.secure(connect(target).await?, target).await
    }

    /// Does the TLS handshake and the login, if they are configured, on an open TCP connection.
    pub async fn secure(
        &self,
        stream: TcpStream,
        target: &Target,
    ) -> io::Result<(Sender, Receiver)> {
        let transport = handshake(stream, target, self.tls.as_ref()).await?;
        let (mut sender, mut receiver) = halves(transport);
        if let Some(source) = &self.login {
            let (answers, taken) = mpsc::channel(1);
            receiver.login_answers = Some(answers);
            sender.login_answers = taken;
            tokio::select! {
                biased;
                done = timeout(SETUP_TIMEOUT, sender.log_in(source.clone())) => done??,
                ended = receiver.next() => {
                    ended?;
                    return Err(io::Error::other("closed during the login: is security.protocol right?"));
                }
            }
        }
        Ok((sender, receiver))
    }
}

/// Splits an open connection into its sender and receiver, without performing a SASL login.
pub fn halves(Transport { reader, writer }: Transport) -> (Sender, Receiver) {
    let receiver = Receiver {
        reader,
        buffer: BytesMut::with_capacity(READ_BYTES),
        login_answers: None,
    };
    let sender = Sender {
        writer,
        renewal: None,
        login_answers: mpsc::channel(1).1,
        is_within_frame: false,
    };
    (sender, receiver)
}

impl Sender {
    /// Sends a frame, which has its length in front.
    pub async fn send(&mut self, frame: impl Buf) -> io::Result<()> {
        if !std::mem::take(&mut self.is_within_frame)
            && let Some((source, _)) = self.renewal.take_if(|(_, due)| *due <= Instant::now())
        {
            timeout(RENEWAL_TIMEOUT, Box::pin(self.log_in(source))).await??;
        }
        self.write(frame).await
    }

    /// Tries to send `frame` without blocking, and removes the written bytes from it. Returns true
    /// if all was sent. Otherwise pass `frame` to [`Self::send`] next, even if it is empty, to
    /// flush the stream and learn of any error.
    pub fn try_send(&mut self, frame: &mut Bytes) -> bool {
        if let Some((_, due)) = &self.renewal
            && *due <= Instant::now()
        {
            return false;
        }

        let written = self.writer.try_write(&[io::IoSlice::new(frame)]);
        frame.advance(written.unwrap_or(0));
        self.is_within_frame = !frame.is_empty() || self.writer.try_flush().is_err();
        !self.is_within_frame
    }

    /// Writes the whole frame to the connection and flushes it.
    async fn write(&mut self, mut frame: impl Buf) -> io::Result<()> {
        self.writer.write_all_buf(&mut frame).await?;
        self.writer.flush().await
    }

    /// Performs the SASL exchange, and schedules re-authentication at three quarters of the
    /// session's lifetime.
    fn log_in(&mut self, source: Source) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let failed = |sentence: String, is_final| {
                if is_final {
                    io::Error::other(LoginRefused(sentence))
                } else {
                    io::Error::other(sentence)
                }
            };
            let (credentials, is_stale) = source
                .obtain()
                .await
                .map_err(|error| failed(error.sentence, error.is_final))?;
            let (mut login, mut progress) = Login::begin(credentials, &nonce()?);

            loop {
                match progress {
                    Progress::Send(frame) => self.write(frame).await?,
                    Progress::Done(lifetime_ms) => {
                        let lifetime = u64::try_from(lifetime_ms)
                            .ok()
                            .filter(|ms| *ms > 0)
                            .map(Duration::from_millis);
                        let due = lifetime
                            .and_then(|lifetime| Instant::now().checked_add(lifetime / 4 * 3));
                        self.renewal = due.map(|due| (source, due));
                        return Ok(());
                    }
                }

                let answer = self
                    .login_answers
                    .recv()
                    .await
                    .ok_or(io::ErrorKind::UnexpectedEof)?;
                progress = login
                    .answered(answer)
                    .map_err(|sentence| failed(sentence, !is_stale))?;
            }
        })
    }
}

impl Receiver {
    /// Reads the next frame, without its length prefix. Returns `None` when the connection closes.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            let Some(frame) = self.take_frame()? else {
                if self.reader.read_buf(&mut self.buffer).await? == 0 {
                    return Ok(None);
                }
                continue;
            };
            let Some(answers) = self.login_answers.as_ref() else {
                return Ok(Some(frame));
            };
            if !Login::is_answer(&frame) {
                return Ok(Some(frame));
            }

            // A broker closes the connection after a refused login. Wait until the sender has taken
            // the response, so that the refusal is reported and not the close.
            if answers.send(frame).await.is_ok() {
                let _ = answers.reserve().await;
            }
        }
    }

    /// Takes the next frame from the buffer, without its length prefix; `None` if it is still
    /// incomplete.
    fn take_frame(&mut self) -> io::Result<Option<Bytes>> {
        let Some(prefix) = self.buffer.first_chunk::<4>() else {
            return Ok(None);
        };
        let len = usize::try_from(u32::from_be_bytes(*prefix))
            .ok()
            .filter(|len| *len <= RESPONSE_BYTES_MAX);
        let len = len.ok_or_else(|| match prefix {
            [0x15, 3, ..] => io::Error::other(rustls::Error::General(
                "this listener speaks TLS: set security.protocol".into(),
            )),
            _ => io::Error::other("not a Kafka broker: the length of its response makes no sense"),
        })?;
        if self.buffer.len() < 4 + len {
            self.buffer.reserve(4 + len - self.buffer.len());
            return Ok(None);
        }
        self.buffer.advance(4);
        Ok(Some(self.buffer.split_to(len).freeze()))
    }
}

/// Returns whether the error is a permanent refusal of the SASL login, as opposed to a network or
/// TLS failure.
pub fn is_refused_login(error: &io::Error) -> bool {
    error
        .get_ref()
        .is_some_and(|cause| cause.is::<LoginRefused>())
}

/// Describes `error` if it is a refused login or a TLS failure, which a retry will not fix. The
/// text begins with the name of Kafka's Java exception. Returns `None` for other errors.
pub fn refusal(error: &io::Error) -> Option<String> {
    const ERRORS: &str = "org.apache.kafka.common.errors";
    let cause = error.get_ref()?;
    if cause.is::<LoginRefused>() {
        return Some(format!("{ERRORS}.SaslAuthenticationException: {cause}"));
    }
    let sentence = crate::tls::in_words(cause.downcast_ref()?);
    Some(format!(
        "{ERRORS}.SslAuthenticationException: SSL handshake failed: {sentence}"
    ))
}

/// Connects, and does the TLS handshake if `tls` is given.
pub async fn transport(target: &Target, tls: Option<&Connector>) -> io::Result<Transport> {
    handshake(connect(target).await?, target, tls).await
}

/// Performs the TLS handshake if there is a connector, or else wraps the stream as plaintext.
pub(crate) async fn handshake(
    stream: TcpStream,
    target: &Target,
    tls: Option<&Connector>,
) -> io::Result<Transport> {
    match tls {
        Some(tls) => timeout(SETUP_TIMEOUT, tls.connect(stream, &target.host)).await?,
        None => Ok(Transport::plain(stream)),
    }
}

/// Redirects this process's outgoing connections. Each route is `[requested, actual]`, both a host
/// and port. TLS still verifies the requested host name.
pub fn set_routes(routes: Vec<[(String, u16); 2]>) {
    _ = ROUTES.set(routes);
}

/// Opens a TCP connection, trying each of the host's addresses in turn. Fails with
/// `ConnectionRefused` if all usable addresses refuse. An address may be unusable because its
/// family is unavailable, as when `localhost` resolves to IPv6 on a machine without it.
pub async fn connect(target: &Target) -> io::Result<TcpStream> {
    let named = (target.host.to_string(), target.port);
    let routes = ROUTES.get().map_or(&[][..], Vec::as_slice);
    let routed = match routes.iter().find(|[from, _]| *from == named) {
        Some([_, to]) => to.clone(),
        None => named,
    };

    let mut failures = Vec::new();
    for address in timeout(SETUP_TIMEOUT, lookup_host(routed)).await?? {
        match timeout(SETUP_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => {
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            Ok(Err(error)) => failures.push(error),
            Err(elapsed) => failures.push(elapsed.into()),
        }
    }

    let failure = failures.into_iter().max_by_key(|error| match error.kind() {
        io::ErrorKind::AddrNotAvailable => 0,
        io::ErrorKind::ConnectionRefused => 1,
        _ => 2,
    });
    Err(failure.unwrap_or_else(|| io::Error::other("the name has no address")))
}

impl std::fmt::Display for LoginRefused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for LoginRefused {}

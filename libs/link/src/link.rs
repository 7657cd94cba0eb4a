//! One connection to a broker or controller: TCP, TLS, the login, then frames both ways.
//!
//! Nodes, tools and tunnels all open theirs here. The login is renewed before its session ends
//! (KIP-368), between two frames of the link's owner, which notices nothing.

use std::io;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use ottla_auth::Keys;
use ottla_auth::SecurityProtocol;
use ottla_auth::jaas::{self, Module};
use ottla_auth::login::{Login, Progress};
use ottla_client::network::Target;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::credentials::{Source, jaas_file};
use crate::process::nonce;
use crate::tls::Connector;
use crate::transport::{Reader, Transport, Writer};

/// How long each step of opening may take (`socket.connection.setup.timeout.ms`).
pub(crate) const SETUP_TIMEOUT: Duration = Duration::from_secs(10);
/// A renewed login is answered after the requests before it, which may wait for records.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest response of another node that is read: what it may answer to a fetch, and room beside
/// it.
pub const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// Bytes read at a time.
const READ_BYTES: usize = 64 << 10;

static ROUTES: OnceLock<Vec<[(String, u16); 2]>> = OnceLock::new();

/// How links are secured. The default is in the clear, without a login.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    pub tls: Option<Connector>,
    pub login: Option<Source>,
}

/// The sending half of a link.
#[derive(Debug)]
pub struct Sender {
    writer: Writer,
    /// The next login, and when it is due.
    renewal: Option<(Source, Instant)>,
    login_answers: mpsc::Receiver<Bytes>,
}

/// The receiving half. It has to be read for a login to be renewed.
#[derive(Debug)]
pub struct Receiver {
    reader: Reader,
    buffer: BytesMut,
    /// `None` where the link has no login of its own.
    login_answers: Option<mpsc::Sender<Bytes>>,
}

/// The other side has refused a login, with this sentence.
#[derive(Debug)]
struct Refused(String);

impl Dialer {
    /// By the keys of a client; `section` is `KafkaClient` of the JAAS file.
    pub fn of_client(keys: &Keys, section: &[Module]) -> Result<Self, String> {
        const KEY: &str = "security.protocol";
        let protocol = SecurityProtocol::parse(keys.get(KEY).unwrap_or("PLAINTEXT"));
        let protocol = protocol
            .ok_or_else(|| keys.blame(KEY, "it is one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL"))?;
        Ok(Self {
            tls: protocol.has_tls().then(|| Connector::new(keys)).transpose()?,
            login: protocol.has_sasl().then(|| Source::new(keys, "sasl.mechanism", section)).transpose()?,
        })
    }

    /// The same with the JAAS file that `KAFKA_OPTS` names.
    pub fn of_program(keys: &Keys) -> Result<Self, String> {
        let logs_in =
            keys.get("security.protocol").is_some_and(|it| it.to_ascii_uppercase().starts_with("SASL"));
        let file =
            if logs_in && keys.get(jaas::KEY).is_none() { jaas_file()? } else { jaas::File::default() };
        Self::of_client(keys, file.section("KafkaClient"))
    }

    /// Whether links have neither TLS nor a login.
    pub fn is_plain(&self) -> bool {
        self.tls.is_none() && self.login.is_none()
    }

    /// A link that is ready for its owner's frames.
    pub async fn open(&self, target: &Target) -> io::Result<(Sender, Receiver)> {
        self.secure(connect(target).await?, target).await
    }

    /// The same over a connection that stands.
    pub async fn secure(&self, stream: TcpStream, target: &Target) -> io::Result<(Sender, Receiver)> {
        let (mut sender, mut receiver) = halves(shake_hands(stream, target, self.tls.as_ref()).await?);
        if let Some(source) = &self.login {
            let (answers, taken) = mpsc::channel(1);
            (receiver.login_answers, sender.login_answers) = (Some(answers), taken);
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

/// A link without a login over a connection that stands.
pub fn halves(Transport { reader, writer }: Transport) -> (Sender, Receiver) {
    let receiver = Receiver { reader, buffer: BytesMut::with_capacity(READ_BYTES), login_answers: None };
    (Sender { writer, renewal: None, login_answers: mpsc::channel(1).1 }, receiver)
}

impl Sender {
    /// Sends a frame, which has its length in front.
    pub async fn send(&mut self, frame: impl Buf) -> io::Result<()> {
        if let Some((source, _)) = self.renewal.take_if(|(_, due)| *due <= Instant::now()) {
            timeout(RENEWAL_TIMEOUT, Box::pin(self.log_in(source))).await??;
        }
        self.write(frame).await
    }

    async fn write(&mut self, mut frame: impl Buf) -> io::Result<()> {
        self.writer.write_all_buf(&mut frame).await?;
        self.writer.flush().await
    }

    async fn log_in(&mut self, source: Source) -> io::Result<()> {
        let failed = |sentence: String, is_final| match is_final {
            true => io::Error::other(Refused(sentence)),
            false => io::Error::other(sentence),
        };
        let (credentials, is_stale) =
            source.obtain().await.map_err(|error| failed(error.sentence, error.is_final))?;
        let (mut login, mut progress) = Login::begin(credentials, &nonce()?);
        loop {
            match progress {
                Progress::Send(frame) => self.write(frame).await?,
                Progress::Done(lifetime_ms) => {
                    let lifetime =
                        u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
                    let due = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime / 4 * 3));
                    self.renewal = due.map(|due| (source, due));
                    return Ok(());
                }
            }
            let answer = self.login_answers.recv().await.ok_or(io::ErrorKind::UnexpectedEof)?;
            progress = login.answered(answer).map_err(|sentence| failed(sentence, !is_stale))?;
        }
    }
}

impl Receiver {
    /// The next frame without its length; `None` at the end of the connection.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            let Some(frame) = self.take_frame()? else {
                if self.reader.read_buf(&mut self.buffer).await? == 0 {
                    return Ok(None);
                }
                continue;
            };
            let Some(answers) = self.login_answers.as_ref().filter(|_| Login::is_answer(&frame)) else {
                return Ok(Some(frame));
            };
            // A refusal is followed by the end of the connection, which must not overtake it.
            if answers.send(frame).await.is_ok() {
                let _ = answers.reserve().await;
            }
        }
    }

    fn take_frame(&mut self) -> io::Result<Option<Bytes>> {
        let Some(prefix) = self.buffer.first_chunk::<4>() else { return Ok(None) };
        let len = usize::try_from(u32::from_be_bytes(*prefix)).ok().filter(|len| *len <= RESPONSE_BYTES_MAX);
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

/// Whether the other side has refused the login itself.
#[doc(hidden)]
pub fn is_refused_login(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<Refused>())
}

/// Of an error that trying again will not mend, Kafka's exception with its sentence.
pub fn refusal(error: &io::Error) -> Option<String> {
    const ERRORS: &str = "org.apache.kafka.common.errors";
    let cause = error.get_ref()?;
    if cause.is::<Refused>() {
        return Some(format!("{ERRORS}.SaslAuthenticationException: {cause}"));
    }
    let sentence = crate::tls::in_words(cause.downcast_ref()?);
    Some(format!("{ERRORS}.SslAuthenticationException: SSL handshake failed: {sentence}"))
}

/// Connects, and shakes hands if there is TLS.
pub async fn transport(target: &Target, tls: Option<&Connector>) -> io::Result<Transport> {
    shake_hands(connect(target).await?, target, tls).await
}

pub(crate) async fn shake_hands(
    stream: TcpStream,
    target: &Target,
    tls: Option<&Connector>,
) -> io::Result<Transport> {
    match tls {
        Some(tls) => timeout(SETUP_TIMEOUT, tls.connect(stream, &target.host)).await?,
        None => Ok(Transport::plain(stream)),
    }
}

/// This process reaches the first address of each pair at the second. TLS still checks the first.
#[doc(hidden)]
pub fn set_routes(routes: Vec<[(String, u16); 2]>) {
    _ = ROUTES.set(routes);
}

/// Tries every address of a name. The connection counts as refused if all of them refuse it, but
/// for those of a kind that this machine has not: `localhost` may have one of IPv6 where there is
/// no IPv6.
pub async fn connect(target: &Target) -> io::Result<TcpStream> {
    let mut failures = Vec::new();
    let named = (target.host.to_string(), target.port);
    let routed =
        ROUTES.get().and_then(|routes| Some(routes.iter().find(|[from, _]| *from == named)?[1].clone()));
    for address in timeout(SETUP_TIMEOUT, lookup_host(routed.unwrap_or(named))).await?? {
        match timeout(SETUP_TIMEOUT, TcpStream::connect(address))
            .await
            .unwrap_or_else(|late| Err(late.into()))
        {
            Ok(stream) => return stream.set_nodelay(true).map(|()| stream),
            Err(error) => failures.push(error),
        }
    }
    let failure = failures.into_iter().max_by_key(|error| match error.kind() {
        io::ErrorKind::AddrNotAvailable => 0,
        io::ErrorKind::ConnectionRefused => 1,
        _ => 2,
    });
    Err(failure.unwrap_or_else(|| io::Error::other("the name has no address")))
}

impl std::fmt::Display for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Refused {}

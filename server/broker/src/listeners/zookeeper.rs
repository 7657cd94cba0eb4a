//! ZooKeeper's port: binding it, and reading the four letter words, which come without a frame.

use std::time::Duration;

use bytes::Bytes;
use ottla_node::config::{BrokerConfig, Listener, SecurityProtocol};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::kafka::KafkaListener;
pub(crate) use crate::security::listeners::ZOOKEEPER as LISTENER;

/// How long a client may take for its first four bytes.
const FIRST_BYTES: Duration = Duration::from_secs(10);
/// How often to poll for the rest of those bytes. Real clients send all four at once.
const FIRST_BYTES_CHECK: Duration = Duration::from_millis(5);

/// Binds the addresses in `ottla.zookeeper.listeners`, and leaves only the bound ones in `config`.
/// If the default port is taken, for example by a real ZooKeeper, the broker warns and runs without
/// that listener.
pub async fn bind(config: &mut BrokerConfig) -> Result<Vec<KafkaListener>, String> {
    let plain = config.ottla_zookeeper_listeners.clone();
    let secure = config.ottla_zookeeper_secure_listeners.clone();
    config.ottla_zookeeper_listeners.clear();
    let plain = plain
        .into_iter()
        .map(|address| (address, SecurityProtocol::Plaintext));
    let mut bound = Vec::new();

    for (address, security_protocol) in plain.chain(
        secure
            .into_iter()
            .map(|address| (address, SecurityProtocol::Ssl)),
    ) {
        let key = key(security_protocol.has_tls());
        let is_default = config.settings.is_default(key);
        let parts = address
            .rsplit_once(':')
            .and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let Some((host, port)) = parts else {
            return Err(format!("{key}={address}: it is no host:port"));
        };

        let listener = Listener {
            name: LISTENER.to_owned(),
            security_protocol,
            host: host
                .trim_start_matches('[')
                .trim_end_matches(']')
                .to_owned(),
            port,
        };

        match KafkaListener::bind(&listener, config).await {
            Ok(listener) => {
                bound.push(listener);
                if !security_protocol.has_tls() {
                    config.ottla_zookeeper_listeners.push(address);
                }
            }
            Err(error) if is_default => {
                tracing::warn!(target: "kafka.server", "no ZooKeeper: {key}={address}: {error}");
            }
            Err(error) => return Err(format!("{key}={address}: {error}")),
        }
    }
    Ok(bound)
}

/// Returns the name of the configuration key for ZooKeeper's listeners, with or without TLS.
pub(crate) fn key(has_tls: bool) -> &'static str {
    if has_tls {
        "ottla.zookeeper.secure.listeners"
    } else {
        "ottla.zookeeper.listeners"
    }
}

/// Reads a four letter word such as `ruok`. Returns `None`, and consumes nothing, if the first four
/// bytes are a frame's length. Fails if they do not arrive in time.
pub async fn word(stream: &mut TcpStream) -> std::io::Result<Option<Bytes>> {
    let mut letters = [0; 4];
    let first_bytes = async {
        loop {
            match stream.peek(&mut letters).await? {
                0 => return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof)),
                4 => return Ok(letters),
                _ => sleep(FIRST_BYTES_CHECK).await,
            }
        }
    };
    let letters = timeout(FIRST_BYTES, first_bytes).await??;
    if !letters.iter().all(u8::is_ascii_lowercase) {
        return Ok(None);
    }

    let mut taken = [0; 4];
    stream.read_exact(&mut taken).await?;
    Ok(Some(Bytes::copy_from_slice(&taken)))
}

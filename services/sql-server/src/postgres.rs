//! PostgreSQL's protocol, so that psql and the drivers of every language can ask topics.
//!
//! `pgwire` reads and writes the messages. The connection around them is our own, since that of
//! the library bounds neither a message nor the statements that a client prepares.

mod asyncpg;
mod connection;
mod copy;
mod outcome;
mod parameters;
mod setup;
mod types;
mod variables;
mod wire;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::HeaderValue;
use ottla_auth::Keys;
use ottla_http::Ends;
use ottla_http::connections::{self, Activity};
use ottla_link::credentials::basic_authorization;
use ottla_link::tls::Acceptor;
use ottla_process::panics::contain_future;
use ottla_process::seed;
use ottla_sql::syntax::Dialect;
use pgwire::messages::startup::{
    Authentication, BackendKeyData, NegotiateProtocolVersion, SecretKey, Startup,
};
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::time::timeout;

use self::connection::Connection;
pub(crate) use self::parameters::fuzz;
use self::variables::Variables;
use self::wire::{MessageStream, PostgresError};
use crate::context::Context;
use crate::keys::{
    POSTGRES_DIALECT, POSTGRES_LISTENER, POSTGRES_OPTIONAL, POSTGRES_SSL, POSTGRES_TLS,
};
use crate::lock;
use crate::server::Server;

const CONNECTIONS_MAX: usize = 256;
/// The timeout for the handshake and the login together.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The listener for clients of the PostgreSQL wire protocol, with the state that their connections
/// share.
#[derive(Debug)]
pub(crate) struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    /// The TLS acceptor. If it is set, every client must use TLS.
    tls: Option<Acceptor>,
    dialect: Dialect,
    /// Each connection's cancellation signal, by its process id and secret key.
    cancellations: Mutex<BTreeMap<(i32, i32), Arc<Notify>>>,
}

impl Listener {
    /// Binds the SQL server's listener for PostgreSQL clients. Returns `None` if no address is
    /// configured, or if binding fails and the listener is configured as optional.
    pub(crate) async fn bind(keys: &Keys) -> Result<Option<Self>, String> {
        let dialect = POSTGRES_DIALECT.get(keys, |name| name.parse().ok())?;
        let Some(address) = POSTGRES_LISTENER.get(keys) else {
            return Ok(None);
        };
        let tls = POSTGRES_TLS
            .get(keys)?
            .then(|| Acceptor::new(&keys.within(POSTGRES_SSL.name.trim_end_matches(".ssl."))))
            .transpose()?;
        let failed =
            |error| POSTGRES_LISTENER.blame(keys, format!("{address}: {error}; it is HOST:PORT"));
        let socket = match TcpListener::bind(address).await {
            Err(error) if POSTGRES_OPTIONAL.get(keys)? => {
                tracing::warn!(
                    "PostgreSQL's protocol is off: {address}: {error}; see {POSTGRES_LISTENER}"
                );
                return Ok(None);
            }
            bound => bound.map_err(failed)?,
        };

        Ok(Some(Self {
            address: socket.local_addr().map_err(failed)?,
            socket,
            tls,
            dialect,
            cancellations: Mutex::default(),
        }))
    }

    /// Returns the `postgresql://` URL at which clients reach the SQL server.
    pub(crate) fn url(&self) -> String {
        format!("postgresql://{}", self.address)
    }

    /// Authenticates a PostgreSQL client, and serves it until the connection ends. Returns `None`
    /// early if the login fails or takes longer than `LOGIN_TIMEOUT`.
    async fn serve_connection(
        &self,
        server: &Arc<Server>,
        stream: TcpStream,
        client: Ends,
        activity: Activity,
    ) -> Option<()> {
        let admitted = timeout(LOGIN_TIMEOUT, async {
            let mut wire = MessageStream::accept(stream, self.tls.as_ref(), self.dialect)
                .await
                .ok()?;
            match self.authenticate(server, &mut wire, client).await {
                Ok(admitted) => admitted.map(|admitted| (wire, admitted)),
                Err(failure) => wire.send_final_error(&failure).await,
            }
        });
        let (mut wire, (context, mut parameters)) = admitted.await.ok()??;
        let _is_logged_in = activity.upgrade();
        let random = seed().ok()?;
        let cancelled = Arc::new(Notify::new());
        let secret = ((random >> 33) as i32, random as i32);
        wire.send(Backend::Authentication(Authentication::Ok));

        let variables = match Variables::new(&parameters, &mut wire) {
            Ok(variables) => variables,
            Err(failure) => return wire.send_final_error(&failure).await,
        };
        wire.send(Backend::BackendKeyData(BackendKeyData::new(
            secret.0,
            SecretKey::I32(secret.1),
        )));
        lock(&self.cancellations).insert(secret, Arc::clone(&cancelled));
        Connection::new(
            wire,
            context,
            parameters.remove("user").unwrap_or_default(),
            variables,
            cancelled,
        )
        .serve()
        .await;
        lock(&self.cancellations).remove(&secret).map(drop)
    }

    /// Authenticates a client, and returns its context and startup parameters. Returns `None` for a
    /// connection that only cancels another's query.
    async fn authenticate(
        &self,
        server: &Arc<Server>,
        wire: &mut MessageStream,
        client: Ends,
    ) -> Result<Option<(Context, BTreeMap<String, String>)>, PostgresError> {
        let startup = match wire.receive().await? {
            Frontend::Startup(startup) => startup,
            Frontend::CancelRequest(request) => {
                let secret = (request.pid, request.secret_key.as_i32().unwrap_or_default());
                lock(&self.cancellations)
                    .get(&secret)
                    .inspect(|cancelled| cancelled.notify_waiters());
                return Ok(None);
            }
            _ => {
                return Err(PostgresError::protocol(
                    "A connection begins with a startup message.",
                ));
            }
        };

        if self.tls.is_some() && !wire.is_encrypted {
            return Err(PostgresError::new(
                "28000",
                "This server takes only TLS: connect with sslmode=require.",
            ));
        }

        negotiate(wire, &startup);
        let user = startup.parameters.get("user").cloned().unwrap_or_default();
        let mut password = String::new();
        // The brokers have to be given the password itself, so SCRAM is of no use here.
        if server.cluster.has_logins() {
            wire.send(Backend::Authentication(Authentication::CleartextPassword));
            let Frontend::PasswordMessageFamily(message) = wire.receive().await? else {
                return Err(PostgresError::protocol("A password was expected."));
            };
            password = message
                .into_password()
                .map_err(PostgresError::protocol)?
                .password;
        }

        let caller = server
            .cluster
            .log_in_by_password(client, &user, &password)
            .await
            .map_err(crate::error::Error::from)?;
        let login = HeaderValue::try_from(basic_authorization(&user, &password)).ok();
        Ok(Some((
            server.context(caller, login.as_ref()),
            startup.parameters,
        )))
    }
}

/// Tells a client that asks for a newer PostgreSQL protocol version that the server supports only
/// 3.0.
fn negotiate(wire: &mut MessageStream, startup: &Startup) {
    let options: Vec<_> = startup
        .parameters
        .keys()
        .filter(|key| key.starts_with("_pq_."))
        .cloned()
        .collect();
    if startup.protocol_number_minor > 0 || !options.is_empty() {
        wire.send(Backend::NegotiateProtocolVersion(
            NegotiateProtocolVersion::new(3 << 16, options),
        ));
    }
}

/// Serves PostgreSQL clients on `listener` until the future is dropped, which closes every
/// connection. Without a listener, the future just stays pending.
pub(crate) async fn serve(listener: Option<Listener>, server: &Arc<Server>) {
    let Some(listener) = listener.map(Arc::new) else {
        return std::future::pending().await;
    };
    let serve = |stream, client, activity| {
        let listener = Arc::clone(&listener);
        let server = Arc::clone(server);
        // A panic may leave half a message behind, so it closes the connection.
        contain_future(async move {
            listener
                .serve_connection(&server, stream, client, activity)
                .await
        })
    };
    connections::accept(&listener.socket, CONNECTIONS_MAX, serve).await;
}

//! Authentication and authorization of callers, which the Kafka cluster decides.
//!
//! A part keeps no users. It connects with the caller's password or token, and asks a broker for
//! the operations that this user may do (KIP-430).

mod caller;
mod host_acls;
mod requests;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use axum::response::IntoResponse;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_auth::login::Credentials;
use ottla_auth::scram::Scram;
use ottla_auth::{Keys, Mechanism, NEEDS_PERMISSION};
use ottla_client::Target;
use ottla_link::credentials::{Source, bearer};
use ottla_link::link::{Dialer, is_refused_login};
use ottla_process::tasks::BoxFuture;
use ottla_process::warn_once;
use ring::digest::{SHA256, digest};
use tokio::sync::Semaphore;
use tokio::time::timeout;

pub use self::caller::Caller;
use self::host_acls::Acls;
pub use self::requests::BrokerConnection;
use self::requests::fetch_authorized_operations;
use crate::{Ends, ErrorFormat, LocalCaller, hosts, plain_error};

/// How long permissions are cached, and so how long a revoked one may still be used here.
const VERDICT_LIFETIME: Duration = Duration::from_secs(60);
/// How long a cached refusal is trusted: briefly, so that a new grant acts at once.
const REFUSAL_LIFETIME: Duration = Duration::from_millis(200);
/// The name of the cluster in ACLs.
const CLUSTER: &str = "kafka-cluster";
const VERDICTS_MAX: usize = 10_000;
/// The most permission lookups that run at one time, each on its own connection.
const QUESTIONS_MAX: usize = 16;
const QUESTION_TIMEOUT: Duration = Duration::from_secs(15);
/// How long cached permissions serve the requests that [outlast an outage](Login::outlasts_outage).
const OUTAGE_LIFETIME: Duration = Duration::from_secs(3_600);
/// How long a request that can use older cached permissions waits for a broker. After a failure,
/// such requests do not ask a broker for this long.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(3);

/// An operation of Kafka's ACLs, by its code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
}

/// The reason why a caller is not served. As a response it is 401, 403 or 503.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The caller has given no login, or one that the cluster refuses.
    NoLogin,
    /// The caller lacks this permission.
    Lacks(String),
    /// No broker was reachable to check the caller.
    Unreachable,
}

/// The Kafka cluster that authenticates and authorises this HTTP server's callers.
#[derive(Debug)]
pub struct Cluster {
    bootstrap: Vec<Target>,
    /// The part's own TLS and login.
    dialer: Dialer,
    /// Whether the part logs in, by SASL or by a certificate. If so, its callers have to log in
    /// too.
    has_logins: bool,
    verdicts: Mutex<PermissionCache>,
    questions: Semaphore,
}

/// A cache of the permissions that brokers have reported for callers.
#[derive(Debug, Default)]
struct PermissionCache {
    /// The cached permissions, by the hash of a login and its addresses, and by resource.
    known: HashMap<(Vec<u8>, ResourceKind, String), ResourcePermissions>,
    /// The time when a lookup last reached no broker.
    failed: Option<Instant>,
}

/// The type of a Kafka ACL resource. The discriminant is its protocol code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum ResourceKind {
    Topic = 2,
    Group = 3,
    Cluster = 4,
}

/// A caller's permissions on one resource, as a broker reported them.
#[derive(Clone, Copy, Debug)]
struct ResourcePermissions {
    /// A bit for each [`Operation`].
    operations: i32,
    /// The SASL mechanism with which the cluster accepted the credentials.
    mechanism: Mechanism,
    given: Instant,
}

/// A handle for authenticating a request's client, used by the routes that check logins themselves.
#[derive(Clone, Debug)]
pub struct Login {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) ends: Ends,
    /// Whether older cached permissions may authorize the request while no broker responds.
    pub(crate) outlasts_outage: bool,
    /// The caller once it is authenticated, for the audit log.
    pub(crate) caller: Arc<OnceLock<Caller>>,
}

impl Login {
    /// Authenticates the request's `Authorization` header against the cluster.
    pub async fn check(&self, headers: &HeaderMap) -> Result<Caller, Refusal> {
        let mut caller = Caller::new(&self.cluster, hosts::addresses(self.ends.client(), headers));
        caller.local = LocalCaller::of_request(self.ends, headers);
        caller.outlasts_outage = self.outlasts_outage;
        let caller = self
            .cluster
            .authenticate(caller, credentials(headers))
            .await?;
        _ = self.caller.set(caller.clone());
        Ok(caller)
    }
}

impl Cluster {
    /// Creates the handle to the Kafka cluster that an HTTP service asks about its callers'
    /// permissions. `keys` holds the service's bootstrap servers, TLS and login settings. An error
    /// names the file, line and key at fault.
    pub fn new(keys: &Keys) -> Result<Self, String> {
        const KEY: &str = "bootstrap.servers";
        let target = |address: &str| {
            Target::parse(address.rsplit_once("://").map_or(address, |(_, rest)| rest))
        };
        let bootstrap: Option<Vec<Target>> = keys.list(KEY).into_iter().map(target).collect();
        let bootstrap = bootstrap.filter(|targets| !targets.is_empty());
        let bootstrap = bootstrap
            .ok_or_else(|| keys.blame(KEY, "it is host:port, with commas between several"))?;
        let dialer = Dialer::of_program(keys)?;
        let has_key = ["ssl.keystore.location", "ssl.keystore.key"]
            .iter()
            .any(|key| keys.get(key).is_some());
        let has_logins = dialer.login.is_some() || dialer.tls.is_some() && has_key;
        Ok(Self {
            bootstrap,
            dialer,
            has_logins,
            verdicts: Mutex::default(),
            questions: Semaphore::new(QUESTIONS_MAX),
        })
    }

    /// Tells whether HTTP callers must authenticate.
    pub fn has_logins(&self) -> bool {
        self.has_logins
    }

    /// Returns the brokers of `bootstrap.servers`.
    pub fn bootstrap(&self) -> &[Target] {
        &self.bootstrap
    }

    /// Connects to one broker with this service's own Kafka login.
    pub async fn connect(&self, target: &Target) -> io::Result<BrokerConnection> {
        BrokerConnection::open(&self.dialer, target).await
    }

    /// Authenticates a user name and password that arrived by a protocol other than HTTP, and
    /// returns the caller's identity.
    pub async fn log_in_by_password(
        self: &Arc<Self>,
        ends: Ends,
        name: &str,
        password: &str,
    ) -> Result<Caller, Refusal> {
        let mut caller = Caller::new(self, vec![Some(ends.client())]);
        caller.local = LocalCaller::of_connection(ends);
        self.authenticate(caller, password_credentials(name, password))
            .await
    }

    /// Authenticates the caller's credentials with the cluster, if it requires a login.
    async fn authenticate(
        &self,
        mut caller: Caller,
        given: Option<Credentials>,
    ) -> Result<Caller, Refusal> {
        if self.has_logins {
            // A listener that authenticates only by certificates cannot check a password.
            if self.dialer.login.is_none() {
                return Err(Refusal::NoLogin);
            }
            let given = given.ok_or(Refusal::NoLogin)?;

            caller.credentials = Some(given.clone());
            let verdicts = self
                .permissions_on(
                    &caller,
                    &given,
                    ResourceKind::Cluster,
                    &[CLUSTER],
                    VERDICT_LIFETIME,
                )
                .await;
            if matches!(verdicts, Err(Refusal::NoLogin)) {
                caller.audit_refusal("login", "the password or token is wrong");
            }
            let mechanism = verdicts?.pop().ok_or(Refusal::Unreachable)?.mechanism;
            caller.credentials = Some(Credentials { mechanism, ..given });
        }
        Ok(caller)
    }

    /// Returns the caller's permissions on each named resource, from a broker or, if they are
    /// younger than `lifetime`, from the cache.
    fn permissions_on<'a>(
        &'a self,
        caller: &'a Caller,
        given: &'a Credentials,
        kind: ResourceKind,
        names: &'a [&'a str],
        lifetime: Duration,
    ) -> BoxFuture<'a, Result<Vec<ResourcePermissions>, Refusal>> {
        Box::pin(async move {
            let login = format!("{:?}", (caller.name(), &given.secret, &caller.addresses));
            let login = digest(&SHA256, login.as_bytes()).as_ref().to_vec();
            let key = |name: &&str| (login.clone(), kind, (*name).to_owned());
            let younger_than = |age: Duration| -> Option<Vec<ResourcePermissions>> {
                let verdicts = self.permission_cache();
                names
                    .iter()
                    .map(|name| {
                        verdicts
                            .known
                            .get(&key(name))
                            .copied()
                            .filter(|verdict| verdict.given.elapsed() < age)
                    })
                    .collect()
            };

            let has_failed = self
                .permission_cache()
                .failed
                .is_some_and(|failed| failed.elapsed() < OUTAGE_TIMEOUT);
            let lifetime = if caller.outlasts_outage && has_failed {
                OUTAGE_LIFETIME
            } else {
                lifetime
            };
            if let Some(known) = younger_than(lifetime) {
                return Ok(known);
            }

            let older = if caller.outlasts_outage {
                younger_than(OUTAGE_LIFETIME)
            } else {
                None
            };
            let patience = if older.is_some() {
                OUTAGE_TIMEOUT
            } else {
                QUESTION_TIMEOUT
            };
            let asked = timeout(
                patience,
                self.ask_by_any_mechanism(caller, given, kind, names),
            )
            .await;
            let PermissionCache { known, failed } = &mut *self.permission_cache();

            match asked.unwrap_or(Err(Refusal::Unreachable)) {
                Ok(asked) => {
                    if known.len() >= VERDICTS_MAX {
                        known.clear();
                    }
                    known.extend(names.iter().map(key).zip(asked.iter().copied()));
                    Ok(asked)
                }
                Err(Refusal::Unreachable) => {
                    *failed = Some(Instant::now());
                    older.ok_or(Refusal::Unreachable)
                }
                Err(refusal) => {
                    known.retain(|(other, ..), _| *other != login);
                    Err(refusal)
                }
            }
        })
    }

    /// Looks up permissions, trying each SASL mechanism in turn, since HTTP does not say whether a
    /// password is for PLAIN or for SCRAM.
    async fn ask_by_any_mechanism(
        &self,
        caller: &Caller,
        given: &Credentials,
        kind: ResourceKind,
        names: &[&str],
    ) -> Result<Vec<ResourcePermissions>, Refusal> {
        let _turn = self.questions.acquire().await;
        let of_passwords = [
            Mechanism::Plain,
            Mechanism::Scram(Scram::Sha512),
            Mechanism::Scram(Scram::Sha256),
        ];
        let others = of_passwords
            .into_iter()
            .filter(|other| given.mechanism != Mechanism::OAuthBearer && *other != given.mechanism);
        let mechanisms: Vec<Mechanism> = [given.mechanism].into_iter().chain(others).collect();

        for mechanism in mechanisms {
            let dialer = self.dialer_for(Credentials {
                mechanism,
                ..given.clone()
            });
            let all = match self
                .ask_any_broker(|target| fetch_authorized_operations(&dialer, target, kind, names))
                .await
            {
                Err(Refusal::NoLogin) => continue,
                all => all?,
            };
            let acls = self.acls(Some((kind, names))).await?;

            // `i32::MIN` means that the broker has not computed the operations.
            let narrowed = names
                .iter()
                .zip(all)
                .map(|(name, bits)| acls.narrow(caller, name, bits.max(0)));
            return Ok(narrowed
                .map(|operations| ResourcePermissions {
                    operations,
                    mechanism,
                    given: Instant::now(),
                })
                .collect());
        }
        Err(Refusal::NoLogin)
    }

    /// Lists ACLs using this service's own Kafka login. If that login is refused, the error is
    /// `Unreachable`, since it is not the HTTP caller's fault.
    async fn acls(&self, resources: Option<(ResourceKind, &[&str])>) -> Result<Acls, Refusal> {
        let acls = self
            .ask_any_broker(|target| Acls::describe(&self.dialer, target, resources))
            .await;
        acls.map_err(|_| Refusal::Unreachable)
    }

    /// Tries `ask` on each bootstrap server in turn, until one responds or refuses the login.
    async fn ask_any_broker<'a, T, Answer: Future<Output = io::Result<T>>>(
        &'a self,
        ask: impl Fn(&'a Target) -> Answer,
    ) -> Result<T, Refusal> {
        for target in &self.bootstrap {
            match ask(target).await {
                Ok(answer) => return Ok(answer),
                Err(error) if is_refused_login(&error) => return Err(Refusal::NoLogin),
                Err(error) => {
                    warn_once(&format!(
                        "{}:{} cannot check a login: {error}",
                        target.host, target.port
                    ));
                }
            }
        }
        Err(Refusal::Unreachable)
    }

    /// Returns a dialer that uses this service's TLS settings but logs in with `credentials`.
    fn dialer_for(&self, credentials: Credentials) -> Dialer {
        Dialer {
            tls: self.dialer.tls.clone(),
            login: Some(Source::Fixed(credentials)),
        }
    }

    /// Locks the cache of callers' permissions.
    fn permission_cache(&self) -> MutexGuard<'_, PermissionCache> {
        self.verdicts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Operation {
    /// Returns the option of `ottla user grant` that allows this on a topic.
    fn grant_option(self) -> &'static str {
        match self {
            Self::Read | Self::Describe => "--read",
            Self::Write | Self::Create => "--write",
            Self::Delete => "--delete",
            Self::Alter => "--alter",
        }
    }
}

impl ResourcePermissions {
    fn allows(self, operation: Operation) -> bool {
        self.operations & (1 << operation as i32) != 0
    }
}

/// Parses a `Basic` or `Bearer` authorization header; `None` if it is missing or malformed.
fn credentials(headers: &HeaderMap) -> Option<Credentials> {
    let (scheme, value) = headers
        .get(header::AUTHORIZATION)?
        .to_str()
        .ok()?
        .split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(bearer(value.to_owned()));
    }

    let pair = BASE64_STANDARD.decode(value).ok()?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let (name, secret) = str::from_utf8(&pair).ok()?.split_once(':')?;
    password_credentials(name, secret)
}

/// Builds SASL credentials from a user name and password. Returns `None` if either contains a zero
/// byte, PLAIN's field separator. The mechanism is PLAIN until the cluster's supported mechanisms
/// are known.
fn password_credentials(name: &str, secret: &str) -> Option<Credentials> {
    // A zero byte would add a field to PLAIN's message.
    (!name.contains('\0') && !secret.contains('\0')).then(|| Credentials {
        mechanism: Mechanism::Plain,
        name: name.to_owned(),
        secret: secret.to_owned(),
        is_token: false,
    })
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLogin => {
                f.write_str("log in with the password or token of a user of the Kafka cluster")
            }
            Self::Lacks(permission) => write!(f, "{NEEDS_PERMISSION}{permission}"),
            Self::Unreachable => {
                f.write_str("the Kafka cluster cannot be asked about this login now")
            }
        }
    }
}

impl std::error::Error for Refusal {}

impl Refusal {
    /// Builds the error response, in the given format.
    pub fn response(&self, format: ErrorFormat) -> Response<Body> {
        let status = match self {
            Self::NoLogin => StatusCode::UNAUTHORIZED,
            Self::Lacks(_) => StatusCode::FORBIDDEN,
            Self::Unreachable => StatusCode::SERVICE_UNAVAILABLE,
        };
        let mut response = format(status, &self.to_string());
        if *self == Self::NoLogin {
            let challenge = HeaderValue::from_static(ottla_auth::CHALLENGE);
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response<Body> {
        self.response(plain_error)
    }
}

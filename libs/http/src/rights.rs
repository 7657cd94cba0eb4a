//! Logins and rights, which the Kafka cluster judges.
//!
//! A part keeps no users. It connects with the caller's password or token, and asks a broker for
//! the operations that this user may do (KIP-430).

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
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
use ottla_link::process::warn_once;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{DescribeClusterRequest, DescribeGroupsRequest, MetadataRequest};
use ottla_protocol::{Decoder, Encoder, ErrorCode, Message as _, Request, ResponseHeader, encode_request};
use ring::digest::{SHA256, digest};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::{ErrorFormat, hosts, plain_error};

/// How long a right that was taken away may still be used here.
const VERDICT_LIFETIME: Duration = Duration::from_secs(60);
const VERDICTS_MAX: usize = 10_000;
/// Connections that ask the cluster at one time.
const QUESTIONS_MAX: usize = 16;
const QUESTION_TIMEOUT: Duration = Duration::from_secs(15);
/// Topics or groups that one request asks about.
const NAMES_PER_QUESTION_MAX: usize = 1_000;
/// A longer name is no topic's.
const TOPIC_NAME_MAX: usize = 249;

/// An operation of Kafka's ACLs, by its code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs)]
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
#[non_exhaustive]
pub enum Refusal {
    /// The caller has given no login, or one that the cluster refuses.
    NoLogin,
    /// The caller lacks this permission.
    Lacks(String),
    /// No broker could be asked.
    Unreachable,
}

/// The Kafka cluster whose users are the part's.
#[derive(Debug)]
pub struct Cluster {
    bootstrap: Vec<Target>,
    /// The part's own TLS and login.
    dialer: Dialer,
    /// The part logs in, by SASL or by a certificate; so its callers have to.
    has_logins: bool,
    /// By the hash of a login, and by resource.
    verdicts: Mutex<HashMap<(Vec<u8>, Kind, String), Verdict>>,
    questions: Semaphore,
}

/// The type of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    Cluster,
    Topic,
    Group,
}

#[derive(Clone, Copy, Debug)]
struct Verdict {
    /// A bit for each [`Operation`].
    operations: i32,
    /// The one by which the cluster knows the password.
    mechanism: Mechanism,
    given: Instant,
}

/// The client of a request, which has passed the login.
#[derive(Clone, Debug)]
pub struct Caller {
    cluster: Arc<Cluster>,
    /// `None` where the cluster has no logins.
    credentials: Option<Credentials>,
    is_on_this_machine: bool,
}

/// The client of a request whose route checks the login itself.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Login {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) client: IpAddr,
}

impl Login {
    /// Has the cluster judge the header `Authorization`.
    pub async fn check(&self, headers: &HeaderMap) -> Result<Caller, Refusal> {
        self.cluster.log_in(self.client, headers).await
    }
}

impl Cluster {
    /// By the keys of the part's own client. The error names the file, line and key at fault.
    pub fn new(keys: &Keys) -> Result<Self, String> {
        const KEY: &str = "bootstrap.servers";
        let target =
            |address: &str| Target::parse(address.rsplit_once("://").map_or(address, |(_, rest)| rest));
        let bootstrap: Option<Vec<Target>> = keys.list(KEY).into_iter().map(target).collect();
        let bootstrap = bootstrap.filter(|targets| !targets.is_empty());
        let bootstrap =
            bootstrap.ok_or_else(|| keys.blame(KEY, "it is host:port, with commas between several"))?;
        let dialer = Dialer::of_program(keys)?;
        let has_key = ["ssl.keystore.location", "ssl.keystore.key"].iter().any(|key| keys.get(key).is_some());
        let has_logins = dialer.login.is_some() || dialer.tls.is_some() && has_key;
        Ok(Self {
            bootstrap,
            dialer,
            has_logins,
            verdicts: Mutex::default(),
            questions: Semaphore::new(QUESTIONS_MAX),
        })
    }

    /// Whether callers have to log in.
    pub fn has_logins(&self) -> bool {
        self.has_logins
    }

    /// The brokers of `bootstrap.servers`.
    #[doc(hidden)]
    pub fn bootstrap(&self) -> &[Target] {
        &self.bootstrap
    }

    /// Asks one broker for all of them, as the part's own user. That needs no permission.
    #[doc(hidden)]
    pub async fn brokers_known_to(&self, target: &Target) -> io::Result<Vec<Target>> {
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let brokers = call(&self.dialer, target, &request, 4).await?.brokers.into_iter();
        Ok(brokers
            .filter_map(|it| Some(Target { host: it.host.as_str().into(), port: it.port.try_into().ok()? }))
            .collect())
    }

    /// Checks the login of a client that speaks another protocol than HTTP.
    pub async fn log_in_by_password(
        self: &Arc<Self>,
        client: IpAddr,
        name: &str,
        password: &str,
    ) -> Result<Caller, Refusal> {
        self.admit(by_password(name, password), client.is_loopback()).await
    }

    pub(crate) async fn log_in(
        self: &Arc<Self>,
        client: IpAddr,
        headers: &HeaderMap,
    ) -> Result<Caller, Refusal> {
        self.admit(credentials(headers), hosts::is_on_this_machine(client, headers)).await
    }

    async fn admit(
        self: &Arc<Self>,
        given: Option<Credentials>,
        is_on_this_machine: bool,
    ) -> Result<Caller, Refusal> {
        let mut caller = Caller { cluster: Arc::clone(self), credentials: None, is_on_this_machine };
        if self.has_logins {
            // A listener that knows users only by their certificates cannot judge a password.
            let given = given.filter(|_| self.dialer.login.is_some()).ok_or(Refusal::NoLogin)?;
            let mechanism = self.verdict(&given, None).await?.mechanism;
            caller.credentials = Some(Credentials { mechanism, ..given });
        }
        Ok(caller)
    }

    async fn verdict(&self, credentials: &Credentials, topic: Option<&str>) -> Result<Verdict, Refusal> {
        let (kind, name) = topic.map_or((Kind::Cluster, ""), |topic| (Kind::Topic, topic));
        self.verdicts_on(credentials, kind, &[name]).await?.pop().ok_or(Refusal::Unreachable)
    }

    /// One for each name.
    async fn verdicts_on(
        &self,
        given: &Credentials,
        kind: Kind,
        names: &[&str],
    ) -> Result<Vec<Verdict>, Refusal> {
        let is_token = given.mechanism == Mechanism::OAuthBearer;
        let login = digest(&SHA256, format!("{is_token}:{}:{}", given.name, given.secret).as_bytes());
        let key = |name: &&str| (login.as_ref().to_vec(), kind, (*name).to_owned());
        let is_fresh = |verdict: &Verdict| verdict.given.elapsed() < VERDICT_LIFETIME;
        let known = names.iter().map(|it| self.verdicts().get(&key(it)).copied().filter(is_fresh));
        if let Some(known) = known.collect() {
            return Ok(known);
        }
        let asked = timeout(QUESTION_TIMEOUT, self.ask_by_any_mechanism(given, (kind, names)));
        let asked = asked.await.map_err(|_| Refusal::Unreachable)??;
        let mut verdicts = self.verdicts();
        if verdicts.len() >= VERDICTS_MAX {
            verdicts.clear();
        }
        verdicts.extend(names.iter().map(key).zip(asked.iter().copied()));
        Ok(asked)
    }

    /// HTTP does not say whether a password is one of PLAIN or of SCRAM.
    async fn ask_by_any_mechanism(
        &self,
        given: &Credentials,
        resources: (Kind, &[&str]),
    ) -> Result<Vec<Verdict>, Refusal> {
        let _turn = self.questions.acquire().await;
        let of_passwords =
            [Mechanism::Plain, Mechanism::Scram(Scram::Sha512), Mechanism::Scram(Scram::Sha256)];
        let others = of_passwords
            .into_iter()
            .filter(|other| given.mechanism != Mechanism::OAuthBearer && *other != given.mechanism);
        let mechanisms: Vec<Mechanism> = [given.mechanism].into_iter().chain(others).collect();
        for mechanism in mechanisms {
            match self
                .ask_any_broker(&self.dialer_of(Credentials { mechanism, ..given.clone() }), resources)
                .await
            {
                Ok(all) => {
                    // The least number says that the broker has not looked.
                    let verdict =
                        |bits: i32| Verdict { operations: bits.max(0), mechanism, given: Instant::now() };
                    return Ok(all.into_iter().map(verdict).collect());
                }
                Err(Refusal::NoLogin) => {}
                Err(refusal) => return Err(refusal),
            }
        }
        Err(Refusal::NoLogin)
    }

    async fn ask_any_broker(&self, dialer: &Dialer, resources: (Kind, &[&str])) -> Result<Vec<i32>, Refusal> {
        for target in &self.bootstrap {
            match operations(dialer, target, resources).await {
                Ok(operations) => return Ok(operations),
                Err(error) if is_refused_login(&error) => {
                    return Err(Refusal::NoLogin);
                }
                Err(error) => {
                    warn_once(&format!("{}:{} cannot check a login: {error}", target.host, target.port));
                }
            }
        }
        Err(Refusal::Unreachable)
    }

    fn dialer_of(&self, credentials: Credentials) -> Dialer {
        Dialer { tls: self.dialer.tls.clone(), login: Some(Source::Fixed(credentials)) }
    }

    fn verdicts(&self) -> MutexGuard<'_, HashMap<(Vec<u8>, Kind, String), Verdict>> {
        self.verdicts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Caller {
    /// Fails unless the caller's ACLs allow this on the cluster. Without logins all is allowed.
    pub async fn need_on_cluster(&self, operation: Operation) -> Result<(), Refusal> {
        self.need(operation, None).await
    }

    /// The same for a topic, which need not exist.
    pub async fn need_on_topic(&self, operation: Operation, topic: &str) -> Result<(), Refusal> {
        self.need(operation, Some(topic)).await
    }

    /// Those of the topics on which the caller may do this, for a listing.
    pub async fn topics_allowing<'a>(
        &self,
        operation: Operation,
        topics: impl Iterator<Item = &'a str>,
    ) -> Result<HashSet<&'a str>, Refusal> {
        let may_exist = |topic: &&str| self.credentials.is_none() || topic.len() <= TOPIC_NAME_MAX;
        self.allowing(operation, Kind::Topic, topics.filter(may_exist).collect()).await
    }

    /// Keeps the groups on which the caller has the right Describe.
    pub async fn describable_groups<'a>(
        &self,
        groups: impl Iterator<Item = &'a str>,
    ) -> Result<HashSet<&'a str>, Refusal> {
        self.allowing(Operation::Describe, Kind::Group, groups.collect()).await
    }

    /// The name that the caller has logged in with; a token has none.
    pub fn name(&self) -> Option<&str> {
        let of_password = self.credentials.as_ref().filter(|it| it.mechanism != Mechanism::OAuthBearer);
        of_password.map(|credentials| credentials.name.as_str())
    }

    /// Whether the request comes from this machine, and not through a proxy.
    pub fn is_on_this_machine(&self) -> bool {
        self.is_on_this_machine
    }

    /// Opens links to the cluster as the caller; as the part where there are no logins.
    pub fn dialer(&self) -> Dialer {
        self.credentials
            .clone()
            .map_or_else(|| self.cluster.dialer.clone(), |given| self.cluster.dialer_of(given))
    }

    async fn allowing<'a>(
        &self,
        operation: Operation,
        kind: Kind,
        names: HashSet<&'a str>,
    ) -> Result<HashSet<&'a str>, Refusal> {
        let Some(credentials) = &self.credentials else { return Ok(names) };
        let mut allowed = HashSet::new();
        for names in Vec::from_iter(names).chunks(NAMES_PER_QUESTION_MAX) {
            let verdicts = self.cluster.verdicts_on(credentials, kind, names).await?;
            allowed.extend(
                names.iter().zip(verdicts).filter_map(|(name, it)| it.allows(operation).then_some(*name)),
            );
        }
        Ok(allowed)
    }

    async fn need(&self, operation: Operation, topic: Option<&str>) -> Result<(), Refusal> {
        let Some(credentials) = &self.credentials else { return Ok(()) };
        let is_name = topic.is_none_or(|topic| topic.len() <= TOPIC_NAME_MAX);
        if is_name && self.cluster.verdict(credentials, topic).await?.allows(operation) {
            return Ok(());
        }
        let resource =
            topic.map_or_else(|| "the cluster".to_owned(), |topic| format!("the topic {topic:.249}"));
        Err(Refusal::Lacks(format!("{operation:?} on {resource}")))
    }
}

impl Verdict {
    fn allows(self, operation: Operation) -> bool {
        self.operations & (1 << operation as i32) != 0
    }
}

fn credentials(headers: &HeaderMap) -> Option<Credentials> {
    let (scheme, value) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(bearer(value.to_owned()));
    }
    let pair = BASE64_STANDARD.decode(value).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let (name, secret) = str::from_utf8(&pair).ok()?.split_once(':')?;
    by_password(name, secret)
}

/// A password counts as one of PLAIN until the cluster has been asked.
fn by_password(name: &str, secret: &str) -> Option<Credentials> {
    // A zero byte would add a field to PLAIN's message.
    (!name.contains('\0') && !secret.contains('\0')).then(|| Credentials {
        mechanism: Mechanism::Plain,
        name: name.to_owned(),
        secret: secret.to_owned(),
        is_token: false,
    })
}

/// The bits of the operations that a link's user may do on each resource.
async fn operations(
    dialer: &Dialer,
    target: &Target,
    (kind, names): (Kind, &[&str]),
) -> io::Result<Vec<i32>> {
    match kind {
        Kind::Cluster => {
            let request =
                DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
            Ok(vec![call(dialer, target, &request, 0).await?.cluster_authorized_operations])
        }
        Kind::Topic => operations_on_topics(dialer, target, names).await,
        Kind::Group => operations_on_groups(dialer, target, names).await,
    }
}

/// Only Describe: any broker refuses a group that lacks it, but only its coordinator tells more.
async fn operations_on_groups(dialer: &Dialer, target: &Target, groups: &[&str]) -> io::Result<Vec<i32>> {
    let request = DescribeGroupsRequest {
        groups: groups.iter().map(|id| (*id).into()).collect(),
        ..Default::default()
    };
    let answered = call(dialer, target, &request, 0).await?.groups;
    let allowed = answered.iter().filter(|it| it.error_code != ErrorCode::GroupAuthorizationFailed.code());
    let allowed: HashSet<&str> = allowed.map(|it| it.group_id.as_str()).collect();
    Ok(groups.iter().map(|id| i32::from(allowed.contains(id)) << Operation::Describe as i32).collect())
}

async fn operations_on_topics(dialer: &Dialer, target: &Target, topics: &[&str]) -> io::Result<Vec<i32>> {
    let named =
        topics.iter().map(|name| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() });
    let request = MetadataRequest {
        topics: Some(named.collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    // The response has an order of its own.
    let answered = call(dialer, target, &request, 9).await?.topics;
    let by_name: HashMap<_, _> =
        answered.iter().map(|it| (it.name.as_deref(), it.topic_authorized_operations)).collect();
    Ok(topics.iter().map(|name| by_name.get(&Some(*name)).copied().unwrap_or(0)).collect())
}

async fn call<R: Request>(
    dialer: &Dialer,
    target: &Target,
    request: &R,
    version: i16,
) -> io::Result<R::Response> {
    let mut output = Encoder::new();
    encode_request(&mut output, version, 0, Some("ottla-http".into()), request).map_err(io::Error::other)?;
    let frame = output.into_bytes().map_err(io::Error::other)?;
    let (mut sender, mut receiver) = dialer.open(target).await?;
    sender.send(frame).await?;
    let mut input = Decoder::new(receiver.next().await?.ok_or(io::ErrorKind::UnexpectedEof)?);
    ResponseHeader::decode(&mut input, R::API_KEY.response_header_version(version))
        .map_err(io::Error::other)?;
    R::Response::decode(&mut input, version).map_err(io::Error::other)
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLogin => f.write_str("log in with the password or token of a user of the Kafka cluster"),
            Self::Lacks(permission) => write!(f, "{NEEDS_PERMISSION}{permission}"),
            Self::Unreachable => f.write_str("the Kafka cluster cannot be asked about this login now"),
        }
    }
}

impl std::error::Error for Refusal {}

impl Refusal {
    /// The response, with the body that `format` makes of its status and its sentence.
    pub fn response(&self, format: ErrorFormat) -> Response<Body> {
        let status = match self {
            Self::NoLogin => StatusCode::UNAUTHORIZED,
            Self::Lacks(_) => StatusCode::FORBIDDEN,
            Self::Unreachable => StatusCode::SERVICE_UNAVAILABLE,
        };
        let mut response = format(status, &self.to_string());
        if *self == Self::NoLogin {
            let challenge = HeaderValue::from_static(r#"Basic realm="Ottla", charset="UTF-8""#);
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response<Body> {
        self.response(plain_error)
    }
}

//! Logins outside of Kafka's protocol: over HTTP and at ZooKeeper's port. Such a client, a visitor,
//! counts as a client of the node's front listener, with its users and requirements.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_base::time::Timestamp;
use ottla_client::network::Target;
use ottla_node::broker::authorizer::{Access, Operation, Resource};
use ottla_node::broker::cluster_view;
use ottla_node::metadata::acls::WILDCARD;
use ottla_node::request::RequestContext;
use ottla_node::security::User;
use ottla_node::security::login::Credentials;

use super::credentials::{Source, bearer};
use super::{LOOK_AGAIN, Security, now_ms};
use crate::logging;
use ottla_link::link::Dialer;

/// The shortest interval between checks of a login, whatever `connections.max.reauth.ms` says:
/// hashing is costly.
const RECHECK_MS_MIN: i64 = 100;

/// The unverified password or token that an HTTP or ZooKeeper client presents.
#[derive(Clone)]
pub(crate) enum UnverifiedCredentials {
    /// `name:password`
    Password(String),
    Token(String),
}

/// An HTTP or ZooKeeper client that the broker has accepted, with the user and address against
/// which ACLs are checked.
#[derive(Clone, Debug)]
pub(crate) struct AdmittedClient {
    security: Arc<Security>,
    host: IpAddr,
    pub user: User,
    /// The credentials with which tunnels log in to other brokers as this client.
    credentials: Option<Credentials>,
    /// The login to check again, or `None` if the client showed no password or token.
    login: Option<Login>,
}

/// The password or token with which an HTTP or ZooKeeper client has logged in. These protocols have
/// no re-authentication (KIP-368), so the credentials are kept and checked again later.
#[derive(Clone)]
struct Login {
    claim: UnverifiedCredentials,
    has_certificate: bool,
    checked_at: Timestamp,
}

impl Security {
    /// Admits a client without a password, or returns `None` if it has to log in. `certified` is
    /// the user of its certificate.
    pub(crate) fn admit_without_login(
        self: &Arc<Self>,
        host: IpAddr,
        certified: Option<&User>,
    ) -> Option<AdmittedClient> {
        let user = match self.settings().locked_front() {
            None => certified
                .cloned()
                .unwrap_or_else(|| User::named("ANONYMOUS")),
            Some(front) if front.realm.is_none() => certified?.clone(),
            Some(_) => return None,
        };
        Some(self.admit_user(host, user))
    }

    /// Admits a client that is already authenticated as `user`.
    pub(crate) fn admit_user(self: &Arc<Self>, host: IpAddr, user: User) -> AdmittedClient {
        AdmittedClient {
            security: Arc::clone(self),
            host,
            user,
            credentials: None,
            login: None,
        }
    }

    /// Returns the name of the Kafka listener whose addresses are advertised to HTTP and ZooKeeper
    /// clients. It is empty on a node that is not a broker.
    pub(crate) fn client_listener(&self) -> String {
        if self.config.process_roles.broker {
            self.settings().front.clone()
        } else {
            String::new()
        }
    }

    /// Authenticates an HTTP or ZooKeeper client by its password or token. On failure, waits for
    /// `connection.failed.authentication.delay.ms` and returns `None`.
    pub(crate) async fn log_in(
        self: &Arc<Self>,
        host: IpAddr,
        has_certificate: bool,
        claim: UnverifiedCredentials,
    ) -> Option<AdmittedClient> {
        let pass = self.verify(host, has_certificate, claim).await;
        if pass.is_none() {
            logging::log_denial(&format!(
                "Failed authentication with /{host} (at the page or ZooKeeper's port)"
            ));
            let delay_ms = self.config.connection_failed_authentication_delay_ms;
            tokio::time::sleep(Duration::from_millis(delay_ms.unsigned_abs().into())).await;
        }
        pass
    }

    /// Checks credentials on a blocking thread, with limited concurrency. Returns `None` if they
    /// are rejected.
    async fn verify(
        self: &Arc<Self>,
        host: IpAddr,
        has_certificate: bool,
        claim: UnverifiedCredentials,
    ) -> Option<AdmittedClient> {
        let security = Arc::clone(self);
        let turn = Arc::clone(&self.hashing).acquire_owned().await;
        let checked = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let (user, credentials) = security.check(has_certificate, claim.clone())?;
            let login = Login {
                claim,
                has_certificate,
                checked_at: now_ms(),
            };
            Some(AdmittedClient {
                security,
                host,
                user,
                credentials: Some(credentials),
                login: Some(login),
            })
        });
        checked.await.ok().flatten()
    }

    /// Authenticates an HTTP or ZooKeeper client by its token or password. Such clients share the
    /// SASL settings of one Kafka listener. Returns `None` if the credentials are rejected, or if
    /// that listener requires a client certificate and there is none.
    fn check(
        &self,
        has_certificate: bool,
        claim: UnverifiedCredentials,
    ) -> Option<(User, Credentials)> {
        let settings = self.settings();
        let realm = settings
            .locked_front()
            .filter(|front| has_certificate || !front.needs_certificate())?
            .realm
            .as_ref()?;

        match claim {
            UnverifiedCredentials::Token(token) => {
                Some((realm.check_token(&token, now_ms()).ok()?, bearer(token)))
            }
            UnverifiedCredentials::Password(pair) => {
                let (name, password) = pair
                    .split_once(':')
                    .filter(|(_, password)| !password.is_empty())?;
                let mechanism = realm.check_password(&self.published().image, name, password)?;
                let credentials = Credentials {
                    mechanism,
                    name: name.to_owned(),
                    secret: password.to_owned(),
                    is_token: false,
                };
                Some((User::named(name), credentials))
            }
        }
    }
}

impl AdmittedClient {
    /// Runs the authorisation check `question` for this client's principal and host against the
    /// current ACLs, and returns its result.
    pub(crate) fn ask<T>(&self, question: impl FnOnce(Access<'_>) -> T) -> T {
        let anonymous = RequestContext::anonymous("", format!("/{}", self.host));
        let context = RequestContext {
            principal: self.user.principal.clone(),
            ..anonymous
        };
        question(Access {
            config: &self.security.config,
            image: &self.security.published().image,
            context: &context,
        })
    }

    /// Returns the offset of the metadata that [`Self::ask`] sees.
    pub(crate) fn metadata_offset(&self) -> i64 {
        self.security.published().offset
    }

    /// Tells whether the client has all permissions, whatever the ACLs say.
    pub(crate) fn is_unlimited(&self) -> bool {
        self.ask(|access| access.is_unlimited())
    }

    /// Tells whether the client has Describe permission on the cluster. That lets it see all topics
    /// and groups, as it could through DescribeLogDirs and ListGroups.
    pub(crate) fn may_watch(&self) -> bool {
        self.ask(|access| access.allows(Operation::Describe, Resource::Cluster))
    }

    /// Waits until the client loses access: either the caller's check `holds` returns false, or the
    /// login ends. A login ends when its token expires, or when reauthentication after
    /// `connections.max.reauth.ms` fails.
    pub(crate) async fn lapsed(mut self, holds: fn(&Self) -> bool) {
        while holds(&self) {
            let due = self.next_credential_check().or(self.user.expires);
            let left_ms = due.map_or(i64::MAX, |due| due.saturating_sub(now_ms()));
            if left_ms > 0 {
                tokio::time::sleep(LOOK_AGAIN.min(Duration::from_millis(left_ms.unsigned_abs())))
                    .await;
                continue;
            }

            let Some(Login {
                claim,
                has_certificate,
                ..
            }) = self.login.take()
            else {
                return;
            };

            let renewed = self
                .security
                .verify(self.host, has_certificate, claim)
                .await;
            let has_expired = |pass: &Self| pass.user.expires.is_some_and(|end| end <= now_ms());
            match renewed.filter(|pass| pass.user == self.user && !has_expired(pass)) {
                Some(renewed) => self = renewed,
                None => {
                    let user = &self.user.principal;
                    let host = self.host;
                    return logging::log_denial(&format!(
                        "The login of {user} from /{host} has ended"
                    ));
                }
            }
        }
    }

    /// Returns when the client's credentials must be checked again, or `None` if the login has no
    /// time limit.
    fn next_credential_check(&self) -> Option<Timestamp> {
        let doors = self.security.settings();
        let checked_at = self.login.as_ref()?.checked_at;
        let realm = doors.of(&doors.front).realm.as_ref()?;
        let lifetime_ms =
            realm.lifetime_ms(self.credentials.as_ref()?.mechanism, &self.user, checked_at)?;
        Some(checked_at.saturating_add(lifetime_ms.max(RECHECK_MS_MIN)))
    }

    /// Tells whether this node may relay the client's connections to other brokers. Relaying hides
    /// the client's IP address, and so would bypass host-based ACLs. It is allowed only if no ACL
    /// names a host, or the client has all permissions.
    pub(crate) fn may_tunnel(&self) -> bool {
        self.ask(|access| {
            access.is_unlimited() || access.image.acls.values().all(|acl| acl.host == WILDCARD)
        })
    }

    /// Tells whether the node requires HTTP and ZooKeeper clients to log in.
    pub(crate) fn is_required(&self) -> bool {
        self.security.settings().locked_front().is_some()
    }

    /// Tells whether this node may relay the HTTP client's Kafka connections to other brokers.
    /// Relaying is unavailable if the brokers' listener requires a client certificate.
    pub(crate) fn has_tunnels(&self) -> bool {
        let settings = self.security.settings();
        self.may_tunnel() && !settings.of(&settings.front).needs_certificate()
    }

    /// Returns the address and dialer for relaying this client's Kafka connection to the broker
    /// `node`, with the client's credentials. Returns `None` if brokers require a client
    /// certificate, or the address is unknown.
    pub(crate) fn tunnel(&self, node: i32) -> Option<(Target, Dialer)> {
        if !self.may_tunnel() {
            return None;
        }
        self.address_of(node).zip(self.dialer())
    }

    /// Returns the address that the broker `node` advertises to this client.
    pub(crate) fn address_of(&self, node: i32) -> Option<Target> {
        let image = &self.security.published().image;
        let (host, port) = cluster_view::endpoint(image, node, &self.security.settings().front)?;
        let port = port.try_into().ok()?;
        Some(Target { host, port })
    }

    /// Returns a dialer that logs in to other brokers as this client. Returns `None` if they
    /// require the client's certificate, whose key this node lacks.
    pub(crate) fn dialer(&self) -> Option<Dialer> {
        let settings = self.security.settings();
        if settings.of(&settings.front).needs_certificate() {
            return None;
        }
        Some(Dialer {
            tls: settings.tunnel.clone(),
            login: self.credentials.clone().map(Source::Fixed),
        })
    }
}

/// Omits the claim, which is a secret.
impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login")
            .field("checked_at", &self.checked_at)
            .finish_non_exhaustive()
    }
}

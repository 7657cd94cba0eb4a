//! [`Caller`]: the permissions of one request's client, and its lines in the audit log.

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ottla_auth::login::Credentials;
use ottla_auth::{GRANTED_BY, Mechanism, oauth};
use ottla_link::link::Dialer;
use ottla_text::terminal::shell_word;
use tokio::time::timeout;

use super::{
    CLUSTER, Cluster, Operation, QUESTION_TIMEOUT, REFUSAL_LIFETIME, Refusal, ResourceKind,
    VERDICT_LIFETIME,
};
use crate::LocalCaller;

/// The most topics or groups in one permission lookup.
const NAMES_PER_QUESTION_MAX: usize = 1_000;
/// The longest legal topic name.
const TOPIC_NAME_MAX: usize = 249;
/// The most characters of each field in a line of the audit log.
const AUDITED_CHARS_MAX: usize = 500;

/// The authenticated client of a request. Routes ask it for the client's permissions.
#[derive(Clone, Debug)]
pub struct Caller {
    cluster: Arc<Cluster>,
    /// `None` where the cluster has no logins.
    pub(super) credentials: Option<Credentials>,
    /// See [`crate::hosts::addresses`].
    pub(super) addresses: Vec<Option<IpAddr>>,
    pub(super) local: Option<LocalCaller>,
    pub(super) outlasts_outage: bool,
    audit: Arc<Mutex<Audit>>,
}

/// The state that one request keeps for the audit log.
#[derive(Debug, Default)]
struct Audit {
    /// The last permission that a check found missing. Not every such check fails the request.
    lacked: Option<Refusal>,
    has_refusal: bool,
}

impl Caller {
    /// Creates the identity of an HTTP client that has not presented credentials yet. `addresses`
    /// lists the IP addresses that its request is attributed to, with `None` for an unknown
    /// address.
    pub(super) fn new(cluster: &Arc<Cluster>, addresses: Vec<Option<IpAddr>>) -> Self {
        let cluster = Arc::clone(cluster);
        let audit = Arc::default();
        Self {
            cluster,
            credentials: None,
            addresses,
            local: None,
            outlasts_outage: false,
            audit,
        }
    }

    /// Fails unless the ACLs allow the caller `operation` on the cluster. If authentication is
    /// disabled, everything is allowed.
    pub async fn need_on_cluster(&self, operation: Operation) -> Result<(), Refusal> {
        if self
            .lacks(operation, ResourceKind::Cluster, CLUSTER)
            .await?
        {
            let option = format!(" --cluster {operation:?}").to_lowercase();
            Err(self.refuse(format!("{operation:?} on the cluster"), &option))
        } else {
            Ok(())
        }
    }

    /// Fails unless the caller's ACLs allow `operation` on the topic. The topic need not exist.
    pub async fn need_on_topic(&self, operation: Operation, topic: &str) -> Result<(), Refusal> {
        self.need_on_topics(&[(operation, topic)]).await
    }

    /// Fails unless the caller has all of these permissions. The refusal names the first that it
    /// lacks, and one command that grants all that it lacks.
    pub async fn need_on_topics(&self, needs: &[(Operation, &str)]) -> Result<(), Refusal> {
        let mut first = None;
        let mut options = Vec::new();
        for (operation, topic) in needs {
            if self.lacks(*operation, ResourceKind::Topic, topic).await? {
                let topic = format!("{topic:.TOPIC_NAME_MAX$}");
                let option = format!(" {} {}", operation.grant_option(), shell_word(&topic));
                if !options.contains(&option) {
                    options.push(option);
                }
                first.get_or_insert_with(|| format!("{operation:?} on the topic {topic}"));
            }
        }
        first.map_or(Ok(()), |first| Err(self.refuse(first, &options.concat())))
    }

    /// Whether the caller has Alter on the cluster, with which it could grant itself everything.
    pub async fn is_administrator(&self) -> Result<bool, Refusal> {
        Ok(!self
            .filter_authorized(Operation::Alter, ResourceKind::Cluster, [CLUSTER].into())
            .await?
            .is_empty())
    }

    /// Keeps the topics on which the caller may do this operation, for a listing.
    pub async fn topics_allowing<'a>(
        &self,
        operation: Operation,
        topics: impl Iterator<Item = &'a str>,
    ) -> Result<HashSet<&'a str>, Refusal> {
        let may_exist = |topic: &&str| self.credentials.is_none() || topic.len() <= TOPIC_NAME_MAX;
        self.filter_authorized(
            operation,
            ResourceKind::Topic,
            topics.filter(may_exist).collect(),
        )
        .await
    }

    /// Keeps the groups on which the caller has the permission Describe.
    pub async fn describable_groups<'a>(
        &self,
        groups: impl Iterator<Item = &'a str>,
    ) -> Result<HashSet<&'a str>, Refusal> {
        self.filter_authorized(Operation::Describe, ResourceKind::Group, groups.collect())
            .await
    }

    /// Tells whether this service may relay the caller's raw Kafka requests to the brokers.
    /// Relaying hides the caller's IP address, so it is refused if a host-specific ACL restricts
    /// the caller.
    pub async fn may_tunnel(&self) -> Result<bool, Refusal> {
        if self.credentials.is_none() {
            return Ok(true);
        }
        let acls = timeout(QUESTION_TIMEOUT, self.cluster.acls(None)).await;
        Ok(!acls
            .map_err(|_| Refusal::Unreachable)??
            .restrict_by_host(self))
    }

    /// Returns the HTTP caller's user name if it logged in with a password. Returns `None`
    /// otherwise, as for an OAuth bearer token.
    pub fn name(&self) -> Option<&str> {
        let of_password = self
            .credentials
            .as_ref()
            .filter(|credentials| credentials.mechanism != Mechanism::OAuthBearer);
        of_password.map(|credentials| credentials.name.as_str())
    }

    /// Returns the HTTP caller's user name, or the `sub` claim of its OAuth token. This may differ
    /// from its Kafka principal, which a broker can take from another claim.
    pub fn user(&self) -> Option<String> {
        self.name()
            .map(str::to_owned)
            .or_else(|| oauth::subject(&self.credentials.as_ref()?.secret))
    }

    /// Returns the caller as one on this machine, unless it is elsewhere or behind a proxy.
    pub fn local(&self) -> Option<&LocalCaller> {
        self.local.as_ref()
    }

    /// Builds the `Forwarded` header that passes this caller's addresses on to another Ottla
    /// service.
    pub fn forwarded(&self) -> String {
        crate::hosts::forwarded(&self.addresses)
    }

    /// Returns a dialer that logs in to brokers as the caller. If the cluster has no logins,
    /// returns this service's own dialer.
    pub fn dialer(&self) -> Dialer {
        self.credentials.clone().map_or_else(
            || self.cluster.dialer.clone(),
            |given| self.cluster.dialer_for(given),
        )
    }

    /// Writes a change to the audit log. Call it before the change, since a caller that disconnects
    /// may cancel its request. `action` must hold no secret and no record value.
    pub fn audit_change(&self, action: &str) {
        self.write_audit("allowed", action, None);
    }

    /// Writes a refused action and the reason to the audit log.
    pub fn audit_refusal(&self, action: &str, reason: &str) {
        self.audit_state().has_refusal = true;
        self.write_audit("refused", action, Some(reason));
    }

    /// Records in the audit log that `action` was refused with HTTP 403. Does nothing if the
    /// request's handler has already logged a more specific refusal.
    pub(crate) fn audit_forbidden(&self, action: &str) {
        let Audit {
            lacked,
            has_refusal,
        } = std::mem::take(&mut *self.audit_state());
        if !has_refusal {
            self.write_audit(
                "refused",
                action,
                lacked.map(|permission| permission.to_string()).as_deref(),
            );
        }
    }

    /// Writes a line with the caller's user and addresses to the audit log, unless the caller has
    /// no credentials.
    fn write_audit(&self, outcome: &str, action: &str, reason: Option<&str>) {
        if self.credentials.is_none() {
            return;
        }

        let text =
            |address: &Option<IpAddr>| address.map_or("unknown".to_owned(), |ip| ip.to_string());
        let address = self
            .addresses
            .iter()
            .map(text)
            .collect::<Vec<_>>()
            .join(",");

        // The log quotes and escapes these fields, so no caller can forge a line.
        let cut = |text: &str| format!("{text:.AUDITED_CHARS_MAX$}");
        let user = cut(&self.user().unwrap_or_default());
        let action = cut(action);
        let reason = reason.map(cut);
        tracing::info!(target: "audit", user, address, action, reason, "{outcome}");
    }

    /// Builds the refusal for a missing permission, and remembers it for the audit log. `options`
    /// are those of the `ottla user grant` that cures it.
    fn refuse(&self, permission: String, options: &str) -> Refusal {
        let user = self.user().unwrap_or_else(|| "USER".to_owned());
        let command = format!("ottla user grant {}{options}", shell_word(&user));
        let refusal = Refusal::Lacks(format!("{permission}{GRANTED_BY}{command}"));
        self.audit_state().lacked = Some(Refusal::Lacks(permission));
        refusal
    }

    /// Locks the request's audit state.
    fn audit_state(&self) -> MutexGuard<'_, Audit> {
        self.audit.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells whether the caller lacks a permission. No old verdict counts against it.
    async fn lacks(
        &self,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
    ) -> Result<bool, Refusal> {
        let Some(credentials) = &self.credentials else {
            return Ok(false);
        };
        if name.len() > TOPIC_NAME_MAX {
            return Ok(true);
        }
        for lifetime in [VERDICT_LIFETIME, REFUSAL_LIFETIME] {
            let names = [name];
            let asked = self
                .cluster
                .permissions_on(self, credentials, kind, &names, lifetime);
            if asked.await?.iter().any(|verdict| verdict.allows(operation)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the names of the resources on which the caller is permitted the operation.
    async fn filter_authorized<'a>(
        &self,
        operation: Operation,
        kind: ResourceKind,
        names: HashSet<&'a str>,
    ) -> Result<HashSet<&'a str>, Refusal> {
        let Some(credentials) = &self.credentials else {
            return Ok(names);
        };
        let mut allowed = HashSet::new();
        for names in Vec::from_iter(names).chunks(NAMES_PER_QUESTION_MAX) {
            let verdicts = self
                .cluster
                .permissions_on(self, credentials, kind, names, VERDICT_LIFETIME)
                .await?;
            allowed.extend(
                names
                    .iter()
                    .zip(verdicts)
                    .filter_map(|(name, verdict)| verdict.allows(operation).then_some(*name)),
            );
        }
        Ok(allowed)
    }
}

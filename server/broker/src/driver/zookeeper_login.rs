//! The login at ZooKeeper's port of a secured node.
//!
//! Znodes show every topic and credential, and writing them changes the cluster. So a client has
//! to be a user that no ACL binds: by its certificate, or by `addauth digest name:password`.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Buf as _, Bytes};
use ottla_node::machine::{Chunk, Frame};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::driver::outbox::{Outbox, close_failed_login};
use crate::driver::service::Session;
use crate::security::Security;
use crate::security::visitors::{AdmittedClient, UnverifiedCredentials};

const PING: i32 = 11;
const CLOSE_SESSION: i32 = -11;
const AUTH: i32 = 100;
const NO_AUTH: i32 = -102;
const AUTH_FAILED: i32 = -115;
/// The four letter words that name no znode and no client.
const HARMLESS_WORDS: [&[u8]; 4] = [b"ruok", b"srvr", b"isro", b"mntr"];

/// A wrapper of a ZooKeeper client's session that refuses its requests until it has logged in.
pub(super) struct ZooKeeperLogin {
    pub session: Box<dyn Session>,
    pub outbox: Arc<dyn Outbox>,
    pub security: Arc<Security>,
    pub host: IpAddr,
    pub(crate) has_certificate: bool,
    pub stage: Mutex<Stage>,
    /// Tells the node that the client may have its session.
    pub(crate) logged_in: Box<dyn Fn() + Send + Sync>,
    /// The task that closes the connection when the login expires. It is dropped with the
    /// connection.
    pub(crate) expiry: Mutex<JoinSet<()>>,
}

/// The progress of a ZooKeeper client's login.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stage {
    #[default]
    New,
    Connected,
    /// Nothing is read: a password is being checked, or the client was refused.
    Held,
    LoggedIn,
}

impl ZooKeeperLogin {
    /// Locks and returns the login's current state.
    fn stage(&self) -> MutexGuard<'_, Stage> {
        self.stage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks the password of an `addauth digest` request. Only a user with all permissions is
    /// admitted, and only until the login expires. Any other client is disconnected.
    async fn log_in(self: Arc<Self>, frame: Bytes) {
        let claim = UnverifiedCredentials::Password(digest_credentials(&frame).unwrap_or_default());
        let pass = self
            .security
            .log_in(self.host, self.has_certificate, claim)
            .await;
        let Some(pass) = pass.filter(AdmittedClient::is_unlimited) else {
            return self.refuse(&frame, AUTH_FAILED);
        };

        (self.logged_in)();
        self.session.received(frame);
        *self.stage() = Stage::LoggedIn;
        self.session.resumed().notify_one();
        let this = Arc::downgrade(&self);
        self.expiry
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .spawn(async move {
                pass.lapsed(AdmittedClient::is_unlimited).await;
                if let Some(this) = this.upgrade() {
                    *this.stage() = Stage::Held;
                    this.outbox.close("its login has ended");
                }
            });
    }

    /// Responds to the request with a ZooKeeper error code and closes the connection.
    fn refuse(&self, frame: &[u8], error: i32) {
        *self.stage() = Stage::Held;
        if let Some((xid, [_, ..])) = frame.split_first_chunk::<4>() {
            let reply = [
                &16_i32.to_be_bytes()[..],
                xid,
                &[0; 8],
                &error.to_be_bytes(),
            ]
            .concat();
            self.outbox.push(Frame {
                len: reply.len(),
                chunks: vec![Chunk::Bytes(reply.into())],
            });
        }

        let explanation = "ZooKeeper's port takes super users, by addauth digest";
        close_failed_login(&*self.outbox, explanation);
    }
}

/// Returns the `name:password` of an auth request, or `None` if it is not a valid digest request.
fn digest_credentials(frame: &[u8]) -> Option<String> {
    let mut rest = frame.get(12..)?.strip_prefix(b"\0\0\0\x06digest")?;
    let length = usize::try_from(rest.try_get_i32().ok()?).ok()?;
    String::from_utf8(rest.get(..length)?.to_vec()).ok()
}

impl Session for Arc<ZooKeeperLogin> {
    fn received(&self, frame: Bytes) {
        let operation = frame.get(4..).and_then(|mut rest| rest.try_get_i32().ok());
        let stage = *self.stage();
        match (stage, operation) {
            (Stage::LoggedIn, _) | (Stage::Connected, Some(PING | CLOSE_SESSION)) => {
                self.session.received(frame);
            }
            (Stage::New, _) if operation.is_some() || HARMLESS_WORDS.contains(&&frame[..]) => {
                *self.stage() = Stage::Connected;
                self.session.received(frame);
            }
            (Stage::Connected, Some(AUTH)) => {
                *self.stage() = Stage::Held;
                tokio::spawn(Arc::clone(self).log_in(frame));
            }
            _ => self.refuse(&frame, NO_AUTH),
        }
    }

    fn wants_more(&self) -> bool {
        *self.stage() != Stage::Held && self.session.wants_more()
    }

    fn resumed(&self) -> &Notify {
        self.session.resumed()
    }

    fn may_part(&self) -> bool {
        true
    }

    fn is_logged_in(&self) -> bool {
        *self.stage() == Stage::LoggedIn
    }
}

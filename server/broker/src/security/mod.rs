//! A node's TLS and SASL: read at the start, and again whenever a setting or a file changes.

pub mod listeners;
pub(crate) mod pending_logins;
pub(crate) mod visitors;
pub(crate) mod warning;

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Once, PoisonError, RwLock};
use std::time::{Duration, SystemTime};

pub use ottla_link::credentials;
pub(crate) use ottla_link::identity_provider;
use ottla_node::config::{BrokerConfig, Listener};
use ottla_node::metadata::Published;
use ottla_node::security::{Keys, User};
pub(crate) use ottla_process::{nonce, now_ms};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use self::listeners::SecuritySettings;
use self::pending_logins::{PendingLogin, PendingLogins};
use crate::logging;
use ottla_link::transport::Transport;

/// How often settings and files are checked for changes.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// A node's TLS and SASL state, which is reloaded when its settings or files change.
#[derive(Debug)]
pub struct Security {
    config: Arc<BrokerConfig>,
    /// `config` with the listeners that are open now.
    listening: RwLock<Arc<BrokerConfig>>,
    watcher: Once,
    settings: RwLock<Arc<SecuritySettings>>,
    /// The settings and files that `settings` were read from.
    sources: Mutex<ConfigFingerprint>,
    published: RwLock<Arc<Published>>,
    pub(crate) strangers: PendingLogins,
    /// A single permit, so that passwords outside of SASL are hashed one at a time.
    hashing: Arc<Semaphore>,
}

/// A fingerprint for detecting changes in the node's security configuration. It holds the settings,
/// and the size and modification time of each file that they name, such as a key store.
#[derive(Debug, PartialEq)]
struct ConfigFingerprint(Keys, Vec<Option<(u64, SystemTime)>>);

impl Security {
    /// Builds the node's TLS and SASL setup from its configuration. The error is a message for the
    /// user.
    pub fn open(config: Arc<BrokerConfig>) -> Result<Arc<Self>, String> {
        let sources = ConfigFingerprint::of(&config);
        Ok(Arc::new(Self {
            settings: RwLock::new(Arc::new(SecuritySettings::new(
                &config,
                &sources.0,
                &SecuritySettings::default(),
            )?)),
            listening: RwLock::new(Arc::clone(&config)),
            watcher: Once::new(),
            config,
            sources: Mutex::new(sources),
            published: RwLock::new(Published::first(Default::default(), -1, 0, 0)),
            strangers: PendingLogins::default(),
            hashing: Arc::new(Semaphore::new(1)),
        }))
    }

    /// Returns the current settings.
    pub fn settings(&self) -> Arc<SecuritySettings> {
        Arc::clone(&self.settings.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the node's startup configuration, with its listeners replaced by those that are open
    /// now.
    pub(crate) fn current_config(&self) -> Arc<BrokerConfig> {
        Arc::clone(
            &self
                .listening
                .read()
                .unwrap_or_else(PoisonError::into_inner),
        )
    }

    /// Loads the TLS and SASL settings of a listener that is about to open. The error is a message
    /// for the user.
    pub(crate) fn add_listener(self: &Arc<Self>, listener: &Listener) -> Result<(), String> {
        let mut known = self.sources.lock().unwrap_or_else(PoisonError::into_inner);
        let mut listening = Arc::unwrap_or_clone(self.current_config());
        listening
            .listeners
            .retain(|open| open.name != listener.name);
        listening.listeners.push(listener.clone());
        listening
            .security_protocols
            .insert(listener.name.clone(), listener.security_protocol);

        let sources = ConfigFingerprint::of(&self.published().image.in_force(&self.config));
        let settings = SecuritySettings::new(&listening, &sources.0, &self.settings())?;
        *self
            .settings
            .write()
            .unwrap_or_else(PoisonError::into_inner) = Arc::new(settings);
        *self
            .listening
            .write()
            .unwrap_or_else(PoisonError::into_inner) = Arc::new(listening);
        *known = sources;
        drop(known);
        self.watch();
        Ok(())
    }

    /// Stops reloading the TLS stores of a listener that was closed. Its security protocol is
    /// remembered, so that a connection accepted just before the close cannot skip the login.
    pub(crate) fn remove_listener(&self, name: &str) {
        let mut listening = self
            .listening
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        Arc::make_mut(&mut listening)
            .listeners
            .retain(|open| open.name != name);
    }

    /// Replaces the cluster metadata in which security checks look up users, ACLs and settings.
    pub(crate) fn update_metadata(&self, published: &Arc<Published>) {
        *self
            .published
            .write()
            .unwrap_or_else(PoisonError::into_inner) = Arc::clone(published);
    }

    /// Returns the most recently published cluster metadata.
    fn published(&self) -> Arc<Published> {
        Arc::clone(
            &self
                .published
                .read()
                .unwrap_or_else(PoisonError::into_inner),
        )
    }

    /// Starts the thread that reloads changed settings and files, unless the node has no TLS or
    /// SASL.
    pub(crate) fn watch(self: &Arc<Self>) {
        if self.settings().are_plain() {
            return;
        }
        self.reload();
        self.watcher.call_once(|| self.spawn_watcher());
    }

    /// Starts the thread that periodically reloads changed security settings and refreshes the
    /// OAUTHBEARER key sets.
    fn spawn_watcher(self: &Arc<Self>) {
        let this = Arc::downgrade(self);
        std::thread::spawn(move || {
            while let Some(this) = this.upgrade() {
                this.reload();
                for sentence in this
                    .settings()
                    .key_sets
                    .values()
                    .filter_map(|set| set.refresh().err())
                {
                    logging::warn_once(&format!(
                        "the keys of OAUTHBEARER stay as they were: {sentence}"
                    ));
                }
                std::thread::sleep(LOOK_AGAIN);
            }
        });
    }

    /// Reloads the settings if they or their files have changed. Open connections are not affected.
    pub(crate) fn reload(&self) {
        if self.settings().are_plain() {
            return;
        }

        let mut known = self.sources.lock().unwrap_or_else(PoisonError::into_inner);
        let sources = ConfigFingerprint::of(&self.published().image.in_force(&self.config));
        if *known == sources {
            return;
        }

        match SecuritySettings::new(&self.current_config(), &sources.0, &self.settings()) {
            Ok(settings) => {
                *self
                    .settings
                    .write()
                    .unwrap_or_else(PoisonError::into_inner) = Arc::new(settings);
                *known = sources;
                tracing::info!(target: "kafka.server", "certificates and logins were read again");
            }
            Err(sentence) => {
                logging::warn_once(&format!(
                    "certificates and logins stay as they were: {sentence}"
                ));
            }
        }
    }

    /// Runs the TLS handshake with a client. Returns the transport and the user of its certificate,
    /// or `None` if the handshake fails or takes too long.
    pub async fn accept(
        &self,
        listener: &str,
        host: IpAddr,
        stream: TcpStream,
        pending: &PendingLogin,
    ) -> Option<(Transport, Option<User>)> {
        let settings = self.settings();
        let accepted = tokio::select! {
            accepted = settings.of(listener).tls.as_ref()?.accept(stream) => accepted,
            () = pending.dismissed() => return None,
        };

        // Health checks connect and leave.
        let is_notable = |error: &&io::Error| error.get_ref().is_some();
        if let Some(error) = accepted.as_ref().err().filter(is_notable) {
            logging::log_denial(&format!(
                "Failed authentication with /{host} (SSL handshake failed: {error})"
            ));
        }
        accepted.ok()
    }
}

impl ConfigFingerprint {
    /// Takes a fingerprint of the node's security configuration, to detect later changes. It
    /// consists of the settings, and the size and modification time of the key store, trust store
    /// and JAAS files.
    fn of(config: &BrokerConfig) -> Self {
        let keys = Keys::of_node(&config.settings);
        let stores = keys
            .iter()
            .filter(|(key, _)| key.ends_with("store.location"))
            .map(|(_, path)| path.to_owned());
        let stamp = |path| {
            std::fs::metadata(path)
                .and_then(|file| Ok((file.len(), file.modified()?)))
                .ok()
        };
        let of_java = [
            credentials::jaas_path(),
            ottla_link::tls::java_trust_store_path(),
        ];
        let stamps = stores
            .chain(of_java.into_iter().flatten())
            .map(stamp)
            .collect();
        Self(keys, stamps)
    }
}

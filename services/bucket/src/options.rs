//! The options of the HTTP client, which `object_store` reads from the variables `AWS_*`.

use std::error::Error;
use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::client::legacy;
use hyper_util::rt::TokioTimer;
use object_store::{ClientConfigKey as Key, ClientOptions};
use ottla_link::http_client::{Client, Proxies};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

/// The bounds of RFC 9113, section 4.2. The library `h2` panics outside of them.
const FRAME_BYTES_MIN: u32 = 1 << 14;
const FRAME_BYTES_MAX: u32 = (1 << 24) - 1;
/// Ten years. The pool's timer panics at a deadline that the clock cannot represent.
const DURATION_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

pub(crate) type InvalidOption = Box<dyn Error + Send + Sync>;

/// A reader of `object_store`'s client options, which turns them into TLS, proxy, pool and timeout
/// settings for the HTTP client.
pub(crate) struct Options<'a>(pub(crate) &'a ClientOptions);

impl Options<'_> {
    /// Builds the TLS configuration, which trusts the system's root certificates and those of the
    /// options.
    pub(crate) fn tls(&self) -> Result<ClientConfig, InvalidOption> {
        // A trust store in Java's options is meant for Kafka, and would lack Amazon's authorities.
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let further = self.text(Key::ProxyCaCertificate);
        roots.add_parsable_certificates(
            CertificateDer::pem_slice_iter(further.as_bytes()).flatten(),
        );

        #[allow(deprecated, reason = "ring is the only provider here")]
        let builder =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let mut tls = builder.with_no_client_auth();
        if self.is_on(Key::AllowInvalidCertificates) {
            tracing::warn!(
                "AWS_ALLOW_INVALID_CERTIFICATES is set, so any server can pose as the bucket"
            );
            ottla_link::tls::trust_any_server(&mut tls);
        }

        if self.is_on(Key::Http2Only) {
            tls.alpn_protocols = vec![b"h2".to_vec()];
        }
        Ok(tls)
    }

    /// Returns the HTTP proxy that the options name, or else the proxies from the environment
    /// variables.
    pub(crate) fn proxies(&self) -> Result<Proxies, InvalidOption> {
        let Some(url) = self.0.get_config_value(&Key::ProxyUrl) else {
            return Ok(Proxies::from_environment());
        };
        let proxies = Proxies::named(&url, &self.text(Key::ProxyExcludes));
        Ok(proxies.ok_or("the proxy's address must be http://HOST:PORT or https://HOST:PORT")?)
    }

    /// Returns an HTTP client builder with the options for idle connections and HTTP/2 applied.
    pub(crate) fn client_builder(&self) -> Result<legacy::Builder, InvalidOption> {
        let mut pool = Client::pool();
        if let Some(timeout) = self.duration(Key::PoolIdleTimeout)? {
            pool.pool_idle_timeout(timeout);
        }
        if let Some(connections) = self.parse(Key::PoolMaxIdlePerHost)? {
            pool.pool_max_idle_per_host(connections);
        }

        pool.timer(TokioTimer::new())
            .http2_only(self.is_on(Key::Http2Only));
        pool.http2_keep_alive_interval(self.duration(Key::Http2KeepAliveInterval)?);
        pool.http2_keep_alive_while_idle(self.is_on(Key::Http2KeepAliveWhileIdle));
        if let Some(timeout) = self.duration(Key::Http2KeepAliveTimeout)? {
            pool.http2_keep_alive_timeout(timeout);
        }
        if let Some(bytes) = self.parse::<u32>(Key::Http2MaxFrameSize)? {
            pool.http2_max_frame_size(bytes.clamp(FRAME_BYTES_MIN, FRAME_BYTES_MAX));
        }
        Ok(pool)
    }

    /// Returns whether an option is set to `1`, `true`, `on`, `yes` or `y`, ignoring case.
    pub(crate) fn is_on(&self, key: Key) -> bool {
        ["1", "true", "on", "yes", "y"].contains(&&*self.text(key).to_lowercase())
    }

    /// Parses the option `key` as a duration such as `30s`, capped at `DURATION_MAX`. Returns
    /// `None` if it is not set.
    pub(crate) fn duration(&self, key: Key) -> Result<Option<Duration>, InvalidOption> {
        Ok(self
            .parse::<humantime::Duration>(key)?
            .map(|duration| DURATION_MAX.min(*duration)))
    }

    /// Parses an option's value, or returns `None` if it is not set.
    pub(crate) fn parse<T: FromStr<Err: Display>>(
        &self,
        key: Key,
    ) -> Result<Option<T>, InvalidOption> {
        let parsed = self
            .0
            .get_config_value(&key)
            .map(|text| text.parse::<T>())
            .transpose();
        parsed.map_err(|error| format!("AWS_{}: {error}", key.as_ref().to_uppercase()).into())
    }

    /// Returns an option's value, or an empty string if it is not set.
    fn text(&self, key: Key) -> String {
        self.0.get_config_value(&key).unwrap_or_default()
    }
}

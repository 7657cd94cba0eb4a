//! The keys that several parts have.

use crate::{NotBuilt, keys};

keys! {
    /// The keys of a part's own Kafka client.
    pub const CLIENT_KEYS;
    /// The brokers, as `host:port` with commas between them.
    BOOTSTRAP_SERVERS = "bootstrap.servers", Text("localhost:9092");
    /// How it connects to the brokers.
    SECURITY_PROTOCOL = "security.protocol", Choice("PLAINTEXT", "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL");
    /// Its login at the brokers, as for any client.
    SASL = "sasl.", Prefix;
    /// TLS to the brokers, as for any client. A server's `https://` listeners use these keys too.
    SSL = "ssl.", Prefix;
}

keys! {
    /// The keys of a part's HTTP server. Each part declares `listeners` itself, with its own port.
    pub const HTTP_KEYS;
    /// The keys `ssl.*` for `https://` listeners alone.
    HTTPS = "listeners.https.", Prefix;
    /// With `REQUIRED`, an `https://` listener demands a client's certificate, whatever
    /// `ssl.client.auth` says.
    CLIENT_CERTIFICATES = "ssl.client.authentication", Choice("NONE", "NONE, REQUESTED or REQUIRED");
    /// Further host names by which clients may call it, besides addresses and those in `listeners`.
    HOST_NAMES = "ottla.http.host.names", List("none");
}

keys! {
    /// The keys of the file itself.
    pub const FILE_KEYS;
    /// Names for Kafka's providers of files, directories and the environment, which fill in
    /// placeholders such as `${env:PASSWORD}`.
    PROVIDERS = "config.providers", List("none");
    /// The class and the parameters of each provider.
    PROVIDER_SETTINGS = "config.providers.", Prefix;
}

/// Features of the HTTP servers of Kafka Connect, Confluent's registry and ksqlDB.
pub const HTTP_NOT_BUILT: &[NotBuilt] = &[
    NotBuilt::new(
        "access.control.allow.origin",
        "pages of other origins are not served",
    )
    .with_warning(),
    NotBuilt::new(
        "response.http.headers.config",
        "further response headers need a proxy",
    )
    .with_warning(),
];

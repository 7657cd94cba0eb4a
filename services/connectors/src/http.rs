//! Confluent's `HttpSinkConnector`: records as requests to an HTTP endpoint, at least once.

mod requests;
mod retries;
mod task;
pub(crate) mod template;

use ottla_auth::Keys;
use ottla_connect_api::host::Steps;
use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, Connector, ConnectorKind, Context, Error, Result, Task,
};
use ottla_link::http_client::Client;
use ottla_link::tls::Connector as TlsConnector;

use self::requests::RequestFormat;
use self::retries::RetryPolicy;
use self::task::HttpTask;

const TLS_PREFIX: &str = "https.";
const NOT_BUILT: &[&str] = &[
    "batch.key.pattern",
    "http.proxy.host",
    "oauth2.token.url",
    "regex.patterns",
    "reporter.error.topic.name",
    "reporter.result.topic.name",
];

/// The sink connector that sends records to an HTTP endpoint.
pub(crate) struct HttpSink;

impl Connector for HttpSink {
    fn class(&self) -> &str {
        "io.confluent.connect.http.HttpSinkConnector"
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Sink
    }

    fn definition(&self) -> ConfigDef {
        ConfigDef::new()
            .group("Requests", requests::keys())
            .group("Retries", retries::keys())
            .group("TLS", tls_keys())
            .not_built(NOT_BUILT)
    }

    fn validate(&self, config: &Config, _: &Context) -> Vec<Error> {
        let errors = [
            RequestFormat::new(config).err(),
            RetryPolicy::new(config).err(),
        ];
        errors.into_iter().flatten().collect()
    }

    fn start_pipeline(
        &self,
        config: &Config,
        _: &Config,
        steps: &mut Steps,
        context: &Context,
    ) -> Result<Task> {
        steps.keep_header_bytes();
        steps.keep_nulls();
        steps.keep_digits();
        steps.make_envelopes_optional();
        self.start_task(config, context)
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        let format = RequestFormat::new(config)?;
        let tls = if format.has_tls {
            Some(tls(config)?)
        } else {
            None
        };
        let retries = RetryPolicy::new(config)?;
        Ok(Task::sink(HttpTask::new(
            Client::external(tls),
            format,
            retries,
            context,
        )?))
    }
}

fn tls_keys() -> [ConfigKey; 7] {
    let text = |name: &str| {
        ConfigKey::string(format!("{TLS_PREFIX}ssl.{name}"))
            .optional()
            .low()
    };
    let password = |name: &str| {
        ConfigKey::password(format!("{TLS_PREFIX}ssl.{name}"))
            .optional()
            .low()
    };
    [
        text("truststore.location")
            .path()
            .doc("The authorities to trust, in place of the system's."),
        text("truststore.type").doc("PEM, PKCS12 or JKS."),
        password("truststore.password").doc("The password of the trust store."),
        text("keystore.location")
            .path()
            .doc("The client's certificate and key."),
        text("keystore.type").doc("PEM, PKCS12 or JKS."),
        password("keystore.password").doc("The password of the key store."),
        password("key.password").doc("The password of the key."),
    ]
}

/// Creates the TLS connector from the declared keys alone, since only their files are checked.
fn tls(config: &Config) -> Result<TlsConnector> {
    let mut keys = Keys::default();
    for ConfigKey { name, .. } in tls_keys() {
        if let Some(value) = config.optional(&name) {
            keys.set(&name[TLS_PREFIX.len()..], value, &name);
        }
    }
    TlsConnector::new(&keys).map_err(|why| Error::setting("https.ssl.truststore.location", why))
}

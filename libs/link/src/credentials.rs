//! The sources of login credentials for a client, or for a node acting as one.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_auth::jaas::{self, Module};
use ottla_auth::login::Credentials;
use ottla_auth::{Keys, Mechanism, oauth};

use crate::identity_provider::{TOKEN_URL, TokenError, Tokens};
use crate::java_options;
use ottla_process::now_ms;

/// The source of a login's credentials.
#[derive(Clone, Debug)]
pub enum Source {
    Fixed(Credentials),
    /// Bearer tokens of an identity provider.
    Provided(Arc<Tokens>),
    /// Bearer tokens that the client writes itself, for development.
    Unsigned(Module),
    /// There are no credentials, for this reason. The error is reported only at a login, since a
    /// single node never logs in.
    Missing(String),
}

impl Source {
    /// Decides from a client's settings where its SASL credentials come from: a fixed password or
    /// OAuth tokens. `choice` is the key that names the mechanism, such as `sasl.mechanism`.
    /// `section` holds the JAAS login modules.
    pub fn new(keys: &Keys, choice: &str, section: &[Module]) -> Result<Self, String> {
        let mechanism = Mechanism::parse(keys.get(choice).unwrap_or("GSSAPI"))
            .map_err(|error| keys.blame(choice, error))?;
        let keys = &keys.within(mechanism.name());
        for plugin in [
            "login",
            "login.callback.handler",
            "client.callback.handler",
            "oauthbearer.jwt.retriever",
        ] {
            keys.refuse_plugin(&format!("sasl.{plugin}.class"))?;
        }

        let module = Module::find(keys, section, mechanism)?.unwrap_or_default();
        if mechanism == Mechanism::OAuthBearer {
            return match keys.get(TOKEN_URL) {
                Some(_) => Ok(Self::Provided(Arc::new(Tokens::new(keys, &module)?))),
                None if oauth::unsigned_token(&module, 0).is_some() => Ok(Self::Unsigned(module)),
                None => Err(keys.blame(
                    TOKEN_URL,
                    "OAUTHBEARER needs the address or file of its tokens",
                )),
            };
        }

        let (Some(name), Some(secret)) = (module.option("username"), module.option("password"))
        else {
            let sentence = format!(
                "a login by {} needs username=\"…\" and password=\"…\"",
                mechanism.name()
            );
            return Err(keys.blame(jaas::KEY, sentence));
        };

        let is_token = module
            .option("tokenauth")
            .is_some_and(|flag| flag.eq_ignore_ascii_case("true"));
        Ok(Self::Fixed(Credentials {
            mechanism,
            name: name.to_owned(),
            secret: secret.to_owned(),
            is_token,
        }))
    }

    /// Returns the credentials for a login that begins now.
    pub async fn credentials(&self) -> Result<Credentials, String> {
        self.obtain()
            .await
            .map(|(credentials, _)| credentials)
            .map_err(|error| error.sentence)
    }

    /// Returns the SASL credentials for a login, and whether they are stale. They are stale if
    /// renewing an OAuth token has failed and the cached token is used instead.
    pub(crate) async fn obtain(&self) -> Result<(Credentials, bool), TokenError> {
        match self {
            Self::Fixed(credentials) => Ok((credentials.clone(), false)),
            Self::Provided(tokens) => tokens
                .token()
                .await
                .map(|token| (bearer(token.value), token.is_stale)),
            Self::Unsigned(module) => Ok((
                bearer(oauth::unsigned_token(module, now_ms()).unwrap_or_default()),
                false,
            )),
            Self::Missing(sentence) => Err(TokenError::permanent(sentence)),
        }
    }
}

/// Returns the value of the HTTP header `Authorization` that presents these credentials.
pub fn authorization(credentials: &Credentials) -> String {
    match credentials.mechanism {
        Mechanism::OAuthBearer => format!("Bearer {}", credentials.secret),
        _ => basic_authorization(&credentials.name, &credentials.secret),
    }
}

/// Returns the value of that header for a user and a password.
pub fn basic_authorization(user: &str, password: &str) -> String {
    let login = BASE64_STANDARD.encode(format!("{user}:{password}"));
    format!("Basic {login}")
}

/// Builds `OAUTHBEARER` credentials from a token.
pub fn bearer(secret: String) -> Credentials {
    Credentials {
        mechanism: Mechanism::OAuthBearer,
        name: String::new(),
        secret,
        is_token: false,
    }
}

/// Reads the JAAS file that `KAFKA_OPTS` names, as it does for Kafka's scripts.
pub fn jaas_file() -> Result<jaas::File, String> {
    let Some(path) = jaas_path() else {
        return Ok(jaas::File::default());
    };
    let text = ottla_process::text::read(&path)
        .map_err(|error| format!("java.security.auth.login.config={path}: {error}"))?;
    jaas::File::parse(&path, &text)?
        .expanded(property)
        .map_err(|sentence| format!("{path}: {sentence}"))
}

/// Looks up a Java system property. It must have been given with `-D`, or be one of the few
/// built-in ones, such as `user.home` or `file.separator`.
fn property(name: &str) -> Option<String> {
    java_options::find(name)
        .map(|(_, value)| value)
        .or_else(|| match name {
            "/" | "file.separator" => Some("/".to_owned()),
            "user.dir" => Some(std::env::current_dir().ok()?.display().to_string()),
            "user.home" => std::env::var("HOME").ok(),
            "user.name" => std::env::var("USER").ok(),
            _ => None,
        })
}

/// Returns the path that the Java option `java.security.auth.login.config` names, if it is set.
pub fn jaas_path() -> Option<String> {
    let (_, path) = java_options::find("java.security.auth.login.config")?;
    Some(
        path.trim_matches(['"', '\'', '='])
            .trim_start_matches("file:")
            .to_owned(),
    )
}

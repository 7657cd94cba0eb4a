//! The access key of a bucket, from the settings or from AWS's usual places.

use std::sync::{Arc, Mutex, PoisonError};

use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential};

use crate::environment::{ENDPOINT_VARIABLES, Environment, ProfileFiles, Section};
use crate::{Fault, Setting, Settings};

/// The keys by which a profile gets its credentials from another program or service.
const UNSUPPORTED_SOURCES: [&str; 4] = [
    "credential_process",
    "role_arn",
    "sso_session",
    "sso_start_url",
];

/// The access key of a profile. It is read again for each request, because other programs renew
/// its session token.
#[derive(Debug)]
struct ProfileKey {
    files: ProfileFiles,
    /// A session token of the settings, which takes the place of the file's.
    token: Option<String>,
    /// The key to use while a file is being rewritten.
    last_read: Mutex<Arc<AwsCredential>>,
}

/// Creates a client's builder with the first credentials available. The settings come first. The
/// rest follow the order of AWS's libraries: variables, a web identity, the profile, the
/// container's role and the instance's role.
pub(crate) fn builder(
    settings: &Settings<'_>,
    environment: &Environment,
) -> Result<AmazonS3Builder, Fault> {
    for (setting, value) in [
        (Setting::KeyId, settings.key_id),
        (Setting::Token, settings.token),
    ] {
        if value.is_some_and(|value| !value.chars().all(|letter| letter.is_ascii_graphic())) {
            return Err(setting.error("It has only letters, digits and signs of ASCII."));
        }
    }

    let builder = match (settings.key_id, settings.secret) {
        (Some(id), Some(secret)) => AmazonS3Builder::new()
            .with_access_key_id(id)
            .with_secret_access_key(secret),
        (Some(_), None) => return Err(Setting::Secret.error("The access key needs its secret.")),
        (None, Some(_)) => return Err(Setting::KeyId.error("The secret needs its access key.")),
        (None, None) => from_environment(environment, settings.token)?,
    };
    Ok(match settings.token {
        Some(token) => builder.with_token(token),
        None => builder,
    })
}

fn from_environment(
    environment: &Environment,
    token: Option<&str>,
) -> Result<AmazonS3Builder, Fault> {
    let mut builder = AmazonS3Builder::new();
    for (name, value) in &environment.variables {
        if name.starts_with("AWS_")
            && !ENDPOINT_VARIABLES.contains(&name.as_str())
            && let Ok(key) = name.to_ascii_lowercase().parse()
        {
            builder = builder.with_config(key, value);
        }
    }

    let has = |name| environment.variable(name).is_some();
    if has("AWS_ACCESS_KEY_ID") {
        return Ok(builder);
    }
    if let Some(file) = environment.get("AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file")
        && let Some(role) = environment.get("AWS_ROLE_ARN", "role_arn")
    {
        return Ok(builder
            .with_config(Key::WebIdentityTokenFile, file)
            .with_config(Key::RoleArn, role));
    }
    if let Some(key) = ProfileKey::new(environment, token) {
        return Ok(builder.with_credentials(Arc::new(key)));
    }
    warn_of_unusable_profile(environment);

    let is_container = has("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
        || has("AWS_CONTAINER_CREDENTIALS_FULL_URI")
            && has("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    let is_metadata_disabled = environment
        .variable("AWS_EC2_METADATA_DISABLED")
        .is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if !is_container && is_metadata_disabled {
        return Err(Setting::KeyId.error(
            "There are no credentials, and AWS_EC2_METADATA_DISABLED forbids asking for the instance's.",
        ));
    }

    if let Some(endpoint) = environment.variable("AWS_EC2_METADATA_SERVICE_ENDPOINT") {
        builder = builder.with_metadata_endpoint(endpoint.trim_end_matches('/'));
    }
    Ok(builder)
}

/// Warns if the machine's role is about to take the place of the profile's own credentials. A
/// profile with only a region is meant for that role.
fn warn_of_unusable_profile(environment: &Environment) {
    let Environment { files, profile, .. } = environment;
    let name = &files.name;
    if profile.is_empty() && name != "default" {
        tracing::warn!("AWS_PROFILE is ignored: AWS's files have no profile {name}");
    }
    if let Some(key) = UNSUPPORTED_SOURCES
        .into_iter()
        .find(|key| profile.contains_key(*key))
    {
        tracing::warn!(
            "the {key} of AWS's profile {name} is not supported: \
             `aws configure export-credentials --format env` prints its keys"
        );
    }
}

impl ProfileKey {
    /// Returns `None` unless the profile has an access key and its secret.
    fn new(environment: &Environment, token: Option<&str>) -> Option<Self> {
        let key = access_key(&environment.profile, token)?;
        Some(Self {
            files: environment.files.clone(),
            token: token.map(str::to_owned),
            last_read: Mutex::new(Arc::new(key)),
        })
    }

    fn current(&self) -> Arc<AwsCredential> {
        let mut last_read = self
            .last_read
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(key) = access_key(&self.files.read(), self.token.as_deref()) {
            *last_read = Arc::new(key);
        }
        Arc::clone(&last_read)
    }
}

#[async_trait::async_trait]
impl CredentialProvider for ProfileKey {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        Ok(self.current())
    }
}

fn access_key(profile: &Section, token: Option<&str>) -> Option<AwsCredential> {
    let own_token = || profile.get("aws_session_token").cloned();
    Some(AwsCredential {
        key_id: profile.get("aws_access_key_id")?.clone(),
        secret_key: profile.get("aws_secret_access_key")?.clone(),
        token: token.map(str::to_owned).or_else(own_token),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_credentials_are_refused_where_the_metadata_service_is_disabled() {
        let environment = Environment::of(&[("AWS_EC2_METADATA_DISABLED", "TRUE")]);
        let fault = builder(&Settings::default(), &environment).unwrap_err();
        assert_eq!(fault.setting, Setting::KeyId);
    }

    #[test]
    fn a_profile_follows_its_file_and_keeps_its_key_while_that_is_empty() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "[default]\r\naws_access_key_id=a\r\n\
                    [work]\r\naws_access_key_id = b\r\naws_secret_access_key = c=\r\n";
        std::fs::write(&file, text).unwrap();
        let environment = Environment::of(&[
            ("AWS_PROFILE", "work"),
            ("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().unwrap()),
        ]);

        let key = ProfileKey::new(&environment, None).unwrap();
        let expected = AwsCredential {
            key_id: "b".into(),
            secret_key: "c=".into(),
            token: None,
        };
        assert_eq!(*key.current(), expected);

        let with_token = ProfileKey::new(&environment, Some("set")).unwrap();
        assert_eq!(with_token.current().token.as_deref(), Some("set"));

        for renewed in [&*format!("{text}aws_session_token=new"), ""] {
            std::fs::write(&file, renewed).unwrap();
            assert_eq!(key.current().token.as_deref(), Some("new"));
        }
    }
}

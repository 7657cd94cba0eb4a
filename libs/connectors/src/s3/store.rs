//! The bucket: its address, its credentials, and uploads to it.

use std::time::Duration;
use std::{env, path};

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path;
use object_store::{
    BackoffConfig, ClientConfigKey, MultipartUpload, ObjectStore, ObjectStoreExt, RetryConfig,
};
use ottla_connect_api::{Config, ConfigKey, Context, Error, Result};
use tokio::runtime::Runtime;

use crate::waiting::{runtime, unless_stopped};

const BUCKET: &str = "s3.bucket.name";
const URL: &str = "store.url";
const KEY_ID: &str = "aws.access.key.id";
const SECRET: &str = "aws.secret.access.key";
/// S3's limit for all parts but the last.
const PART_BYTES_MIN: i64 = 5 << 20;
/// For one part, on a slow link.
const REQUEST_TIMEOUT: &str = "5m";

pub(super) fn keys() -> [ConfigKey; 14] {
    let text = |name, doc| ConfigKey::string(name).default("").doc(doc);
    let providers = [
        "com.amazonaws.auth.DefaultAWSCredentialsProviderChain",
        "software.amazon.awssdk.auth.credentials.DefaultCredentialsProvider",
    ];
    [
        ConfigKey::string(BUCKET).non_empty().high().doc("The bucket, which must exist."),
        ConfigKey::string("s3.region").default("us-west-2").non_empty().doc("The bucket's region."),
        ConfigKey::string(URL)
            .optional()
            .high()
            .doc("The address of a store that is not Amazon's, such as http://minio:9000."),
        text(KEY_ID, "The access key. Without one, AWS's variables, credentials file and roles are tried.")
            .high(),
        ConfigKey::password(SECRET).default("").high().doc("The secret of the access key."),
        ConfigKey::class("s3.credentials.provider.class")
            .default(providers[0])
            .one_of(&providers)
            .low()
            .doc("Only AWS's default chain is supported."),
        ConfigKey::boolean("s3.path.style.access.enabled")
            .default(true)
            .low()
            .doc("Whether the bucket is named in the path, not in the host."),
        ConfigKey::int("s3.part.size")
            .default(25 << 20)
            .at_least(PART_BYTES_MIN)
            .high()
            .doc("An open object is uploaded in parts of this many bytes."),
        ConfigKey::int("s3.part.retries")
            .default(3)
            .at_least(0)
            .doc("How often a request is repeated before the task restarts."),
        ConfigKey::long("s3.retry.backoff.ms")
            .default(200)
            .between(1, 10_000)
            .low()
            .doc("The first pause between those tries."),
        text("s3.ssea.name", "The encryption on the server.").one_of(&["", "AES256", "aws:kms"]).low(),
        text("s3.sse.kms.key.id", "The key for aws:kms.").low(),
        ConfigKey::password("s3.sse.customer.key")
            .default("")
            .low()
            .doc("A key of your own for AES256, in base64."),
        text("s3.proxy.url", "An HTTP proxy.").low(),
    ]
}

pub(super) fn builder(config: &Config) -> Result<AmazonS3Builder> {
    let variable = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
    let is_path_style = config.boolean("s3.path.style.access.enabled");
    let backoff = BackoffConfig {
        init_backoff: Duration::from_millis(config.long("s3.retry.backoff.ms") as u64),
        ..BackoffConfig::default()
    };
    let mut builder = with_credentials(config, variable)?
        .with_bucket_name(name(config, BUCKET)?)
        .with_region(name(config, "s3.region")?)
        .with_virtual_hosted_style_request(!is_path_style)
        .with_config(Key::Client(ClientConfigKey::Timeout), REQUEST_TIMEOUT)
        .with_retry(RetryConfig {
            backoff,
            max_retries: config.int("s3.part.retries") as usize,
            ..RetryConfig::default()
        });
    if let Some(text) = config.optional(URL) {
        let is_sound = |url: &url::Url| ["http", "https"].contains(&url.scheme()) && url.password().is_none();
        let url = url::Url::parse(text)
            .ok()
            .filter(is_sound)
            .filter(|url| url.as_str().parse::<http::Uri>().is_ok());
        let mut url = url.ok_or_else(|| {
            Error::setting(URL, "The address must be http://HOST:PORT or https://HOST:PORT.")
        })?;
        if let Some(host) =
            url.domain().filter(|_| !is_path_style).map(|host| format!("{}.{host}", config.string(BUCKET)))
        {
            url.set_host(Some(&host)).map_err(|error| Error::setting(BUCKET, error))?;
        }
        // No bucket can be named in the host of a numeric address.
        builder = builder.with_virtual_hosted_style_request(!is_path_style && url.domain().is_some());
        // Plain HTTP needs no authorities, which a small container lacks.
        let is_plain = (url.scheme() == "http").to_string();
        builder = builder
            .with_config(Key::S3Endpoint, url.as_str().trim_end_matches('/'))
            .with_config(Key::Client(ClientConfigKey::AllowHttp), &is_plain)
            .with_config(Key::Client(ClientConfigKey::NoSystemCertificates), is_plain);
    }
    if let Some(proxy) = config.optional("s3.proxy.url") {
        builder = builder.with_proxy_url(proxy);
    }
    Ok(
        match (
            config.string("s3.ssea.name"),
            config.optional("s3.sse.kms.key.id"),
            config.optional("s3.sse.customer.key"),
        ) {
            ("", ..) => builder,
            ("aws:kms", Some(key), _) => builder.with_sse_kms_encryption(key),
            ("AES256", _, Some(key)) => builder.with_ssec_encryption(key),
            (kind, ..) => {
                builder.with_config("aws_server_side_encryption".parse().map_err(Error::failed)?, kind)
            }
        },
    )
}

/// It becomes part of a URL or a header, where `object_store` panics at other letters.
fn name<'a>(config: &'a Config, key: &str) -> Result<&'a str> {
    match config.string(key) {
        name if name.chars().all(|letter| letter.is_ascii_alphanumeric() || ".-_".contains(letter)) => {
            Ok(name)
        }
        _ => Err(Error::setting(key, "It may have only letters, digits, '.', '-' and '_'.")),
    }
}

/// The connector's keys; then, as AWS's libraries do: variables, a web identity, the credentials
/// file, the container's role and the instance's.
fn with_credentials(config: &Config, variable: impl Fn(&str) -> Option<String>) -> Result<AmazonS3Builder> {
    match (config.optional(KEY_ID), config.optional(SECRET)) {
        (Some(id), Some(_)) if !id.chars().all(|letter| letter.is_ascii_graphic()) => {
            return Err(Error::setting(KEY_ID, "An access key has only letters, digits and signs of ASCII."));
        }
        (Some(id), Some(secret)) => {
            return Ok(AmazonS3Builder::new().with_access_key_id(id).with_secret_access_key(secret));
        }
        (Some(_), None) => return Err(Error::setting(SECRET, "The access key needs its secret.")),
        (None, Some(_)) => return Err(Error::setting(KEY_ID, "The secret needs its access key.")),
        (None, None) => {}
    }
    let has = |names: &[&str]| names.iter().all(|name| variable(&format!("AWS_{name}")).is_some());
    let mut builder = AmazonS3Builder::from_env();
    if has(&["ACCESS_KEY_ID"]) || has(&["WEB_IDENTITY_TOKEN_FILE", "ROLE_ARN"]) {
        return Ok(builder);
    }
    if let Some(keys) = profile(&variable) {
        return Ok(keys.into_iter().fold(builder, |builder, (key, value)| builder.with_config(key, value)));
    }
    let is_container = has(&["CONTAINER_CREDENTIALS_RELATIVE_URI"])
        || has(&["CONTAINER_CREDENTIALS_FULL_URI", "CONTAINER_AUTHORIZATION_TOKEN_FILE"]);
    if !is_container
        && variable("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        return Err(Error::setting(
            KEY_ID,
            "There are no credentials, and AWS_EC2_METADATA_DISABLED forbids asking for the instance's.",
        ));
    }
    if let Some(endpoint) = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT") {
        builder = builder.with_metadata_endpoint(endpoint.trim_end_matches('/'));
    }
    Ok(builder)
}

/// The keys of `AWS_PROFILE` in AWS's credentials file.
fn profile(variable: impl Fn(&str) -> Option<String>) -> Option<Vec<(Key, String)>> {
    let usual = || Some(path::Path::new(&variable("HOME")?).join(".aws/credentials"));
    let text = ottla_link::text::read(
        variable("AWS_SHARED_CREDENTIALS_FILE").map(path::PathBuf::from).or_else(usual)?,
    )
    .ok()?;
    let heading = format!("[{}]", variable("AWS_PROFILE").as_deref().unwrap_or("default"));
    let lines = text
        .lines()
        .map(str::trim)
        .skip_while(|line| *line != heading)
        .skip(1)
        .take_while(|line| !line.starts_with('['));
    let keys: Vec<_> = lines
        .filter_map(|line| line.split_once('='))
        .filter_map(|(key, value)| Some((key.trim().parse().ok()?, value.trim().to_owned())))
        .filter(|(key, _)| matches!(key, Key::AccessKeyId | Key::SecretAccessKey | Key::Token))
        .collect();
    keys.iter().any(|(key, _)| *key == Key::AccessKeyId).then_some(keys)
}

pub(super) struct Store {
    bucket: AmazonS3,
    runtime: Runtime,
    context: Context,
}

/// An object on its way. Nothing of it can be seen until it is finished.
pub(super) struct Upload {
    path: Path,
    /// Begun once there is more than one part.
    parts: Option<Box<dyn MultipartUpload>>,
}

impl Upload {
    pub(super) fn new(path: Path) -> Self {
        Self { path, parts: None }
    }
}

impl Store {
    pub(super) fn new(config: &Config, context: &Context) -> Result<Self> {
        // `reqwest` takes the process's provider. An error says that there is one.
        #[allow(deprecated, reason = "ring is the only provider here")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let bucket = builder(config)?.build().map_err(|error| Error::setting(BUCKET, error))?;
        let store = Self { bucket, runtime: runtime()?, context: context.clone() };
        // A wrong bucket or key shows now, not at the first upload. A writer need not be
        // allowed to list.
        let probe = Path::from_iter(config.string("topics.dir").split('/').chain(["-"]));
        store.call(&probe, async {
            match store.bucket.list_with_delimiter(Some(&probe)).await {
                Err(error) if !error.to_string().contains("AccessDenied") => Err(error),
                _ => Ok(()),
            }
        })?;
        Ok(store)
    }

    pub(super) fn add_part(&self, upload: &mut Upload, part: Vec<u8>) -> Result<()> {
        self.call(&upload.path, async {
            let parts = match &mut upload.parts {
                Some(parts) => parts,
                none => none.insert(self.bucket.put_multipart(&upload.path).await?),
            };
            parts.put_part(part.into()).await
        })
    }

    pub(super) fn finish(&self, mut upload: Upload, rest: Vec<u8>) -> Result<()> {
        self.call(&upload.path, async {
            let Some(parts) = &mut upload.parts else {
                return self.bucket.put(&upload.path, rest.into()).await.map(drop);
            };
            if !rest.is_empty() {
                parts.put_part(rest.into()).await?;
            }
            parts.complete().await.map(drop)
        })
    }

    /// Frees the parts that the store holds. If that fails, only a rule of the bucket does.
    pub(super) fn abandon(&self, upload: Upload) {
        if let Some(mut parts) = upload.parts {
            let _ = self.call(&upload.path, parts.abort());
        }
    }

    /// After a failure the task starts anew, and cuts the same objects again.
    fn call(&self, path: &Path, call: impl Future<Output = object_store::Result<()>>) -> Result<()> {
        let ended = unless_stopped(&self.runtime, &self.context, call);
        ended.ok_or_else(|| Error::failed("The task was stopped during an upload."))?.map_err(|error| {
            let message = format!("Cannot write {path}: {error}");
            let key = match message.split_once("<Code>").map(|(_, code)| code) {
                Some(code) if code.starts_with("NoSuchBucket") => BUCKET,
                Some(code) if code.starts_with("SignatureDoesNotMatch") => SECRET,
                Some(code) if code.starts_with("InvalidAccessKeyId") || code.starts_with("AccessDenied") => {
                    KEY_ID
                }
                Some(_) => return Error::failed(message),
                None => URL,
            };
            Error::failed(message).with_key(key)
        })
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::{ConfigDef, properties};

    use super::*;

    /// No client is built, so no address is called.
    fn credentials(variables: &[(&str, &str)]) -> Result<AmazonS3Builder> {
        let config = ConfigDef::new()
            .group("S3", keys())
            .parse(&properties([(BUCKET, "b"), (URL, "http://127.0.0.1:1")]))?;
        with_credentials(&config, |name| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn no_credentials_are_refused_where_the_metadata_service_is_disabled() {
        let error = credentials(&[("AWS_EC2_METADATA_DISABLED", "TRUE")]).expect_err("no credentials");
        assert_eq!(error.key.as_deref(), Some(KEY_ID));
    }

    #[test]
    fn a_profile_of_the_credentials_file_is_read() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let text = "[default]\r\naws_access_key_id=a\r\n\
                    [work]\r\naws_access_key_id = b\r\naws_secret_access_key = c=\r\n";
        std::fs::write(&file, text).expect("it is written");
        let path = file.path().to_str().expect("a path");
        let builder = credentials(&[("AWS_SHARED_CREDENTIALS_FILE", path), ("AWS_PROFILE", "work")])
            .expect("credentials");
        let found = [Key::AccessKeyId, Key::SecretAccessKey].map(|key| builder.get_config_value(&key));
        assert_eq!(found, [Some("b".to_owned()), Some("c=".to_owned())]);
    }
}

//! An S3 bucket as tiered storage, the S3 sink and the lake reach it: its address, its credentials
//! and its region.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod adapter;
mod address;
mod credentials;
mod environment;
mod options;
mod service;
mod upload;

use std::fmt;
use std::sync::Arc;

use object_store::ClientConfigKey;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};

use self::adapter::Adaptation;
pub use self::address::Address;
use self::environment::Environment;
pub use self::environment::fuzz;

/// The region that AWS's libraries assume for S3.
pub const DEFAULT_REGION: &str = "us-east-1";
/// The default request timeout, long enough for one part of an upload on a slow link.
const REQUEST_TIMEOUT: &str = "5m";

/// The user's settings for a bucket. AWS's variables and profile supply those that are `None`.
#[derive(Clone, Copy, Default)]
pub struct Settings<'a> {
    /// The bucket's name.
    pub name: &'a str,
    /// The region that is asked first. If the bucket is elsewhere, its response is followed.
    pub region: Option<&'a str>,
    /// The region that is asked first if nothing names one, in place of [`DEFAULT_REGION`].
    pub default_region: Option<&'a str>,
    /// The address of a store that is not Amazon's.
    pub endpoint: Option<&'a str>,
    /// Whether the bucket is named in the URL's path, not in its host.
    pub is_path_style: Option<bool>,
    /// The id of an access key.
    pub key_id: Option<&'a str>,
    /// The secret of that key.
    pub secret: Option<&'a str>,
    /// A session token. It applies wherever the access key comes from.
    pub token: Option<&'a str>,
}

/// A field of [`Settings`], so that an error can name the caller's key for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    Name,
    Region,
    Endpoint,
    KeyId,
    Secret,
    Token,
}

/// An invalid setting.
#[derive(Clone, Debug)]
pub struct Fault {
    /// The setting at fault.
    pub setting: Setting,
    /// The explanation for the user.
    pub sentence: String,
}

/// A client of one bucket.
#[derive(Clone, Debug)]
pub struct Bucket {
    /// The bucket's objects.
    pub store: AmazonS3,
    adaptation: Arc<Adaptation>,
}

impl Settings<'_> {
    /// Checks the settings and creates the client. It sends no request. `tune` sets what depends
    /// on the caller's work, such as retries and encryption.
    pub fn open(
        &self,
        tune: impl FnOnce(AmazonS3Builder) -> AmazonS3Builder,
    ) -> Result<Bucket, Fault> {
        let environment = &Environment::of_process();
        let address = Address::new(self, environment)?;
        let timeout = environment.variable("AWS_TIMEOUT");
        let mut builder = address
            .apply(credentials::builder(self, environment)?)?
            .with_config(
                Key::Client(ClientConfigKey::Timeout),
                timeout.unwrap_or(REQUEST_TIMEOUT),
            )
            // Objects are deleted one by one, and not every store has the bulk request.
            .with_disable_bulk_delete(true);
        if let Some(authorities) = environment.authorities()? {
            builder = builder.with_proxy_ca_certificate(authorities);
        }

        // Object Lock requires a checksum, and the signature needs each request's SHA-256 anyway.
        if builder.get_config_value(&Key::Checksum).is_none() {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }

        let builder = tune(builder);
        let build =
            |builder: AmazonS3Builder| builder.build().map_err(|error| Setting::Name.error(error));
        // The adapter signs requests itself, and only a built client has resolved the credentials.
        let plain = build(builder.clone().with_http_connector(service::Connector))?;
        let credentials = plain.credentials();
        let adaptation = Arc::new(Adaptation::new(address, Arc::clone(credentials)));
        let store = build(
            builder
                .with_credentials(Arc::clone(credentials))
                .with_http_connector(adapter::Connector(Arc::clone(&adaptation))),
        )?;
        Ok(Bucket { store, adaptation })
    }
}

impl Bucket {
    /// Returns the address at which other programs find the bucket. Its region is the true one
    /// once a request has been answered.
    pub fn address(&self) -> Address {
        self.adaptation.address()
    }
}

/// Returns the text of the XML element `name`, such as `Code` or `Message`, in the S3 response that
/// caused `error`. Returns `None` if there is no such response or element.
pub fn response_element<'a>(
    error: &'a (dyn std::error::Error + 'static),
    name: &str,
) -> Option<&'a str> {
    let mut causes = std::iter::successors(Some(error), |error| error.source());
    let refusal = causes.find_map(|cause| cause.downcast_ref::<object_store::RetryError>())?;
    element(refusal.body()?, name)
}

fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, content) = xml.split_once(&format!("<{name}>"))?;
    let (text, _) = content.split_once('<')?;
    Some(text)
}

/// Shows only the name, so that the secret stays out of logs.
impl fmt::Debug for Settings<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Setting {
    /// Builds an error about this setting with the given explanation.
    fn error(self, sentence: impl fmt::Display) -> Fault {
        Fault {
            setting: self,
            sentence: sentence.to_string(),
        }
    }
}

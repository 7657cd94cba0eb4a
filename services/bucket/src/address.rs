//! The place of a bucket: its region, its endpoint, and how a URL names it.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use url::Url;

use crate::environment::Environment;
use crate::{DEFAULT_REGION, Fault, Setting, Settings};

/// The place of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The bucket's name.
    pub name: String,
    /// The region for which requests are signed.
    pub region: String,
    /// The URL of a store that is not Amazon's, without the bucket's name or a final slash.
    pub endpoint: Option<String>,
    /// Whether the bucket is named in the URL's path, not in its host.
    pub is_path_style: bool,
}

impl Address {
    /// Completes the settings from AWS's variables and profile, and checks them.
    pub(crate) fn new(settings: &Settings<'_>, environment: &Environment) -> Result<Self, Fault> {
        let name = settings.name;
        let region = settings
            .region
            .or_else(|| environment.region())
            .or(settings.default_region)
            .unwrap_or(DEFAULT_REGION);
        for (setting, value) in [(Setting::Name, name), (Setting::Region, region)] {
            if !is_plain_name(value) {
                return Err(setting.error(format!(
                    "{value:?} may have only letters, digits, '.', '-' and '_'."
                )));
            }
        }

        let endpoint = match (settings.endpoint, environment.endpoint()) {
            (Some(url), _) => Some(parse_endpoint(url, "The address")?),
            (None, Some(named)) => Some(parse_endpoint(named.url, named.origin)?),
            (None, None) => None,
        };
        let chosen = settings.is_path_style.or(environment.is_path_style());
        let is_path_style = match &endpoint {
            // A bucket's name cannot be put in front of an IP address.
            Some(url) => url.domain().is_none() || chosen.unwrap_or(true),
            None => !fits_amazons_certificate(name) || chosen.unwrap_or(false),
        };

        Ok(Self {
            name: name.to_owned(),
            region: region.to_owned(),
            endpoint: endpoint.map(|url| url.as_str().trim_end_matches('/').to_owned()),
            is_path_style,
        })
    }

    /// Points a client at this address.
    pub(crate) fn apply(&self, builder: AmazonS3Builder) -> Result<AmazonS3Builder, Fault> {
        let builder = builder
            .with_bucket_name(&self.name)
            .with_region(&self.region)
            .with_virtual_hosted_style_request(!self.is_path_style);
        let Some(endpoint) = &self.endpoint else {
            return Ok(builder);
        };

        // `object_store` takes the endpoint of a virtual host as it is, without adding the bucket.
        let url = if self.is_path_style {
            endpoint.clone()
        } else {
            let with_bucket = endpoint.replacen("://", &format!("://{}.", self.name), 1);
            Url::parse(&with_bucket).map_err(|error| Setting::Name.error(error))?;
            with_bucket
        };
        Ok(builder
            .with_allow_http(url.starts_with("http:"))
            .with_config(Key::S3Endpoint, url))
    }

    /// Returns the path of the bucket itself, on the host that its requests go to.
    pub(crate) fn path(&self) -> String {
        let endpoint = self.endpoint.as_deref().unwrap_or_default();
        let below_host = endpoint.splitn(4, '/').nth(3);
        let name = self.is_path_style.then_some(&*self.name);
        format!(
            "/{}",
            Vec::from_iter(below_host.into_iter().chain(name)).join("/")
        )
    }
}

/// Tells whether a bucket's or a region's name can stand in a URL and in a header.
pub(crate) fn is_plain_name(name: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || ".-_".contains(letter);
    !name.is_empty() && name.chars().all(is_allowed)
}

/// Tells whether a bucket's name is one label of a host name, which is all that the wildcard in
/// Amazon's certificate covers.
fn fits_amazons_certificate(name: &str) -> bool {
    name.chars()
        .all(|letter| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '-')
}

/// Parses the URL of an S3 service. The error names `origin`, and not the URL, which may hold a
/// password.
fn parse_endpoint(endpoint: &str, origin: &str) -> Result<Url, Fault> {
    let is_valid = |url: &Url| {
        ["http", "https"].contains(&url.scheme())
            && !url.authority().contains('@')
            && url.as_str().parse::<http::Uri>().is_ok()
    };
    Url::parse(endpoint).ok().filter(is_valid).ok_or_else(|| {
        Setting::Endpoint.error(format!(
            "{origin} must be http://HOST:PORT or https://HOST:PORT."
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the endpoint that `object_store` gets, whether it adds the bucket's name to the
    /// path, and the bucket's own path.
    fn place(name: &str, style: Option<bool>, variables: &[(&str, &str)]) -> String {
        let settings = Settings {
            name,
            is_path_style: style,
            ..Settings::default()
        };
        let address = Address::new(&settings, &Environment::of(variables)).unwrap();
        let builder = address.apply(AmazonS3Builder::new()).unwrap();
        let endpoint = builder.get_config_value(&Key::S3Endpoint);
        format!(
            "{} {}",
            endpoint.as_deref().unwrap_or("amazon"),
            address.path()
        )
    }

    #[test]
    fn every_url_names_the_bucket_once() {
        let store = [("AWS_ENDPOINT_URL", "http://store:9000/s3/")];
        let by_number = [("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:9000")];
        for (found, expected) in [
            (place("box", None, &[]), "amazon /"),
            (place("box", Some(true), &[]), "amazon /box"),
            (place("a.box", None, &[]), "amazon /a.box"),
            (place("a.box", Some(false), &[]), "amazon /a.box"),
            (place("Old_Box", None, &[]), "amazon /Old_Box"),
            (place("box", None, &store), "http://store:9000/s3 /s3/box"),
            (
                place("box", Some(false), &store),
                "http://box.store:9000/s3 /s3",
            ),
            (
                place("box", Some(false), &by_number),
                "http://127.0.0.1:9000 /box",
            ),
        ] {
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn a_wrong_endpoint_is_named_by_its_variable() {
        let settings = Settings {
            name: "box",
            ..Settings::default()
        };
        let environment = Environment::of(&[("AWS_ENDPOINT_URL", "store:9000")]);
        let fault = Address::new(&settings, &environment).unwrap_err();
        assert!(fault.sentence.starts_with("AWS_ENDPOINT_URL must be"));
    }
}

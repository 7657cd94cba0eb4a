//! AWS's environment variables, and the profile in its files `config` and `credentials`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::{Fault, Setting};

/// The variables that name an endpoint, the strongest first.
pub(crate) const ENDPOINT_VARIABLES: [&str; 3] =
    ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

/// The settings of one section of a file. A nested one has a name such as `s3.addressing_style`.
pub(crate) type Section = BTreeMap<String, String>;

/// The settings that AWS's own programs would find in this process.
pub(crate) struct Environment {
    /// The variables that are not empty.
    pub(crate) variables: BTreeMap<String, String>,
    pub(crate) files: ProfileFiles,
    /// The profile as it was at first.
    pub(crate) profile: Section,
}

/// The place of a profile.
#[derive(Clone, Debug)]
pub(crate) struct ProfileFiles {
    pub(crate) name: String,
    config: Option<PathBuf>,
    credentials: Option<PathBuf>,
}

/// An endpoint that a variable or the profile names.
pub(crate) struct Endpoint<'a> {
    pub(crate) url: &'a str,
    pub(crate) origin: &'a str,
}

impl Environment {
    pub(crate) fn of_process() -> Self {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        Self::new(variables)
    }

    #[cfg(test)]
    pub(crate) fn of(variables: &[(&str, &str)]) -> Self {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Self::new(variables.iter().map(owned))
    }

    fn new(all: impl Iterator<Item = (String, String)>) -> Self {
        let mut variables = BTreeMap::new();
        variables.extend(all.filter(|(_, value)| !value.is_empty()));

        let file = |variable, usual| match variables.get(variable) {
            Some(path) => Some(PathBuf::from(path)),
            None => Some(Path::new(variables.get("HOME")?).join(usual)),
        };
        let name = variables
            .get("AWS_PROFILE")
            .or(variables.get("AWS_DEFAULT_PROFILE"));
        let files = ProfileFiles {
            name: name.map_or("default", String::as_str).to_owned(),
            config: file("AWS_CONFIG_FILE", ".aws/config"),
            credentials: file("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"),
        };
        Self {
            profile: files.read(),
            files,
            variables,
        }
    }

    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str)
    }

    /// Returns a variable's value, or else that of a key of the profile.
    pub(crate) fn get(&self, variable: &str, key: &str) -> Option<&str> {
        self.variable(variable).or_else(|| self.of_profile(key))
    }

    fn of_profile(&self, key: &str) -> Option<&str> {
        self.profile.get(key).map(String::as_str)
    }

    pub(crate) fn region(&self) -> Option<&str> {
        self.variable("AWS_REGION")
            .or_else(|| self.get("AWS_DEFAULT_REGION", "region"))
    }

    /// Returns the endpoint in the order of AWS's libraries: S3's own before that of all services,
    /// and variables before the profile.
    pub(crate) fn endpoint(&self) -> Option<Endpoint<'_>> {
        let ignored = self.get(
            "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
            "ignore_configured_endpoint_urls",
        );
        if ignored.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            return None;
        }

        let of_variable = ENDPOINT_VARIABLES.into_iter().find_map(|origin| {
            let url = self.variable(origin)?;
            Some(Endpoint { url, origin })
        });
        of_variable.or_else(|| {
            let url = self
                .of_profile("s3.endpoint_url")
                .or(self.of_profile("endpoint_url"))?;
            let origin = "The endpoint_url of AWS's profile";
            Some(Endpoint { url, origin })
        })
    }

    pub(crate) fn is_path_style(&self) -> Option<bool> {
        match self.of_profile("s3.addressing_style")? {
            "path" => Some(true),
            "virtual" => Some(false),
            _ => None,
        }
    }

    /// Reads the certificates, as PEM, that are trusted besides the system's.
    pub(crate) fn authorities(&self) -> Result<Option<String>, Fault> {
        let Some(path) = self.get("AWS_CA_BUNDLE", "ca_bundle") else {
            return Ok(None);
        };
        ottla_process::text::read(path)
            .map(Some)
            .map_err(|error| Setting::Endpoint.error(format!("AWS's CA bundle {path}: {error}")))
    }
}

impl ProfileFiles {
    /// Reads the profile from both files. One that is missing counts as empty.
    pub(crate) fn read(&self) -> Section {
        let [config, credentials] = [&self.config, &self.credentials].map(|path| {
            path.as_ref()
                .and_then(|path| ottla_process::text::read(path).ok())
                .unwrap_or_default()
        });

        let mut profile = Section::new();
        if self.name == "default" {
            profile = section(&config, "default");
        }
        profile.extend(section(&config, &format!("profile {}", self.name)));
        if let Some(services) = profile.get("services") {
            profile.extend(section(&config, &format!("services {services}")));
        }

        // A key must not get the secret or the token of the other file's key.
        let own = section(&credentials, &self.name);
        if own.contains_key("aws_access_key_id") {
            profile.retain(|key, _| !key.starts_with("aws_"));
        }
        profile.extend(own);
        profile
    }
}

/// Returns the settings below a heading. Libraries for INI files lack AWS's nested settings, which
/// are indented below a key without a value.
fn section(text: &str, heading: &str) -> Section {
    let mut settings = Section::new();
    let mut is_wanted = false;
    let mut parent: Option<(&str, usize)> = None;

    for whole in text.lines() {
        let line = whole.trim();
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_wanted = name.split_whitespace().eq(heading.split_whitespace());
            parent = None;
        } else if is_wanted
            && !line.starts_with(['#', ';'])
            && let Some((key, value)) = line.split_once('=')
        {
            let key = key.trim();
            let indent = whole.len() - whole.trim_start().len();
            parent = parent.filter(|(_, of_parent)| indent > *of_parent);
            // A comment may follow a value, after a blank.
            let value = value.split(" #").next().unwrap_or_default().trim();
            match parent {
                _ if value.contains(char::is_control) => {}
                None if value.is_empty() => parent = Some((key, indent)),
                _ if value.is_empty() => {}
                None => _ = settings.insert(key.to_lowercase(), value.to_owned()),
                Some((parent, _)) => {
                    _ = settings.insert(format!("{parent}.{key}"), value.to_owned());
                }
            }
        }
    }
    settings
}

/// Reads any bytes as AWS's file of profiles.
pub fn fuzz(bytes: &[u8]) {
    let settings = section(&String::from_utf8_lossy(bytes), "default");
    // A value may become a header.
    assert!(
        !settings
            .values()
            .any(|value| value.contains(char::is_control))
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "\
[default]
region = eu-west-1 # Ireland
[profile  work] ; the office
  REGION=ap-northeast-2
  endpoint_url = http://all
  s3 =
    addressing_style = virtual
  services = own
  # region = nowhere
[services own]
sts =
  endpoint_url = http://sts
s3 =
  endpoint_url = http://s3
[profile plain]
endpoint_url = http://all
";

    fn found(variables: &[(&str, &str)]) -> String {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        std::fs::write(home.path().join(".aws/config"), CONFIG).unwrap();
        let home = [("HOME", home.path().to_str().unwrap())];
        let environment = Environment::of(&[&home, variables].concat());
        format!(
            "{} {} {:?}",
            environment.region().unwrap_or("-"),
            environment.endpoint().map_or("-", |endpoint| endpoint.url),
            environment.is_path_style()
        )
    }

    #[test]
    fn variables_come_before_the_profile_and_s3_before_all_services() {
        let work = ("AWS_PROFILE", "work");
        let all = ("AWS_ENDPOINT_URL", "http://a");
        let ignore = ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true");
        for (variables, expected) in [
            (&[][..], "eu-west-1 - None"),
            (
                &[("AWS_REGION", ""), ("AWS_ENDPOINT_URL", "")],
                "eu-west-1 - None",
            ),
            (
                &[("AWS_DEFAULT_REGION", "a"), ("AWS_REGION", "b")],
                "b - None",
            ),
            (&[("AWS_PROFILE", "plain")], "- http://all None"),
            (&[work], "ap-northeast-2 http://s3 Some(false)"),
            (&[work, all], "ap-northeast-2 http://a Some(false)"),
            (
                &[all, ("AWS_ENDPOINT_URL_S3", "http://b")],
                "eu-west-1 http://b None",
            ),
            (&[all, ignore], "eu-west-1 - None"),
        ] {
            assert_eq!(found(variables), expected, "{variables:?}");
        }
    }
}

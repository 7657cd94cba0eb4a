//! The commands that services add to the binary, and the settings of those that are servers.

use ottla_auth::Keys;
use ottla_text::properties::parse_properties;
use ottla_text::spelling::nearest;

use ottla_link::providers;
use ottla_process::text;

/// A subcommand of `ottla`, with its name, help text and entry point. It is also available as a
/// script of that name.
#[derive(Clone, Copy, Debug)]
pub struct Command {
    pub name: &'static str,
    /// The text that `--help` prints.
    pub help: &'static str,
    /// Runs the command with the arguments after its name. An error goes to standard error, with
    /// exit code 1.
    pub run: fn(&[String]) -> Result<(), String>,
}

/// The arguments of a server: `[FILE]… [--override KEY=VALUE]…`.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The keys of the first file, and the overrides on top.
    pub keys: Keys,
    /// All files that were named.
    pub files: Vec<String>,
}

impl Settings {
    /// Parses a server's arguments, loads the first properties file named, and applies each
    /// `--override`. At most `files_max` files may be named. The error names the option, or the
    /// file and line.
    pub fn read(arguments: &[String], files_max: usize) -> Result<Self, String> {
        let mut files = Vec::new();
        let mut overrides = Vec::new();
        let mut rest = arguments.iter().map(String::as_str);
        while let Some(argument) = rest.next() {
            match argument.strip_prefix("--override=") {
                Some(setting) => overrides.push(setting),
                None if argument == "--override" => overrides.push(rest.next().unwrap_or_default()),
                None if argument.starts_with('-') => {
                    return Err(format!("{argument} is no option: see --help"));
                }
                None if files.len() == files_max => {
                    return Err(format!("{argument} is one file too many: see --help"));
                }
                None => files.push(argument.to_owned()),
            }
        }

        let mut keys = files
            .first()
            .map(|path| read_keys(path))
            .transpose()?
            .unwrap_or_default();
        for setting in overrides {
            let malformed = || format!("--override {setting}: it is not KEY=VALUE");
            let (key, value) = setting.split_once('=').ok_or_else(malformed)?;
            keys.set(key.trim(), value, "--override");
        }
        Ok(Self { keys, files })
    }

    /// Warns of each key that is not `known`, with the nearest one that is. A known key that ends
    /// in a dot stands for all that begin with it.
    ///
    /// Fails for a file that has only unknown keys, since the defaults would silently apply
    /// instead.
    pub(crate) fn check_keys(&self, known: &[&str]) -> Result<(), String> {
        let is_known = |key: &str| {
            key.starts_with("config.providers")
                || known
                    .iter()
                    .any(|known| key == *known || known.ends_with('.') && key.starts_with(known))
        };
        let keys = || self.keys.iter().map(|(key, _)| key);

        for key in keys().filter(|key| !is_known(key)) {
            let advice =
                nearest(key, known.iter().copied()).map(|known| format!("; is {known} meant?"));
            tracing::warn!(
                "{}",
                self.keys
                    .blame(key, format!("unknown key{}", advice.unwrap_or_default()))
            );
        }

        match self.files.first() {
            Some(file) if keys().next().is_some() && !keys().any(is_known) => {
                Err(format!("{file}: none of its keys is known: see --help"))
            }
            _ => Ok(()),
        }
    }
}

/// Reads a properties file in any encoding, and resolves its config provider references.
pub fn read_keys(path: &str) -> Result<Keys, String> {
    let text = text::read(path).map_err(|error| format!("{path}: cannot be read: {error}"))?;
    parse_properties(&text).map_err(|error| format!("{path}: {error}"))?;
    let mut keys = Keys::default();
    keys.read(path, &providers::expanded(path, text)?);
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(file: &str, options: &[&str]) -> Result<Settings, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory
            .path()
            .join("part.properties")
            .display()
            .to_string();
        std::fs::write(&path, file).unwrap();

        let arguments: Vec<_> = options
            .iter()
            .map(ToString::to_string)
            .chain([path])
            .collect();
        Settings::read(&arguments, 1)
    }

    #[test]
    fn an_override_wins_and_a_key_keeps_its_line() {
        let keys = read("\u{feff}a=1\r\nb=2\r\n", &["--override", "a=x=y"])
            .unwrap()
            .keys;
        assert_eq!((keys.get("a"), keys.get("b")), (Some("x=y"), Some("2")));
        assert!(keys.blame("b", "no").ends_with("part.properties:2: b: no"));
    }

    #[test]
    fn malformed_arguments_and_files_are_refused() {
        assert!(
            read("", &["--override=a"])
                .unwrap_err()
                .contains("KEY=VALUE")
        );
        assert!(
            read("", &["other.properties"])
                .unwrap_err()
                .contains("too many")
        );
        assert!(
            read("a=\\u12", &[])
                .unwrap_err()
                .contains("part.properties")
        );
    }

    #[test]
    fn a_file_without_a_known_key_is_refused() {
        assert!(
            read("LISTENERS=x", &[])
                .unwrap()
                .check_keys(&["listeners"])
                .is_err()
        );
        assert!(
            read("other=x\nssl.a=b", &[])
                .unwrap()
                .check_keys(&["ssl."])
                .is_ok()
        );
        assert!(read("", &[]).unwrap().check_keys(&[]).is_ok());
    }
}

//! The two sources of a node's settings: a file, and `--override`.

use ottla_text::properties::{Property, parse_properties};

use super::settings::{Origin, Setting};

/// Parses the text of the file named `file` into settings for `BrokerConfig::resolve`. The error
/// names the file and the line.
pub fn file_settings(file: &str, text: &str) -> Result<Vec<(String, Setting)>, String> {
    let properties = parse_properties(text).map_err(|error| format!("{file}: {error}"))?;
    let setting = |Property { key, value, line }| {
        (
            key,
            Setting {
                value,
                origin: Origin::File {
                    name: file.to_owned(),
                    line,
                },
            },
        )
    };
    Ok(properties.into_iter().map(setting).collect())
}

/// Parses one `key=value` of the command line. Returns `None` without `=`.
pub fn override_setting(argument: &str) -> Option<(String, Setting)> {
    let (key, value) = argument.split_once('=')?;
    Some((
        key.trim().to_owned(),
        Setting {
            value: value.to_owned(),
            origin: Origin::Override,
        },
    ))
}

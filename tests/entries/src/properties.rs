//! Fuzzes the parsers of properties and JAAS files, and the validation of a broker's settings.

use ottla_node::config::{BrokerConfig, file_settings, override_setting};
use ottla_node::security::jaas;
use ottla_text::properties::parse_properties;

pub(crate) fn run(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    _ = jaas::File::parse("jaas.conf", &text)
        .and_then(|file| file.expanded(|name| Some(name.to_owned())));
    let Ok(properties) = parse_properties(&text) else {
        return;
    };
    for (at, property) in properties.iter().enumerate() {
        assert!(property.line >= 1 && (at == 0 || properties[at - 1].line < property.line));
        let _ = override_setting(&format!("{}={}", property.key, property.value));
    }

    let settings = file_settings("server.properties", &text).expect("it was read before");
    let resolved = BrokerConfig::resolve(settings, true);
    if let Err(errors) = resolved {
        assert!(errors.iter().all(|error| !error.to_string().is_empty()));
    }
}

//! Confluent's converters for Avro, Protobuf and JSON Schema, whose schemas are in a registry.

use std::sync::Arc;

use bytes::Bytes;
use ottla_formats::codec::Options;
use ottla_formats::registry::{
    self, Deserializer, ErrorKind, HttpRegistry, Keys, Serializer, Settings,
};
use ottla_formats::{Format, wire};

use super::{common_keys, registry_class, suggest_converter};
use crate::{
    Config, ConfigDef, ConfigKey, Converter, ConverterPlugin, Error, Properties, Result, Role,
    SchemaAndValue,
};

/// The release of Confluent's converters that these follow.
const VERSION: &str = "8.1.0";
const URL: &str = "schema.registry.url";

/// Returns the plugins for the Avro, Protobuf and JSON Schema converters, which use a schema
/// registry.
pub(super) fn plugins() -> impl Iterator<Item = ConverterPlugin> {
    [Format::Avro, Format::Protobuf, Format::Json]
        .into_iter()
        .map(|format| {
            ConverterPlugin::new(
                registry_class(format.name()),
                definition(format),
                move |config, role, context| {
                    Ok(Box::new(RegistryConverter::new(
                        format,
                        config,
                        context.worker(),
                        role == Role::Key,
                    )?))
                },
            )
            .with_version(VERSION)
        })
}

/// A converter for Avro, Protobuf or JSON Schema records whose schemas are in a schema registry.
struct RegistryConverter {
    format: Format,
    is_key: bool,
    serializer: Serializer,
    deserializer: Deserializer,
}

impl RegistryConverter {
    /// Creates a converter that uses Schema Registry, for record keys if `is_key` and otherwise for
    /// values. If `config` has no registry URL, the registry settings of the `worker` apply. Fails
    /// if neither has a URL.
    fn new(format: Format, config: &Config, worker: &Properties, is_key: bool) -> Result<Self> {
        reject_path_key_aliases(format, config)?;
        let mut keys = Keys::default();
        for (key, value) in config.originals() {
            keys.set(key, value, "the converter");
        }

        // Send the worker's registry credentials only to the worker's registry.
        if keys.get(URL).is_none() {
            for (key, value) in
                crate::config::properties_with_prefix(worker, "ottla.connect.schema.registry.")
            {
                keys.set(&format!("schema.registry.{key}"), &value, "the worker");
            }
        }

        if keys.get(URL).is_none() {
            return Err(Error::setting(
                URL,
                format!("Missing required configuration \"{URL}\" which has no default value."),
            ));
        }

        let registry = Arc::new(HttpRegistry::from_keys(&keys).map_err(to_connect_error)?);
        let mut settings = Settings::from_keys(&keys, is_key).map_err(to_connect_error)?;
        settings.fetch_versions = true;
        let serializer = Serializer::new(registry.clone(), format, settings.clone());
        Ok(Self {
            format,
            is_key,
            serializer,
            deserializer: Deserializer::new(registry, settings),
        })
    }

    /// Decodes a record's key or value with its schema from the registry. The schema id comes from
    /// `header` or from the first bytes of the data. Fails if the schema's format, such as Avro, is
    /// not this converter's.
    fn read(
        &self,
        topic: &str,
        bytes: Option<&Bytes>,
        header: Option<&[u8]>,
    ) -> Result<SchemaAndValue> {
        let Some(bytes) = bytes else {
            return Ok(SchemaAndValue::NULL);
        };
        let opened = self
            .deserializer
            .open(topic, bytes, header)
            .map_err(|error| match error.kind {
                ErrorKind::Data | ErrorKind::NotFound => suggest_converter(
                    to_connect_error(error),
                    bytes,
                    registry_class(self.format.name()),
                ),
                _ => to_connect_error(error),
            })?;
        let id = opened.id;
        let format = opened.codec.parsed().format();
        if format != self.format {
            let class = registry_class(format.name());
            return Err(Error::record(format_args!(
                "The record's schema {id} is {format}. The converter for it is {class}."
            )));
        }

        opened
            .read()
            .map_err(|error| Error::record(format_args!("With the schema {id}: {error}")))
    }
}

impl Converter for RegistryConverter {
    fn encode(&mut self, topic: &str, data: &SchemaAndValue) -> Result<Option<Bytes>> {
        if data.value.is_null() {
            return Ok(None);
        }
        Ok(Some(
            self.serializer
                .serialize(topic, data.schema.as_ref(), &data.value)
                .map_err(to_connect_error)?
                .into(),
        ))
    }

    fn decode(&mut self, topic: &str, bytes: Option<&Bytes>) -> Result<SchemaAndValue> {
        self.read(topic, bytes, None)
    }

    fn decode_with_headers(
        &mut self,
        topic: &str,
        bytes: Option<&Bytes>,
        headers: &[(String, Option<Bytes>)],
    ) -> Result<SchemaAndValue> {
        let header = headers
            .iter()
            .rfind(|(name, _)| name == wire::header_name(self.is_key));
        self.read(topic, bytes, header.and_then(|(_, value)| value.as_deref()))
    }
}

/// Fails if a file path setting is given under an alias, such as its key without the
/// `schema.registry.` prefix. The registry client would accept the alias, but the path would not be
/// checked against `ottla.connect.file.roots`.
fn reject_path_key_aliases(format: Format, config: &Config) -> Result<()> {
    let definition = definition(format);
    let paths = definition
        .keys()
        .iter()
        .filter(|key| key.is_path)
        .map(|key| key.name.as_str());

    for path in paths {
        let ending = path.trim_start_matches("schema.registry.");
        let is_other = |key: &&String| *key != path && key.to_ascii_lowercase().ends_with(ending);
        if let Some(key) = config.originals().keys().find(is_other) {
            return Err(Error::setting(
                key,
                format_args!("Write this key as {path}."),
            ));
        }
    }
    Ok(())
}

/// Converts a schema registry error to a Connect error. An unreachable registry is retriable, and a
/// bad setting or denied access is a setting error. All others are record errors, the only kind
/// that `errors.tolerance=all` skips.
fn to_connect_error(error: registry::Error) -> Error {
    let kind = match error.kind {
        ErrorKind::Unreachable => crate::ErrorKind::Retriable,
        ErrorKind::Setting | ErrorKind::Denied => crate::ErrorKind::Setting,
        _ => crate::ErrorKind::Record,
    };
    Error {
        kind,
        message: error.message,
        key: error.key,
    }
}

/// Defines the configuration keys of the schema registry converter for `format`.
fn definition(format: Format) -> ConfigDef {
    let flags = Options::FLAGS
        .iter()
        .filter(|flag| flag.formats.contains(&format));
    let flags = flags.map(|flag| {
        ConfigKey::boolean(flag.key)
            .default(*(flag.field)(&mut Options::default()))
            .doc(flag.doc)
    });
    let decimals = ConfigKey::string("decimal.format")
        .default("BASE64")
        .one_of(&["BASE64", "NUMERIC"])
        .doc("Whether a decimal is written as its bytes in BASE64, or as a NUMERIC value.");
    let definition = common_keys()
        .group("Registry", registry_keys())
        .group("Login", login_keys())
        .group("TLS", tls_keys())
        .group("Subjects", subject_keys())
        .group(
            "Translation",
            flags.chain((format == Format::Json).then_some(decimals)),
        )
        .not_built(&[
            "use.latest.with.metadata",
            "use.schema.guid",
            "proxy.host",
            "rule.executors",
            "rule.actions",
        ])
        .not_built(&["bearer.auth.custom.provider.class", "schema.format"]);

    let only = [
        (
            "context.name.strategy",
            "io.confluent.kafka.serializers.context.NullContextNameStrategy",
        ),
        (
            "key.schema.id.serializer",
            "io.confluent.kafka.serializers.schema.id.PrefixSchemaIdSerializer",
        ),
        (
            "value.schema.id.serializer",
            "io.confluent.kafka.serializers.schema.id.PrefixSchemaIdSerializer",
        ),
        ("latest.cache.ttl.sec", "-1"),
        ("generalized.sum.type.support", "false"),
        ("flatten.singleton.unions", "true"),
        ("discard.type.doc.default", "false"),
        ("generate.struct.for.nulls", "false"),
        ("preserve.additional.properties", "false"),
    ];
    only.into_iter()
        .fold(definition, |definition, (key, value)| {
            definition.only(key, value)
        })
}

/// Defines the configuration keys for reaching the schema registry, such as its URLs, retries and
/// timeout.
fn registry_keys() -> [ConfigKey; 6] {
    [
        ConfigKey::list(URL)
            .optional()
            .high()
            .doc("The addresses of the registry, such as http://localhost:8081; by default the worker's."),
        ConfigKey::int("max.retries")
            .default(3)
            .at_least(0)
            .low()
            .doc("How often a request is repeated while no registry answers."),
        ConfigKey::int("retries.wait.ms")
            .default(1000)
            .at_least(0)
            .low()
            .doc("Twice the first pause before that; each further one doubles."),
        ConfigKey::int("retries.max.wait.ms")
            .default(20_000)
            .at_least(0)
            .low()
            .doc("Twice the longest pause."),
        ConfigKey::int("http.read.timeout.ms")
            .default(60_000)
            .at_least(1)
            .low()
            .doc("How long one request may take, with its connection."),
        ConfigKey::int("max.schemas.per.subject")
            .default(1000)
            .at_least(1)
            .low()
            .doc("How many schemas the converter keeps."),
    ]
}

/// Defines the configuration keys for basic and bearer authentication to the schema registry.
fn login_keys() -> [ConfigKey; 10] {
    [
        ConfigKey::string("basic.auth.credentials.source")
            .default("URL")
            .one_of(&["URL", "USER_INFO", "SASL_INHERIT"])
            .doc("Whether the login is in the address, in basic.auth.user.info, or in the converter's sasl.jaas.config."),
        ConfigKey::password("basic.auth.user.info").optional().doc("The login, as USER:PASSWORD."),
        ConfigKey::password("schema.registry.basic.auth.user.info").optional().low().doc("The old name of basic.auth.user.info."),
        ConfigKey::password("sasl.jaas.config").optional().low().doc("The login of SASL_INHERIT."),
        ConfigKey::string("bearer.auth.credentials.source")
            .default("STATIC_TOKEN")
            .one_of(&["STATIC_TOKEN", "OAUTHBEARER"])
            .doc("Whether a token is in bearer.auth.token, or is fetched from an identity provider."),
        ConfigKey::password("bearer.auth.token").optional().doc("A token that is sent with each request."),
        ConfigKey::string("bearer.auth.issuer.endpoint.url").optional().path().doc("The identity provider's token endpoint."),
        ConfigKey::string("bearer.auth.client.id").optional().doc("The client's id at the identity provider."),
        ConfigKey::password("bearer.auth.client.secret").optional().doc("The client's secret there."),
        ConfigKey::string("bearer.auth.scope").optional().low().doc("The scope that a token is asked for."),
    ]
}

/// Defines the `schema.registry.ssl.*` settings for the truststore and keystore.
fn tls_keys() -> impl Iterator<Item = ConfigKey> {
    let stores = [
        ("truststore", "authorities that vouch for the registry"),
        ("keystore", "client's own certificate and key"),
    ];
    let stores = stores.into_iter().flat_map(|(store, contents)| {
        let name = |last| format!("schema.registry.ssl.{store}.{last}");
        [
            ConfigKey::string(name("location"))
                .optional()
                .path()
                .doc(format!("The file with the {contents}.")),
            ConfigKey::password(name("password"))
                .optional()
                .doc("The password of that file."),
            ConfigKey::string(name("type"))
                .optional()
                .low()
                .doc("JKS, PKCS12 or PEM."),
        ]
    });

    stores.chain([
        ConfigKey::password("schema.registry.ssl.key.password")
            .optional()
            .doc("The password of the client's key."),
        ConfigKey::password("schema.registry.ssl.keystore.key")
            .optional()
            .low()
            .doc("The client's key in PEM, in place of a file."),
    ])
}

/// Defines the configuration keys for naming subjects, and for registering and choosing schemas.
fn subject_keys() -> [ConfigKey; 8] {
    let strategy = |side: &str| {
        ConfigKey::class(format!("{side}.subject.name.strategy"))
            .default("io.confluent.kafka.serializers.subject.TopicNameStrategy")
            .doc(format!("Names the subject of a {side}: TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy."))
    };
    [
        ConfigKey::boolean("auto.register.schemas").default(true).doc("Whether a source registers the schemas of its records."),
        ConfigKey::boolean("normalize.schemas").default(false).doc("Whether schemas are registered and looked up in their normal form."),
        ConfigKey::boolean("use.latest.version")
            .default(false)
            .doc("Whether records are written and read in the subject's latest schema. A source also needs auto.register.schemas=false."),
        ConfigKey::boolean("latest.compatibility.strict").default(true).low().doc("Whether that schema must be able to read a record's own."),
        ConfigKey::int("use.schema.id").default(-1).low().doc("The schema in which a source writes, if auto.register.schemas=false."),
        ConfigKey::boolean("id.compatibility.strict").default(true).low().doc("Whether that schema must be able to read a record's own."),
        strategy("key"),
        strategy("value"),
    ]
}

#[cfg(test)]
mod tests {
    use crate::{Role, testing};

    #[test]
    fn a_wrong_setting_is_refused_by_its_key() {
        for (key, value) in [
            ("schema.registry.url", "localhost:8081"),
            ("value.subject.name.strategy", "com.example.Strategy"),
            ("generalized.sum.type.support", "true"),
            ("ssl.keystore.location", "keys.p12"),
            (
                "Schema.Registry.bearer.auth.issuer.endpoint.url",
                "file:token",
            ),
        ] {
            let settings = [
                ("schema.registry.url", "http://localhost:8081"),
                (key, value),
            ];
            let error = testing::converter("AvroConverter", Role::Value, settings).err();
            assert_eq!(error.and_then(|error| error.key).as_deref(), Some(key));
        }
    }
}

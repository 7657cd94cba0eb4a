//! Kafka's deserializers, as far as their results can be printed in a line.

use bytes::Bytes;
use ottla_text::java_decimal;

use crate::client_config::Properties;

const PACKAGE: &str = "org.apache.kafka.common.serialization.";

/// One of Kafka's deserializer classes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Deserializer {
    /// The bytes as they are.
    #[default]
    Raw,
    Text(Encoding),
    /// Kafka's `Bytes`, which shows what cannot be printed as `\xFF`.
    Escaped,
    Buffer,
    Short,
    Integer,
    Long,
    Float,
    Double,
    Boolean,
    Uuid,
    Void,
}

/// The character encoding that `deserializer.encoding` selects: UTF-8 or Latin-1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Utf8,
    Latin1,
}

impl Deserializer {
    /// Returns the deserializer that the property `key` names.
    pub(crate) fn new(properties: &Properties, key: &str) -> Result<Self, String> {
        let Some(class) = properties.get(key).map(str::trim) else {
            return Ok(Self::Raw);
        };
        Ok(match class.strip_prefix(PACKAGE).unwrap_or(class) {
            "StringDeserializer" => Self::Text(encoding(properties, key)?),
            // Java would print the array's identity hash, which is of no use.
            "ByteArrayDeserializer" => Self::Raw,
            "BytesDeserializer" => Self::Escaped,
            "ByteBufferDeserializer" => Self::Buffer,
            "ShortDeserializer" => Self::Short,
            "IntegerDeserializer" => Self::Integer,
            "LongDeserializer" => Self::Long,
            "FloatDeserializer" => Self::Float,
            "DoubleDeserializer" => Self::Double,
            "BooleanDeserializer" => Self::Boolean,
            "UUIDDeserializer" => Self::Uuid,
            "VoidDeserializer" => Self::Void,
            _ => {
                return Err(format!(
                    "java.lang.ClassNotFoundException: {class}: for {key} there are, of {}, String, Short, Integer, Long, \
                     Float, Double, Boolean, UUID, Void, Bytes, ByteArray and ByteBuffer, each with Deserializer behind it",
                    PACKAGE.trim_end_matches('.')
                ));
            }
        })
    }

    /// Deserializes bytes to text. Returns `None` if they are to be printed raw. Errors have
    /// Kafka's wording.
    pub(crate) fn read(self, bytes: &Bytes) -> Result<Option<String>, String> {
        let shown = match self {
            Self::Raw => return Ok(None),
            Self::Text(Encoding::Utf8) => String::from_utf8_lossy(bytes).into_owned(),
            Self::Text(Encoding::Latin1) => bytes.iter().copied().map(char::from).collect(),
            Self::Escaped => bytes.iter().map(|byte| escaped(*byte)).collect(),
            Self::Buffer => {
                let length = bytes.len();
                format!("java.nio.HeapByteBuffer[pos=0 lim={length} cap={length}]")
            }
            Self::Short => {
                i16::from_be_bytes(fixed_size_bytes(bytes, "ShortDeserializer")?).to_string()
            }
            Self::Integer => {
                i32::from_be_bytes(fixed_size_bytes(bytes, "IntegerDeserializer")?).to_string()
            }
            Self::Long => {
                i64::from_be_bytes(fixed_size_bytes(bytes, "LongDeserializer")?).to_string()
            }
            Self::Float => {
                java_decimal(f32::from_be_bytes(fixed_size_bytes(bytes, "Deserializer")?))
            }
            Self::Double => {
                java_decimal(f64::from_be_bytes(fixed_size_bytes(bytes, "Deserializer")?))
            }
            Self::Boolean => match fixed_size_bytes(bytes, "BooleanDeserializer")? {
                [0] => "false".to_owned(),
                [1] => "true".to_owned(),
                [other] => {
                    let byte = other.cast_signed();
                    return Err(serialization_error(&format!(
                        "Unexpected byte received by BooleanDeserializer: {byte}"
                    )));
                }
            },
            Self::Uuid => {
                uuid(bytes).ok_or_else(|| serialization_error("Error parsing data into UUID"))?
            }
            Self::Void => {
                let sentence = "java.lang.IllegalArgumentException: Data should be null for a VoidDeserializer.";
                return Err(sentence.to_owned());
            }
        };
        Ok(Some(shown))
    }
}

/// Returns the character encoding configured for the deserialiser in the property `key`, by default
/// UTF-8.
fn encoding(properties: &Properties, key: &str) -> Result<Encoding, String> {
    // Kafka strips the deserializer's prefix from a property, and then looks up the rest.
    let names = [
        format!("{key}.{key}.encoding"),
        format!("{key}.deserializer.encoding"),
    ];
    let Some(name) = names.iter().find_map(|name| properties.get(name)) else {
        return Ok(Encoding::Utf8);
    };

    match name.trim().to_ascii_uppercase().as_str() {
        "UTF-8" | "UTF8" => Ok(Encoding::Utf8),
        "ISO-8859-1" | "ISO8859_1" | "LATIN1" => Ok(Encoding::Latin1),
        _ => Err(format!(
            "The encoding {name} is not there, only UTF-8 and ISO-8859-1: without {key} bytes are printed as they are"
        )),
    }
}

/// Formats a message as Kafka's `SerializationException`.
fn serialization_error(sentence: &str) -> String {
    format!("org.apache.kafka.common.errors.SerializationException: {sentence}")
}

/// Returns the bytes as an array, or the size error of the deserialiser `class` if there are not
/// exactly `N`.
fn fixed_size_bytes<const N: usize>(bytes: &Bytes, class: &str) -> Result<[u8; N], String> {
    let exact = bytes.as_ref().try_into();
    exact.map_err(|_| serialization_error(&format!("Size of data received by {class} is not {N}")))
}

/// Formats a byte as Kafka's `Bytes` does: printable ASCII as it is, and a backslash or any other
/// byte as `\xNN`.
fn escaped(byte: u8) -> String {
    match byte {
        b'\\' => "\\x5C".to_owned(),
        b' '..=b'~' => char::from(byte).to_string(),
        _ => format!("\\x{byte:02X}"),
    }
}

/// Parses a UUID as leniently as Java does, and returns it in canonical form. Each of its five
/// hexadecimal groups is padded or truncated to the standard length.
fn uuid(bytes: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(bytes)
        .ok()
        .filter(|text| text.len() <= 36)?;
    let parts: Option<Vec<i64>> = text
        .split('-')
        .map(|part| i64::from_str_radix(part, 16).ok())
        .collect();
    let [a, b, c, d, e] = parts?[..] else {
        return None;
    };

    let [a, b, c, d, e] = [
        a & 0xffff_ffff,
        b & 0xffff,
        c & 0xffff,
        d & 0xffff,
        e & 0xffff_ffff_ffff,
    ];
    Some(format!("{a:08x}-{b:04x}-{c:04x}-{d:04x}-{e:012x}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(class: &str, bytes: &[u8]) -> Result<Option<String>, String> {
        let mut properties = Properties::default();
        properties.set("value.deserializer", Some(class));
        Deserializer::new(&properties, "value.deserializer")?.read(&Bytes::copy_from_slice(bytes))
    }

    #[test]
    fn every_class_shows_what_java_makes_of_it() {
        let uuid = "1b4e28ba-2fa1-11d2-883f-0016d3cca427";
        for (class, bytes, shown) in [
            ("String", &b"a\xffb"[..], "a\u{fffd}b"),
            ("Short", &[0xff, 0xfe], "-2"),
            ("Integer", &[0, 0, 1, 0], "256"),
            ("Long", &[0, 0, 0, 0, 0, 0, 0, 5], "5"),
            ("Float", &0.1_f32.to_be_bytes(), "0.1"),
            ("Float", &1e10_f32.to_be_bytes(), "1.0E10"),
            ("Double", &1.5e-5_f64.to_be_bytes(), "1.5E-5"),
            ("Boolean", &[1], "true"),
            ("UUID", uuid.to_uppercase().as_bytes(), uuid),
            ("Bytes", b"a\\\x00\xb0", "a\\x5C\\x00\\xB0"),
            (
                "ByteBuffer",
                b"abc",
                "java.nio.HeapByteBuffer[pos=0 lim=3 cap=3]",
            ),
        ] {
            let class = format!("org.apache.kafka.common.serialization.{class}Deserializer");
            assert_eq!(read(&class, bytes), Ok(Some(shown.to_owned())), "{class}");
        }
        assert_eq!(read("ByteArrayDeserializer", b"\xff"), Ok(None));
    }

    #[test]
    fn what_does_not_fit_is_an_error_and_not_another_value() {
        for (class, bytes) in [
            ("Integer", &b"12"[..]),
            ("Boolean", b"x"),
            ("UUID", b"x"),
            ("Void", b""),
        ] {
            let refused = read(&format!("{class}Deserializer"), bytes).unwrap_err();
            assert!(refused.contains("Exception"), "{refused}");
        }

        for class in [
            "com.example.LongDeserializer",
            "io.confluent.kafka.serializers.KafkaAvroDeserializer",
        ] {
            assert!(read(class, b"").unwrap_err().contains(class));
        }
    }
}

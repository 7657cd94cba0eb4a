//! The choices in a translation, under the keys of Confluent's converters.

use crate::Format;
use crate::Format::{Avro, Json, Protobuf};

/// The definition of a boolean converter setting: its key, its formats, its help text and its field
/// in [`Options`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Flag {
    /// The key's name, as in Confluent's converters.
    pub key: &'static str,
    /// The formats that the option applies to.
    pub formats: &'static [Format],
    /// One sentence for users.
    pub doc: &'static str,
    /// Returns the option's field in [`Options`].
    pub field: fn(&mut Options) -> &mut bool,
}

macro_rules! options {
    ($($field:ident = $default:literal, $key:literal, $formats:expr, $doc:literal;)*) => {
        /// How schemas and values are translated. The defaults are Confluent's.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Options {
            $(#[doc = concat!("`", $key, "`: ", $doc)] pub $field: bool,)*
            /// `decimal.format=NUMERIC`: JSON has decimals as numbers, not in base64.
            pub numeric_decimals: bool,
            pub(crate) is_exact: bool,
        }

        impl Default for Options {
            fn default() -> Self {
                Self { $($field: $default,)* numeric_decimals: false, is_exact: false }
            }
        }

        impl Options {
            /// The options that are `true` or `false`.
            pub const FLAGS: &[Flag] =
                &[$(Flag { key: $key, formats: &$formats, doc: $doc, field: |options| &mut options.$field }),*];
        }
    };
}

options! {
    ignore_default_for_nullables = false, "ignore.default.for.nullables", [Avro, Protobuf, Json],
        "A null stays null, and is not replaced by the default of its field.";
    scrub_invalid_names = false, "scrub.invalid.names", [Avro, Protobuf],
        "Characters that the format does not allow in names become underscores.";
    connect_meta_data = true, "connect.meta.data", [Avro, Protobuf],
        "Avro keeps names, versions, defaults and parameters; Protobuf keeps Debezium's times and nulls.";
    enhanced_avro = false, "enhanced.avro.schema.support", [Avro],
        "Enums stay enums, and the members of a union have their full names.";
    allow_optional_map_keys = false, "allow.optional.map.keys", [Avro],
        "A map whose keys are optional strings is written as a map, not as an array of entries.";
    enhanced_protobuf = false, "enhanced.protobuf.schema.support", [Protobuf],
        "The names of messages and enums keep their packages.";
    int_for_enums = false, "int.for.enums", [Protobuf],
        "An enum is read as its number, not as its name.";
    optional_for_nullables = false, "optional.for.nullables", [Protobuf],
        "An optional field has the label optional, so that a null differs from zero.";
    optional_for_proto2 = true, "optional.for.proto2", [Protobuf],
        "An absent optional field of proto2 is read as null, not as its default.";
    wrapper_for_nullables = false, "wrapper.for.nullables", [Protobuf],
        "An optional field is a wrapper such as google.protobuf.StringValue.";
    wrapper_for_raw_primitives = true, "wrapper.for.raw.primitives", [Protobuf],
        "A record that is only a wrapper is read as the value inside.";
    generate_index_for_unions = true, "generate.index.for.unions", [Protobuf],
        "The field of a oneof has the oneof's index after its name.";
    flatten_unions = false, "flatten.unions", [Protobuf],
        "The members of a oneof are fields of the message itself.";
    additional_properties = true, "object.additional.properties", [Json],
        "The schema of an object allows properties that it does not name.";
    use_optional_for_nonrequired = false, "use.optional.for.nonrequired", [Json],
        "A property that is not required is an optional field.";
    validate_json = false, "json.fail.invalid.schema", [Json],
        "Each record is validated against its schema.";
}

impl Options {
    /// Turns on lossless reading, which keeps data that Confluent's converters round or reject,
    /// such as sub-millisecond times and recursive types. See [`crate::topic`].
    #[doc(hidden)]
    #[must_use]
    pub fn exact(self) -> Self {
        Self {
            is_exact: true,
            ..self
        }
    }
}

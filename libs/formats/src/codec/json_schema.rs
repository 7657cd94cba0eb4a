//! JSON Schema: its types as Connect's. Its records are JSON in a dialect of [`Mapping`].

mod describe;
mod translate;

pub(super) use self::describe::describe;
pub(super) use self::translate::translate;
use super::Options;
use crate::json::Mapping;

/// The prefix of the parameters that the translation itself adds.
const NAMESPACE: &str = "io.confluent.connect.json";
const ENUM: &str = "io.confluent.connect.json.Enum";

/// Returns the mapping between values and JSON that JSON Schema records use under these options.
pub(super) fn mapping(options: Options) -> Mapping {
    Mapping::of_json_schema()
        .numeric_decimals(options.numeric_decimals)
        .replace_null_with_default(!options.ignore_default_for_nullables)
}

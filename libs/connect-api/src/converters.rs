//! The built-in converters.

use crate::ConverterPlugin;

/// The classes for `key.converter` and `value.converter`.
pub(crate) fn plugins() -> Vec<ConverterPlugin> {
    Vec::new()
}

/// The classes for `header.converter`.
pub(crate) fn header_plugins() -> Vec<ConverterPlugin> {
    Vec::new()
}

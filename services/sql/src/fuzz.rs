//! The parsers of this crate, as functions of any bytes.

mod language;

/// The fuzz targets, by names that are unique in the workspace. A target panics when it finds a
/// bug.
#[rustfmt::skip]
pub const ENTRIES: &[(&str, fn(&[u8]))] = &[
    ("sql_delimited", crate::format::fuzz_delimited),
    ("sql_samples", language::samples),
    ("sql_script", language::script),
    ("sql_stored_row", crate::run::fuzz_row),
    ("sql_view_batch", crate::view::fuzz_batch),
];

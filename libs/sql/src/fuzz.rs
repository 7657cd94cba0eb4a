//! The parsers of this crate, as functions of any bytes.

mod language;

/// By names that are unique in the workspace. An entry panics where something is wrong.
#[rustfmt::skip]
pub const ENTRIES: &[(&str, fn(&[u8]))] = &[
    ("sql_delimited", crate::format::fuzz_delimited),
    ("sql_samples", language::samples),
    ("sql_script", language::script),
    ("sql_stored_row", crate::run::fuzz_row),
];

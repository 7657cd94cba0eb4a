//! The parsers of this crate, as functions of any bytes.

/// By names that are unique in the workspace. An entry panics where something is wrong.
#[rustfmt::skip]
pub const ENTRIES: &[(&str, fn(&[u8]))] = &[
    ("postgres-parameters", crate::postgres::fuzz),
];

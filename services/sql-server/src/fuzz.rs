//! The parsers of this crate, as functions of any bytes.

/// The fuzz targets, by names that are unique in the workspace. A target panics when it finds a
/// bug.
#[rustfmt::skip]
pub const ENTRIES: &[(&str, fn(&[u8]))] = &[
    ("postgres-parameters", crate::postgres::fuzz),
];

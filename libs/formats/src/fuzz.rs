//! The parsers of this crate, as functions of any bytes.

/// The fuzz targets, by names that are unique in the workspace. A target panics if it finds a bug.
pub const ENTRIES: &[(&str, fn(&[u8]))] = &[
    #[cfg(feature = "formats")]
    ("schema-text", crate::parsed::fuzz::schema),
    ("schema-json", crate::json::fuzz::text),
    ("schema-json-rows", crate::json::fuzz::rows),
    ("schema-envelope", crate::topic::fuzz),
    ("schema-time-pattern", crate::time_pattern::fuzz),
    #[cfg(feature = "formats")]
    ("schema-record", crate::codec::fuzz::record),
    #[cfg(feature = "formats")]
    ("schema-translation", crate::codec::fuzz::schema),
];

/// Generates copies of `sample`, each with a few bytes changed, dropped or repeated.
#[cfg(test)]
pub(crate) fn mutations(sample: &[u8], count: usize) -> impl Iterator<Item = Vec<u8>> {
    let mut random = ottla_base::rng::Rng::from_seed(count as u64);
    let mut below = move |bound: usize| random.below(bound as u64) as usize;
    (0..count).map(move |_| {
        let mut bytes = sample.to_vec();
        for _ in 0..=below(2) {
            let at = below(bytes.len() + 1);
            let from = below(sample.len());
            let inserted = match below(3) {
                0 => vec![below(256) as u8],
                1 => vec![sample[from]],
                _ => sample[from..].iter().copied().take(below(12)).collect(),
            };
            bytes.splice(at..bytes.len().min(at + below(3)), inserted);
        }
        bytes
    })
}

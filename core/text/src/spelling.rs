//! Suggestions for a misspelt key or name.

/// Returns the `known` name that is closest in spelling to `name`, ignoring case. Returns `None` if
/// none is close enough for `name` to be a typo of it.
pub fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let name = name.to_lowercase();
    let distance_max = (name.len() / 8).saturating_add(1);
    known
        .into_iter()
        .filter(|known| known.len().abs_diff(name.len()) <= distance_max)
        .map(|known| (strsim::osa_distance(&name, &known.to_lowercase()), known))
        .filter(|(distance, _)| *distance <= distance_max)
        .min()
        .map(|(_, known)| known)
}

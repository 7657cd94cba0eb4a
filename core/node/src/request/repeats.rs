//! Names that a request repeats.
//!
//! Apache Kafka answers every mention of a name, so a few bytes can ask for one large answer
//! thousands of times. A client that merges two lists may name something twice, and is answered as
//! by Apache Kafka; further mentions are dropped.

use ottla_base::tree::BTreeMap;

/// The most times that one request gets a response for the same name.
pub(crate) const MENTIONS_MAX: usize = 2;

/// A count of how often one request names each key, such as a topic. It caps the answers to a
/// repeated name, so that a small request cannot produce a huge response.
#[derive(Debug)]
pub(crate) struct Mentions<K>(BTreeMap<K, usize>);

impl<K: Ord> Mentions<K> {
    /// Creates an empty counter of how often a request names each key.
    pub(crate) fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Counts a mention of `key` in a request, and tells whether to answer it. Only the first
    /// `MENTIONS_MAX` mentions are answered, so that repeating a name cannot inflate the response.
    pub(crate) fn admit(&mut self, key: K) -> bool {
        let count = self.0.entry(key).or_insert(0);
        *count = count.saturating_add(1);
        *count <= MENTIONS_MAX
    }
}

/// Removes elements from `list` so that no key occurs more than [`MENTIONS_MAX`] times. The
/// earliest occurrences stay, in their order.
pub(crate) fn drop_repeats<T, K: Ord>(list: &mut Vec<T>, key: impl Fn(&T) -> K) {
    let mut mentions = Mentions::new();
    list.retain(|element| mentions.admit(key(element)));
}

//! [`Positions`]: an index of the distinct values in an aggregate's state.

use indexmap::IndexSet;

use crate::Value;

/// So few values are searched one by one.
const FEW: usize = 16;

/// An index that is built once a state is searched again before it is stored. It follows the values
/// that are appended, and has to be reset when one is removed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Positions {
    values: Option<IndexSet<Value>>,
}

impl Positions {
    /// Returns the position of `sought` among the `entries`, whose values `value_of` gives.
    pub(super) fn find(
        &mut self,
        entries: &[Value],
        value_of: fn(&Value) -> &Value,
        sought: &Value,
    ) -> Option<usize> {
        if let Some(values) = &mut self.values {
            values.extend(entries[values.len()..].iter().map(value_of).cloned());
            // A column that was widened may have left two entries of one value.
            if values.len() == entries.len() {
                return values.get_index_of(sought);
            }
        }

        self.values = (entries.len() > FEW).then(IndexSet::new);
        entries.iter().position(|entry| value_of(entry) == sought)
    }

    pub(super) fn reset(&mut self) {
        self.values = None;
    }
}

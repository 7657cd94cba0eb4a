//! The object that tells which copy of a cluster owns the store.

use std::fmt::Write as _;
use std::time::Duration;

use ottla_node::remote::StoreFailure;
use ottla_protocol::Uuid;
use serde_json::{Value, json};

use super::SegmentStore;

/// A marker's name is this and the cluster's id.
pub(super) const PREFIX: &str = "ottla-owner-";
pub(super) const PERIOD_MIN: Duration = Duration::from_secs(1);
pub(super) const PERIOD_MAX: Duration = Duration::from_secs(30);

/// An object in the remote store that identifies the cluster that owns the store. The owner
/// periodically replaces a token in it, so that a clone of the cluster can be told from the
/// original.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Marker {
    pub store: Uuid,
    pub token: Uuid,
    /// The time after which the owner replaces the token.
    pub(crate) period: Duration,
    /// The store's version of the object, for a conditional write. `None` before the first write.
    pub tag: Option<String>,
}

impl Marker {
    /// Returns how long the remote store's ownership marker must stay unchanged before its owner is
    /// assumed to have stopped. A running owner rewrites the marker periodically.
    pub(super) fn watch(&self) -> Duration {
        self.period.clamp(PERIOD_MIN, PERIOD_MAX) * 5 / 2
    }
}

impl SegmentStore {
    /// Returns the key of the object that records which copy of the cluster `cluster_id` owns the
    /// remote store.
    pub(super) fn marker_key(&self, cluster_id: &str) -> String {
        let mut key = format!("{}{PREFIX}", self.layout.prefix());
        for byte in cluster_id.bytes() {
            if byte.is_ascii_alphanumeric() || b"-_".contains(&byte) {
                key.push(byte.into());
            } else {
                _ = write!(key, ".{byte:02x}");
            }
        }
        key
    }

    /// Reads the object that says which cluster owns the remote store, or returns `None` if it is
    /// missing. A damaged marker, or one in a newer format, is no error: it is returned with its
    /// store id and owner's token set to zero.
    pub(super) fn read_marker(&self, key: &str) -> Result<Option<Marker>, StoreFailure> {
        let Some((bytes, tag)) = self.objects.get_tagged(key)? else {
            return Ok(None);
        };
        let fields = serde_json::from_slice::<Value>(&bytes)
            .ok()
            .filter(|fields| fields["version"] == 1);
        let fields = fields.unwrap_or_default();
        let id = |name: &str| {
            fields[name]
                .as_str()
                .and_then(|id| id.parse().ok())
                .unwrap_or_default()
        };

        let period = Duration::from_millis(fields["periodMs"].as_u64().unwrap_or(0));
        Ok(Some(Marker {
            store: id("store"),
            token: id("token"),
            period,
            tag: Some(tag),
        }))
    }

    /// Writes the object that records who owns the remote store, as a compare-and-swap on the ETag
    /// in `marker`. Returns `false` if another node has written the object meanwhile.
    pub(super) fn write_marker(&self, key: &str, marker: &Marker) -> Result<bool, StoreFailure> {
        let fields = json!({
            "version": 1,
            "store": marker.store.to_string(),
            "token": marker.token.to_string(),
            "periodMs": marker.period.as_millis() as u64,
        });
        self.objects
            .put_if(key, fields.to_string().into(), marker.tag.as_deref())
    }
}

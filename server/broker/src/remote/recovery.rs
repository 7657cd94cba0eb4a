//! The remote store as `ottla recover` and `--join` use it, without a running node.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use ottla_node::config::BrokerConfig;
use ottla_node::metadata::MetadataImage;
use ottla_node::metadata::store_tokens::StoreTokens;
use ottla_node::remote::{RemoteSegment, StoreFailure};
use ottla_protocol::Uuid;

use super::layout::MANIFEST;
use super::marker::{self, Marker, PERIOD_MIN};
use super::{RemoteStore, with_retries};

/// The suffix of an object that keeps a segment out of all recoveries.
const ABANDONED: &str = ".ottla-abandoned-v1";
const READERS: usize = 16;
const MANIFESTS_PER_LINE: usize = 5_000;

/// The result of scanning tiered storage for recovery. It lists the readable segments, the
/// manifests of unreadable segments, and the marker objects that say which clusters use the store.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    /// The keys of the clusters' markers.
    pub(crate) markers: Vec<String>,
    /// In the order of their uploads.
    pub segments: Vec<RemoteSegment>,
    /// The manifests that describe no readable segment.
    pub(crate) unreadable: Vec<String>,
}

/// Tells whether this cluster may have used the node's tiered storage, judging by the marker object
/// with which a cluster claims it. An unreadable marker, as during an outage, counts as present.
pub fn has_marker(config: &BrokerConfig, cluster_id: &str) -> Result<bool, String> {
    Ok(RemoteStore::open(config)?
        .is_some_and(|store| store.segments.read_marker(&store.marker_key(cluster_id)) != Ok(None)))
}

impl RemoteStore {
    /// Returns the key of the marker object with which a cluster claims the tiered storage as its
    /// own.
    pub(crate) fn marker_key(&self, cluster_id: &str) -> String {
        self.segments.marker_key(cluster_id)
    }

    /// Returns an object's full name for use in messages.
    pub(crate) fn name(&self, key: &str) -> String {
        self.segments.objects.name(key)
    }

    /// Tells whether the remote store belongs to the cluster that `image` describes, so that this
    /// node may write to it. The object at `key` identifies the owner by a UUID. That UUID must be
    /// recorded in `image`, or equal `taken`, which an earlier recovery wrote.
    pub(crate) fn is_owned(
        &self,
        key: &str,
        image: &MetadataImage,
        taken: Option<Uuid>,
    ) -> Result<bool, StoreFailure> {
        let known = StoreTokens::of(image);
        Ok(match self.segments.read_marker(key)? {
            None => known.store.is_zero(),
            Some(marker) if Some(marker.token) == taken => true,
            Some(marker) => {
                known.tokens.contains(&marker.token)
                    && (known.store.is_zero() || known.store == marker.store)
            }
        })
    }

    /// Claims the remote store for this cluster by writing `token` into the objects at `keys`,
    /// which name its owner. First watches those objects for as long as a starting cluster would,
    /// and fails if they change, since their owner is then still running. `say` tells the user of
    /// the wait.
    pub(crate) fn take(
        &self,
        keys: &[String],
        token: Uuid,
        say: &dyn Fn(&str),
    ) -> Result<(), StoreFailure> {
        let read = || {
            keys.iter()
                .map(|key| self.segments.read_marker(key))
                .collect::<Result<Vec<_>, _>>()
        };
        let in_use = || {
            StoreFailure::Refused(format!(
                "a running cluster still writes to {}. Stop it first",
                self.name(self.segments.layout.prefix())
            ))
        };
        let markers = read()?;
        let began = Instant::now();
        let watch = markers
            .iter()
            .flatten()
            .map(Marker::watch)
            .max()
            .unwrap_or_default();

        say(&format!(
            "Watching the store for {} s, in case its owner still runs.",
            watch.as_secs()
        ));
        while began.elapsed() < watch {
            thread::sleep(PERIOD_MIN);
            if read()? != markers {
                return Err(in_use());
            }
        }

        for (key, marker) in keys.iter().zip(markers) {
            let marker = marker.unwrap_or_default();
            let store = if marker.store.is_zero() {
                token
            } else {
                marker.store
            };

            if !self.segments.write_marker(
                key,
                &Marker {
                    store,
                    token,
                    period: PERIOD_MIN,
                    ..marker
                },
            )? {
                return Err(in_use());
            }
        }
        Ok(())
    }

    /// Lists the remote store's complete segments, and the objects that say which cluster owns it.
    /// Skips segments that an earlier recovery marked as abandoned. Progress messages go to `say`.
    pub(crate) fn inventory(&self, say: &(dyn Fn(&str) + Sync)) -> Result<Inventory, StoreFailure> {
        let objects = &*self.segments.objects;
        let layout = &self.segments.layout;
        let prefix = layout.prefix();
        let mut keys = objects.list(prefix.trim_end_matches(|letter| letter != '/'))?;
        keys.sort_unstable();

        let is_marker = |name: &str| {
            name.starts_with(marker::PREFIX)
                && !name.contains('/')
                && name.strip_suffix(".tmp").is_none()
        };
        let markers = keys
            .iter()
            .filter(|key| key.strip_prefix(prefix).is_some_and(is_marker))
            .cloned()
            .collect();

        // A manifest is uploaded last, and the records are deleted first.
        let stems = keys
            .iter()
            .filter(|key| key.starts_with(prefix))
            .filter_map(|key| key.strip_suffix(MANIFEST));
        let has = |stem: &str, suffix| keys.binary_search(&format!("{stem}{suffix}")).is_ok();
        let stems = Vec::from_iter(stems.filter(|stem| has(stem, ".log") && !has(stem, ABANDONED)));
        let count = AtomicUsize::new(1);
        let read = |stem: &&str| {
            let done = count.fetch_add(1, Ordering::Relaxed);
            if done.is_multiple_of(MANIFESTS_PER_LINE) {
                say(&format!("Read {done} of {} manifests.", stems.len()));
            }
            with_retries(|| layout.segment(objects, stem))
        };
        let parts = thread::scope(|scope| {
            let parts = stems.chunks(stems.len().div_ceil(READERS).max(1));
            let readers =
                Vec::from_iter(parts.map(|part| {
                    scope.spawn(|| part.iter().map(read).collect::<Result<Vec<_>, _>>())
                }));
            readers
                .into_iter()
                .map(|reader| reader.join().expect("a reader does not panic"))
                .collect::<Result<Vec<_>, _>>()
        })?;

        let mut inventory = Inventory {
            markers,
            ..Inventory::default()
        };
        let mut found = Vec::from_iter(stems.iter().zip(parts.into_iter().flatten()));
        found.sort_by_key(|(_, read)| {
            read.as_ref()
                .map(|(uploaded_at, segment)| (*uploaded_at, segment.max_timestamp))
        });

        for (stem, segment) in found {
            match segment {
                Some((_, segment)) => inventory.segments.push(segment),
                None => inventory
                    .unreadable
                    .push(self.name(&format!("{stem}{MANIFEST}"))),
            }
        }
        Ok(inventory)
    }

    /// Marks a remote segment as obsolete, because the cluster has reused its offsets for other
    /// records. Later recovery scans of the store skip the segment, but its data is not deleted.
    pub(crate) fn abandon(&self, segment: &RemoteSegment) -> Result<(), StoreFailure> {
        let key = format!(
            "{}{ABANDONED}",
            self.segments.layout.object_key_prefix(segment)?
        );
        let reason = "The cluster has used this segment's offsets for other records.\n";
        with_retries(|| {
            self.segments
                .objects
                .put(&key, &mut std::iter::once(Ok(reason.into())))
        })
    }

    /// Downloads a byte range of a remote segment's `.log` object.
    pub(crate) fn read(
        &self,
        segment: &RemoteSegment,
        positions: Range<u64>,
    ) -> Result<Vec<u8>, StoreFailure> {
        let key = format!("{}.log", self.segments.layout.object_key_prefix(segment)?);
        let mut bytes = Vec::new();
        self.segments
            .objects
            .get(&key, Some(positions), &mut bytes)
            .map(|()| bytes)
    }
}

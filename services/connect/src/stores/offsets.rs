//! The offsets of sources, by the keys `["CONNECTOR",{partition}]`.
//!
//! Java finds an offset by the bytes of its key. So keys are compared after parsing, a known one
//! keeps its bytes, and a new one lists its fields in a JAR's order, or else in that of a
//! `HashMap`.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_connect_api::{Fields, SourceOffset};
use ottla_formats::java::{sort_as_hash_map, string_hash};
use ottla_formats::json::{Json, Writer};
use ottla_protocol::Uuid;

use super::Entry;

/// The key of the random id by which an offset file names its worker in the cluster.
const FILE_ID: &str = "ottla.file.id.v1";

/// The stored source offsets of all connectors, held in memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct OffsetStore {
    /// The number of records applied.
    pub(crate) changes: u64,
    connectors: BTreeMap<String, ConnectorOffsets>,
    /// Records with unrecognized keys, which are preserved when the offset file is rewritten.
    foreign: BTreeMap<Bytes, Bytes>,
}

/// One connector's offset records, keyed by the source partition's JSON with sorted fields.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConnectorOffsets(BTreeMap<String, (Bytes, Bytes)>);

impl OffsetStore {
    /// Stores one record of the offset topic or file. A `value` of `None` removes the key's offset.
    pub(crate) fn apply(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.changes += 1;
        // A slice would keep its whole fetch in memory.
        let key = Bytes::copy_from_slice(key);
        let value = value.map(Bytes::copy_from_slice);
        match (
            serde_json::from_slice::<(String, Option<Fields>)>(&key),
            value,
        ) {
            (Ok((connector, partition)), Some(value)) => {
                let partition = partition_key(&partition.unwrap_or_default());
                self.connectors
                    .entry(connector)
                    .or_default()
                    .0
                    .insert(partition, (key, value));
            }
            (Ok((connector, partition)), None) => {
                let partition = partition_key(&partition.unwrap_or_default());
                self.connectors
                    .get_mut(&connector)
                    .and_then(|offsets| offsets.0.remove(&partition));
            }
            (Err(_), Some(value)) => {
                self.foreign.insert(key, value);
            }
            (Err(_), None) => {
                self.foreign.remove(&key);
            }
        }
    }

    /// Returns the id of a standalone worker's offset file, once it has one.
    pub(crate) fn file_id(&self) -> Option<&str> {
        str::from_utf8(self.foreign.get(FILE_ID.as_bytes())?).ok()
    }

    /// Returns the entry that gives the offset file the id `new`, unless it has one.
    pub(crate) fn file_id_entry(&self, new: Uuid) -> Entry {
        let id = self
            .file_id()
            .map_or_else(|| new.to_string(), str::to_owned);
        Entry {
            key: FILE_ID.into(),
            value: Some(id.into()),
        }
    }

    /// Returns a copy of a connector's offsets.
    pub(crate) fn of(&self, connector: &str) -> ConnectorOffsets {
        self.connectors.get(connector).cloned().unwrap_or_default()
    }

    /// Iterates over all stored source offsets as serialised key and value pairs.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        let known = self
            .connectors
            .values()
            .flat_map(|offsets| offsets.0.values());
        known.map(|(key, value)| (key, value)).chain(&self.foreign)
    }
}

impl ConnectorOffsets {
    /// Merges in the offsets from the connector's own topic, which take precedence.
    pub(crate) fn overlay(&mut self, own: Self) {
        self.0.extend(own.0);
    }

    /// Parses all of the connector's source offsets. Fails with the record key of a malformed one,
    /// since skipping that offset would make the source start over.
    pub(crate) fn list(&self) -> Result<Vec<SourceOffset>, String> {
        let parse = |(partition, (key, value)): (&String, &(Bytes, Bytes))| {
            let parsed = serde_json::from_str(partition)
                .ok()
                .zip(serde_json::from_slice(value).ok());
            let (partition, offset) =
                parsed.ok_or_else(|| String::from_utf8_lossy(key).into_owned())?;
            Ok(SourceOffset { partition, offset })
        };
        self.0.iter().map(parse).collect()
    }

    /// Returns the tombstones that would reset the connector's offsets. There is one for each
    /// source partition, even if its stored offset is malformed.
    pub(crate) fn reset(&self) -> Vec<SourceOffset> {
        let partitions = self
            .0
            .keys()
            .filter_map(|partition| serde_json::from_str(partition).ok());
        partitions
            .map(|partition| SourceOffset {
                partition,
                offset: None,
            })
            .collect()
    }

    /// Encodes a source connector's offset as a record for the offsets topic, or as a tombstone if
    /// the offset is absent. A source partition that is already stored keeps its exact key bytes,
    /// so that the new record replaces the old.
    pub(crate) fn entry(
        &self,
        connector: &str,
        SourceOffset { partition, offset }: &SourceOffset,
        orders: &[Vec<String>],
    ) -> Entry {
        let order = orders.iter().find(|order| {
            order.len() == partition.len() && order.iter().all(|name| partition.contains_key(name))
        });
        let key = match self.0.get(&partition_key(partition)) {
            Some((key, _)) => key.clone(),
            None => encode_json(&Json::array([
                Json::from(connector),
                ordered_object(partition, order),
            ])),
        };
        Entry {
            key,
            value: offset
                .as_ref()
                .map(|offset| encode_json(&ordered_object(offset, None))),
        }
    }
}

/// Serialises a source partition as JSON, for use as a map key.
pub(crate) fn partition_key(partition: &Fields) -> String {
    serde_json::to_string(partition).unwrap_or_default()
}

/// Serialises JSON as the key or value of an offset record.
fn encode_json(json: &Json) -> Bytes {
    let mut writer = Writer::record();
    writer.json(json);
    writer.finish().into()
}

/// Builds a JSON object with its fields in `order`, or else in the order of Java's `HashMap`.
fn ordered_object(fields: &Fields, order: Option<&Vec<String>>) -> Json {
    let mut fields: Vec<_> = fields.iter().collect();
    sort_as_hash_map(&mut fields, 16, |(name, _)| string_hash(name));
    fields.sort_by_key(|(name, _)| order?.iter().position(|known| known == *name));
    Json::object(
        fields
            .into_iter()
            .map(|(name, value)| (name, Json::parse(value.to_string()).unwrap_or_default())),
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_new_key_has_the_order_of_javas_hash_map() {
        let key = |partition| {
            ConnectorOffsets::default()
                .entry("n", &SourceOffset::new(partition, json!({})), &[])
                .key
        };
        let mirror = key(json!({ "topic": "t", "partition": 0, "cluster": "a" }));
        assert_eq!(mirror, r#"["n",{"cluster":"a","partition":0,"topic":"t"}]"#);
        assert_eq!(
            key(json!({ "aa": 1, "b": 2, "q": 3 })),
            r#"["n",{"aa":1,"q":3,"b":2}]"#
        );
    }

    #[test]
    fn a_known_key_keeps_its_bytes() {
        let key = br#"["n",{"b":1,"a":2}]"#;
        let mut store = OffsetStore::default();
        store.apply(key, Some(br#"{"at":9007199254740993}"#));
        let offset = SourceOffset::new(
            json!({ "a": 2, "b": 1 }),
            json!({ "at": 9_007_199_254_740_993_i64 }),
        );
        assert_eq!(store.of("n").entry("n", &offset, &[]).key, key[..]);
        assert_eq!(store.of("n").list(), Ok(vec![offset]));
        store.apply(br#"["n",{"a":2,"b":1}]"#, None);
        assert_eq!(store.entries().count(), 0);
    }
}

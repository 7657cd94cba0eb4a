//! The record types of the metadata log, including those that the released enum lacks.
//!
//! Users' programs may match on every variant of [`MetadataRecord`], so it cannot gain one. A newer
//! type is stored in an older variant instead, and only this file knows how. Code that acts on a
//! record matches on [`MetadataEntry`].

use super::MetadataRecord;
use super::metadata::{RegisterControllerRecord, UnregisterControllerRecord};
use crate::{Struct, Uuid};

/// The incarnation id of a registration that stands for an unregistration, together with
/// `zk_migration_ready`. A request can choose the id, but no controller copies that flag from a
/// request. In the log it is Kafka's own record.
const UNREGISTERED: Uuid = Uuid(*b"ottla.unregister");

/// A record of the metadata log, by its true type.
#[derive(Clone, Debug, PartialEq)]
pub enum MetadataEntry<'a> {
    /// A record whose type has its own variant of [`MetadataRecord`].
    Record(&'a MetadataRecord),
    /// The removal of a controller's registration.
    UnregisterController(UnregisterControllerRecord),
}

impl MetadataEntry<'_> {
    /// Returns the record as a generic structure.
    pub fn as_struct(&self) -> &dyn Struct {
        match self {
            Self::Record(record) => record.as_struct(),
            Self::UnregisterController(record) => record,
        }
    }
}

impl<'a> From<&'a MetadataRecord> for MetadataEntry<'a> {
    fn from(record: &'a MetadataRecord) -> Self {
        match record {
            MetadataRecord::RegisterController(registration)
                if registration.incarnation_id == UNREGISTERED
                    && registration.zk_migration_ready =>
            {
                let controller_id = registration.controller_id;
                Self::UnregisterController(UnregisterControllerRecord { controller_id })
            }
            _ => Self::Record(record),
        }
    }
}

impl From<UnregisterControllerRecord> for MetadataRecord {
    fn from(record: UnregisterControllerRecord) -> Self {
        Self::RegisterController(RegisterControllerRecord {
            controller_id: record.controller_id,
            incarnation_id: UNREGISTERED,
            zk_migration_ready: true,
            ..Default::default()
        })
    }
}

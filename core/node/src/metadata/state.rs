//! [`MetadataState`]: the image, and the one that a metadata transaction is building.

use super::record::name;
use super::{MetadataImage, MetadataRecord, ReplayError};

/// The cluster metadata replayed from the metadata log. The changes of an open metadata transaction
/// (KIP-868) go into a separate image, so that they are not published before it ends.
#[derive(Clone, Debug, PartialEq)]
pub struct MetadataState {
    image: MetadataImage,
    transaction: Option<MetadataImage>,
}

impl MetadataState {
    /// Creates the state for replaying the metadata log, starting from `image` with no metadata
    /// transaction open.
    pub fn new(image: MetadataImage) -> Self {
        Self {
            image,
            transaction: None,
        }
    }

    /// Returns the metadata image that is safe to publish. It excludes the records of any open
    /// metadata transaction.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Returns the latest image, including the records of any open metadata transaction. The
    /// controller bases its decisions on it.
    pub fn tip(&self) -> &MetadataImage {
        self.transaction.as_ref().unwrap_or(&self.image)
    }

    /// Tells whether a metadata transaction is open. A newly elected controller aborts such a
    /// transaction.
    pub(crate) fn in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Applies one record.
    pub fn replay(&mut self, record: &MetadataRecord) -> Result<(), ReplayError> {
        match record {
            MetadataRecord::BeginTransaction(_) => match self.transaction {
                None => self.transaction = Some(self.image.clone()),
                Some(_) => return Err(ReplayError::OutOfTransaction(name(record))),
            },
            MetadataRecord::EndTransaction(_) => match self.transaction.take() {
                Some(image) => self.image = image,
                None => return Err(ReplayError::OutOfTransaction(name(record))),
            },
            MetadataRecord::AbortTransaction(_) => {
                self.transaction
                    .take()
                    .ok_or_else(|| ReplayError::OutOfTransaction(name(record)))?;
            }
            record => self
                .transaction
                .as_mut()
                .unwrap_or(&mut self.image)
                .replay(record)?,
        }
        Ok(())
    }
}

//! A table of current rows begins again when a query of SQL writes all its rows anew: to a new
//! topic, or with other columns.

use ottla_kafka::ConsumerRecord;

use super::TopicTables;
use crate::decoder::RowError;

impl TopicTables {
    /// Empties the table before the first row of a new edition. Returns false for a row of an
    /// earlier one, which another partition may still deliver.
    pub(super) fn follow_edition(&mut self, record: &ConsumerRecord) -> Result<bool, RowError> {
        let is_new_topic = self.progress.is_of_former_topic;
        if self.records.latest.is_none() || record.value.is_none() {
            return Ok(true);
        }
        // Any other producer's new topic may only go on from the former one.
        self.progress.is_of_former_topic = false;
        let Some(edition) = self.decoder.edition(record) else {
            return Ok(true);
        };

        let known = self.progress.edition.unwrap_or_default();
        if !is_new_topic && edition <= known {
            return Ok(edition == known);
        }
        if let Some(schema) = self.decoder.renew_columns(record)? {
            self.records
                .columns
                .replace(&schema)
                .map_err(RowError::Failed)?;
        } else if !is_new_topic {
            return Ok(true);
        }
        self.records.latest.iter_mut().for_each(|it| it.truncate());
        self.progress.edition = Some(edition);
        self.last_bad_record = None;
        self.forget_doubts();
        Ok(true)
    }
}

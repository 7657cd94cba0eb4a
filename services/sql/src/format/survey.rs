//! [`Survey`]: the columns of an undeclared topic, from all its records instead of a sample.

use std::sync::Arc;

use ottla_client::ConsumerRecord;

use super::{OpenColumns, OpenTypes, Registry, RowReader, TopicInference};
use crate::Result;
use crate::catalog::Source;

/// An inference that looks closely only at the records that its columns so far may not cover.
#[derive(Debug)]
pub(crate) struct Survey {
    pub source: Source,
    reader: RowReader,
    open: OpenColumns,
    registry: Option<Arc<dyn Registry>>,
    /// Whether a value of another kind turns its column into text.
    may_mix: bool,
}

impl Survey {
    /// Goes on from `source`, whose columns were inferred from a sample.
    pub(crate) fn new(
        mut source: Source,
        registry: Option<Arc<dyn Registry>>,
        may_mix: bool,
    ) -> Result<Self> {
        source.is_starred = true;
        let fields = Vec::from_iter(0..source.columns.len());
        let open = OpenTypes::of(&source).unwrap_or_default();
        Ok(Self {
            reader: RowReader::with_fields(&source, &fields, registry.clone())?.lenient(),
            open: OpenColumns::new(&source, open, &fields, true),
            source,
            registry,
            may_mix,
        })
    }

    /// Extends the columns to cover `records`.
    pub(crate) fn add(&mut self, records: &[ConsumerRecord]) -> Result<()> {
        let Some(known) = self.source.observed.as_deref() else {
            return Ok(());
        };
        let mut wider = None::<TopicInference>;
        let mut row = Vec::new();
        for record in records.iter().map(Into::into) {
            let reading = self.reader.read(&record, &mut row);
            if reading.is_ok_and(|reading| self.open.may_differ(&reading, &row)) {
                let wider = wider.get_or_insert_with(|| known.clone());
                wider.add(&record, self.may_mix)?;
            }
        }

        if let Some(wider) = wider {
            *self = Self::new(wider.into_source(), self.registry.clone(), self.may_mix)?;
        }
        Ok(())
    }
}

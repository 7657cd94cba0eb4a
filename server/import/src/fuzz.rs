//! The parsers of this crate, as functions of any bytes.

use crate::Result;
use crate::avro::Schema;
use crate::document::{Document, Record};
use crate::input::Input;
use crate::options::Options;

/// The fuzz targets, by names that are unique in the workspace. A target panics on a bug.
pub const ENTRIES: &[(&str, fn(&[u8]))] = &[("import-file", file)];

/// Any file is refused, or gives records that are JSON objects.
fn file(bytes: &[u8]) {
    for record in read(bytes, &["--format", "avro"])
        .or_else(|_| read(bytes, &[]))
        .map(|(records, _)| records)
        .unwrap_or_default()
    {
        serde_json::from_str::<&serde_json::value::RawValue>(&record.value)
            .expect("a record is JSON");
        assert!(record.value.starts_with('{'));
    }
}

/// Returns the records and the summary of a file with these options.
pub(crate) fn read(bytes: &[u8], options: &[&str]) -> Result<(Vec<Record>, String)> {
    let arguments = Vec::from_iter(
        ["f.csv", "--dry-run"]
            .iter()
            .chain(options)
            .map(|word| (*word).to_owned()),
    );
    let options: Options = ottla_service::options::parse("import", &arguments)?;
    let document = Document::read(Input::of_bytes(bytes, &options)?, &options)?;
    let contents = document.check();
    if let Some(estimate) = document.estimate() {
        let contents = contents.as_ref().expect("an estimate stands for the check");
        assert!(estimate.records == contents.records && estimate.largest.0 >= contents.largest.0);
    }
    contents?;

    let schema = options
        .wants_avro()
        .then(|| Schema::infer(&document, &options))
        .transpose()?;
    let summary = document.summary().with_schema(schema.as_ref());
    Ok((
        document.records("")?.collect::<Result<_>>()?,
        summary.to_string(),
    ))
}

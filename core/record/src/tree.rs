//! Batches as trees of named byte ranges, for byte viewers.

use std::ops::Range;

use ottla_protocol::tree::Node;

use super::BatchView;
use super::varint::Cursor;

/// Fields of a batch before its records, and their bytes.
const HEADER: [(&str, usize); 13] = [
    ("baseOffset", 8),
    ("batchLength", 4),
    ("partitionLeaderEpoch", 4),
    ("magic", 1),
    ("crc", 4),
    ("attributes", 2),
    ("lastOffsetDelta", 4),
    ("baseTimestamp", 8),
    ("maxTimestamp", 8),
    ("producerId", 8),
    ("producerEpoch", 2),
    ("baseSequence", 4),
    ("recordsCount", 4),
];

/// Dissects each complete record batch in `frame[range]` into a tree of named fields with their
/// byte ranges, for display. Compressed records are not decoded.
pub fn batch_tree(frame: &[u8], range: Range<usize>) -> Vec<Node> {
    let mut nodes = Vec::new();
    let mut at = range.start;
    while let Some(batch) = frame
        .get(at..range.end)
        .and_then(|rest| BatchView::read(rest).ok())
    {
        let end = at.saturating_add(batch.bytes().len());
        let children = fields(&batch, at);
        nodes.push(Node {
            name: "batch".to_owned(),
            range: at..end,
            value: String::new(),
            children,
        });
        at = end;
    }
    nodes
}

/// Describes a batch's header fields as nodes of a display tree, each with its name, value and byte
/// range. The records follow, unless the batch is compressed. `at` is the byte position at which
/// the batch begins.
fn fields(batch: &BatchView<'_>, mut at: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    let mut cursor = Cursor::new(batch.bytes());
    for (name, width) in HEADER {
        let bytes = cursor.take(width).unwrap_or_default();
        let value = match name {
            "crc" => format!("{:08x}", batch.header().crc),
            _ => number(bytes).to_string(),
        };
        let end = at.saturating_add(width);
        nodes.push(Node {
            name: name.to_owned(),
            range: at..end,
            value,
            children: Vec::new(),
        });
        at = end;
    }

    if !batch.header().is_compressed() {
        while let Some(record) = record(&mut cursor, at) {
            at = record.range.end;
            nodes.push(record);
        }
    }
    nodes
}

/// Decodes a signed big-endian number.
fn number(bytes: &[u8]) -> i64 {
    let is_negative = bytes.first().is_some_and(|first| first & 0x80 != 0);
    bytes
        .iter()
        .fold(if is_negative { -1 } else { 0 }, |number, byte| {
            number << 8 | i64::from(*byte)
        })
}

/// Parses the record at the cursor into a node with one child per field, for display. `at` is the
/// record's byte position in the frame.
fn record(cursor: &mut Cursor<'_>, at: usize) -> Option<Node> {
    let mut reader = Reader {
        before: cursor.rest().len(),
        at,
        cursor: *cursor,
        nodes: Vec::new(),
    };
    reader.read("length", |cursor| {
        cursor.varint().map(|length| length.to_string())
    })?;
    reader.read("attributes", |cursor| {
        cursor.byte().map(|byte| byte.to_string())
    })?;
    reader.read("timestampDelta", |cursor| {
        cursor.varlong().map(|delta| delta.to_string())
    })?;
    reader.read("offsetDelta", |cursor| {
        cursor.varint().map(|delta| delta.to_string())
    })?;
    reader.read("key", text)?;
    reader.read("value", text)?;

    let mut headers = 0;
    reader.read("headers", |cursor| {
        headers = cursor.varint()?;
        Some(headers.to_string())
    })?;
    for _ in 0..headers {
        reader.read("headerKey", text)?;
        reader.read("headerValue", text)?;
    }

    *cursor = reader.cursor;
    let range = at..reader.position();
    Some(Node {
        name: "record".to_owned(),
        range,
        value: String::new(),
        children: reader.nodes,
    })
}

/// Reads length-prefixed bytes as quoted text, or as `null`.
fn text(cursor: &mut Cursor<'_>) -> Option<String> {
    let bytes = cursor.nullable_bytes()?;
    Some(bytes.map_or_else(
        || "null".to_owned(),
        |bytes| format!("{:?}", String::from_utf8_lossy(bytes)),
    ))
}

/// A parser of one Kafka record for a byte viewer. It notes each field's name and byte range as a
/// node of the tree to display.
struct Reader<'a> {
    cursor: Cursor<'a>,
    /// Bytes that were left at the record's beginning.
    before: usize,
    at: usize,
    nodes: Vec<Node>,
}

impl<'a> Reader<'a> {
    /// Returns the cursor's byte position in the whole frame.
    fn position(&self) -> usize {
        self.at
            .saturating_add(self.before.saturating_sub(self.cursor.rest().len()))
    }

    /// Reads one field and adds a node with its name, byte range and value.
    fn read(
        &mut self,
        name: &str,
        read: impl FnOnce(&mut Cursor<'a>) -> Option<String>,
    ) -> Option<()> {
        let from = self.position();
        let value = read(&mut self.cursor)?;
        let range = from..self.position();
        self.nodes.push(Node {
            name: name.to_owned(),
            range,
            value,
            children: Vec::new(),
        });
        Some(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
mod tests {
    use super::*;
    use crate::{BatchBuilder, BatchOptions, Compressors};

    #[test]
    fn every_byte_of_a_batch_has_a_name() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let header: [(&[u8], Option<&[u8]>); 1] = [(b"h", None)];
        builder.append(5, Some(b"D"), Some("커피".as_bytes()), &header);
        builder.append(6, None, None, &[]);
        let batch = builder.build(&Compressors::default());
        let frame = [b"before".as_slice(), &batch].concat();
        let nodes = batch_tree(&frame, 6..frame.len());
        assert_eq!(nodes[0].range, 6..frame.len());

        let mut at = 6;
        let leaves = nodes[0]
            .children
            .iter()
            .flat_map(|node| match node.children.as_slice() {
                [] => std::slice::from_ref(node),
                children => children,
            });
        let mut named = Vec::new();
        for leaf in leaves {
            assert_eq!(leaf.range.start, at, "{leaf:?}");
            at = leaf.range.end;
            named.push((leaf.name.as_str(), leaf.value.as_str()));
        }

        assert_eq!(at, frame.len());
        for expected in [
            ("magic", "2"),
            ("producerId", "-1"),
            ("key", "\"D\""),
            ("value", "\"커피\""),
            ("headerKey", "\"h\""),
            ("value", "null"),
        ] {
            assert!(named.contains(&expected), "{expected:?} in {named:?}");
        }
    }
}

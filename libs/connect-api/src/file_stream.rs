//! Kafka's two file connectors: lines of a file into a topic, and values into lines of a file.

mod follower;
mod lines;
mod sink;
mod source;

use std::io;

pub(crate) use sink::FileStreamSink;
pub(crate) use source::FileStreamSource;

use crate::Error;

/// Converts an I/O error on `path` to a connector error. A path of the wrong kind, such as a
/// directory, is a permanent error. Any other error counts as a temporary outage, since a directory
/// may yet be mounted or disk space freed.
fn file_error(action: &str, path: &str, error: &io::Error) -> Error {
    use io::ErrorKind::{InvalidInput, IsADirectory, NotADirectory, Unsupported};
    let message = format!("Cannot {action} {path}: {error}");
    match error.kind() {
        InvalidInput | IsADirectory | NotADirectory | Unsupported => {
            Error::setting("file", message)
        }
        _ => Error::outage(message).with_key("file"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{SinkHarness, SourceHarness};
    use crate::{Record, Schema, SchemaAndValue, Value};

    fn source() -> SourceHarness<'static> {
        SourceHarness::start(
            &FileStreamSource,
            [("file", "a"), ("topic", "t"), ("batch.size", "2")],
        )
        .unwrap()
    }

    fn poll(source: &mut SourceHarness<'_>) -> Vec<String> {
        source
            .poll()
            .unwrap()
            .iter()
            .map(|record| record.value.value.as_str().unwrap().to_owned())
            .collect()
    }

    #[test]
    fn a_file_that_grows_byte_by_byte_gives_each_line_once_across_restarts() {
        let text = "\u{feff}한글\r\n\n𝄞\u{0a0d}\rlast\nunfinished";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        for bytes in [
            text.into(),
            text[3..].into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] as [Vec<u8>; 4]
        {
            for restarts in [false, true] {
                let mut source = source();
                let mut lines = Vec::new();
                for &byte in &bytes {
                    source.files().push("a", &[byte]);
                    lines.extend(poll(&mut source));
                    if restarts {
                        source.commit().unwrap();
                        source.restart().unwrap();
                    }
                }
                assert_eq!(lines, ["한글", "", "𝄞\u{0a0d}", "last"]);
            }
        }
    }

    #[test]
    fn a_last_line_that_is_held_back_is_reported_until_it_ends() {
        let mut source = source();
        let is_reported = |source: &SourceHarness<'_>| {
            source
                .context
                .notices()
                .warnings
                .values()
                .any(Option::is_some)
        };
        source.files().push("a", b"1\n2");
        assert_eq!([poll(&mut source), poll(&mut source)].concat(), ["1"]);
        assert!(!is_reported(&source));

        source.advance(std::time::Duration::from_secs(2));
        assert!(poll(&mut source).is_empty() && is_reported(&source));
        source.files().push("a", b"\n");
        assert!(poll(&mut source) == ["2"] && !is_reported(&source));
    }

    #[test]
    fn a_missing_file_is_waited_for() {
        let mut source = source();
        assert_eq!(poll(&mut source), [""; 0]);
        source.files().push("a", b"1\n2\n3\n");
        assert_eq!(poll(&mut source), ["1", "2"]);
        assert_eq!(
            source.commit().unwrap()[0].offset.as_ref().unwrap()["position"],
            4
        );
        assert_eq!(poll(&mut source), ["3"]);
    }

    #[test]
    fn the_sink_prints_values_as_java_does() {
        let mut sink = SinkHarness::start(&FileStreamSink, [("file", "b")]).unwrap();
        let row = SchemaAndValue::new(
            Schema::structure([("id", Schema::int32())]),
            Value::Struct(vec![1.into()]),
        );
        sink.put(
            [SchemaAndValue::schemaless("한"), SchemaAndValue::NULL, row]
                .map(|value| Record::new("t", value)),
        )
        .unwrap();
        assert_eq!(Vec::from_iter(sink.commit().unwrap().values()), [&3]);
        assert_eq!(
            sink.files().read("b").unwrap(),
            "한\nnull\nStruct{id=1}\n".as_bytes()
        );
    }
}

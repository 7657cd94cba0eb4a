//! The bytes of an object: lines of JSON, an Avro container, Parquet, or the records' own bytes.

use std::io::{self, Write};
use std::mem;

use ::parquet::basic::Compression as ParquetCodec;
use flate2::write::{DeflateEncoder, GzEncoder};
use flate2::{Compression, Crc};
use md5::{Digest, Md5};
use ottla_connect_api::{Config, ConfigKey, Error, Result};
use ottla_formats::codec::{Codec, Options};
use ottla_formats::json::Mapping;
use ottla_formats::{Schema, SchemaAndValue, Value, varint};

use super::parts::Part;
use super::{class_key, parquet, short_class};

/// A block of an Avro container ends at this size, as in Java.
const AVRO_BLOCK_BYTES: usize = 64_000;

/// Defines a configuration key whose value is one of Confluent's format classes.
pub(super) fn format_class_key(key: &str) -> ConfigKey {
    class_key(
        key,
        "io.confluent.connect.s3.format",
        &[
            "json.JsonFormat",
            "avro.AvroFormat",
            "parquet.ParquetFormat",
            "bytearray.ByteArrayFormat",
        ],
    )
}

/// Defines the configuration keys for the format and compression of objects.
pub(super) fn keys() -> [ConfigKey; 10] {
    [
        format_class_key("format.class")
            .doc("Lines of JSON, Avro containers, Parquet, or the values' own bytes."),
        ConfigKey::string("s3.compression.type")
            .default("none")
            .one_of(&["none", "gzip"])
            .low()
            .doc("The compression of JSON and of bytes."),
        ConfigKey::int("s3.compression.level")
            .default(-1)
            .between(-1, 9)
            .low()
            .doc("The level of gzip; -1 is its default."),
        ConfigKey::string("avro.codec")
            .default("null")
            .one_of(&["null", "deflate", "snappy"])
            .low()
            .doc("The compression of Avro's blocks."),
        ConfigKey::boolean("connect.meta.data")
            .default(true)
            .low()
            .doc("Whether Avro's schema keeps what only Connect's has."),
        ConfigKey::boolean("enhanced.avro.schema.support")
            .default(true)
            .low()
            .doc("Whether Avro's enums and package names are kept."),
        ConfigKey::string("json.decimal.format")
            .default("BASE64")
            .one_of(&["BASE64", "NUMERIC"])
            .low()
            .doc("The form of a decimal in JSON."),
        ConfigKey::string("format.bytearray.extension")
            .default(".bin")
            .low()
            .doc("The end of the names of objects of bytes."),
        ConfigKey::string("format.bytearray.separator")
            .optional()
            .low()
            .doc("What follows each value; by default a newline."),
        ConfigKey::string("parquet.codec")
            .default("snappy")
            .one_of(&["none", "uncompressed", "snappy", "gzip", "zstd"])
            .low()
            .doc("The compression of Parquet's pages."),
    ]
}

/// The file format and compression for the values, keys or headers of records.
pub(super) struct Format {
    pub(super) part: Part,
    pub(super) extension: String,
    kind: Kind,
    gzip: Option<Compression>,
}

/// The file format of S3 objects, with its options: JSON lines, Parquet, raw bytes or Avro.
enum Kind {
    Json(Mapping),
    Parquet(ParquetCodec),
    Bytes {
        separator: String,
    },
    /// Avro container files. `last` caches the codec of the most recent schema.
    Avro {
        options: Options,
        compression: String,
        last: Option<(Option<Schema>, Codec)>,
    },
}

impl Format {
    /// Reads from the configuration the file format and compression for one `part` of the records:
    /// keys, values or headers.
    pub(super) fn new(config: &Config, part: Part) -> Result<Self> {
        let (key, infix) = part.format_setting_and_suffix();
        let level = u32::try_from(config.int("s3.compression.level"))
            .map_or(Compression::default(), Compression::new);
        let gzip = (config.string("s3.compression.type") == "gzip").then_some(level);
        let (kind, extension) = match short_class(config, key) {
            // A null that the converter has left is kept.
            "JsonFormat" => (
                Kind::Json(
                    Mapping::default()
                        .replace_null_with_default(false)
                        .numeric_decimals(config.string("json.decimal.format") == "NUMERIC"),
                ),
                ".json",
            ),
            "AvroFormat" | "ParquetFormat" if gzip.is_some() && part == Part::Value => {
                return Err(Error::setting(
                    "s3.compression.type",
                    "Avro is compressed by avro.codec, and Parquet by parquet.codec.",
                ));
            }
            "ParquetFormat" => match config.string("parquet.codec") {
                "snappy" => (Kind::Parquet(ParquetCodec::SNAPPY), ".snappy.parquet"),
                "gzip" => (
                    Kind::Parquet(ParquetCodec::GZIP(Default::default())),
                    ".gz.parquet",
                ),
                "zstd" => (
                    Kind::Parquet(ParquetCodec::ZSTD(Default::default())),
                    ".zstd.parquet",
                ),
                _ => (Kind::Parquet(ParquetCodec::UNCOMPRESSED), ".parquet"),
            },
            "ByteArrayFormat" if part == Part::Headers => {
                return Err(Error::setting(key, "Headers need a format that has names."));
            }
            "AvroFormat" => {
                let mut options = Options::default();
                options.ignore_default_for_nullables = true;
                options.connect_meta_data = config.boolean("connect.meta.data");
                options.enhanced_avro = config.boolean("enhanced.avro.schema.support");
                (
                    Kind::Avro {
                        options,
                        compression: config.string("avro.codec").to_owned(),
                        last: None,
                    },
                    ".avro",
                )
            }
            _ => {
                // The parsed value is trimmed, and a separator is mostly white space.
                let separator = config
                    .originals()
                    .get("format.bytearray.separator")
                    .map_or("\n", String::as_str);
                (
                    Kind::Bytes {
                        separator: unescape(separator),
                    },
                    config.string("format.bytearray.extension"),
                )
            }
        };

        let gzip = if matches!(kind, Kind::Json(_) | Kind::Bytes { .. }) {
            gzip
        } else {
            None
        };
        Ok(Self {
            part,
            extension: [infix, extension, gzip.map_or("", |_| ".gz")].concat(),
            kind,
            gzip,
        })
    }

    /// Tells whether all records in one S3 object must share a schema, so that a schema change
    /// starts a new object.
    pub(super) fn requires_single_schema(&self) -> bool {
        self.part == Part::Value || matches!(self.kind, Kind::Avro { .. } | Kind::Parquet(_))
    }

    /// Appends one record to `out` in the S3 object's format. Parquet is not written record by
    /// record, so for it the record is only validated.
    pub(super) fn encode(&mut self, data: &SchemaAndValue, out: &mut Vec<u8>) -> Result<()> {
        match (&mut self.kind, &data.value) {
            (Kind::Json(mapping), value) => {
                out.extend(mapping.encode(data.schema.as_ref(), value)?);
                out.push(b'\n');
            }
            (Kind::Bytes { separator }, Value::Bytes(bytes)) => {
                out.extend_from_slice(bytes);
                out.extend_from_slice(separator.as_bytes());
            }
            (Kind::Parquet(_), _) => parquet::check_storable(data)?,
            (Kind::Bytes { separator }, Value::Null) => out.extend_from_slice(separator.as_bytes()),
            (Kind::Bytes { .. }, value) => {
                let message = format!(
                    "The record has a {}; ByteArrayFormat needs ByteArrayConverter.",
                    value.kind()
                );
                return Err(Error::setting(
                    if self.part == Part::Key {
                        "key.converter"
                    } else {
                        "value.converter"
                    },
                    message,
                ));
            }
            (Kind::Avro { options, last, .. }, value) => {
                let codec = match last.take().filter(|(schema, _)| *schema == data.schema) {
                    Some((_, codec)) => codec,
                    None => Codec::for_schema(
                        ottla_formats::Format::Avro,
                        data.schema.as_ref(),
                        *options,
                    )?,
                };
                last.insert((data.schema.clone(), codec)).1.encode_datum(
                    data.schema.as_ref(),
                    value,
                    out,
                )?;
            }
        }
        Ok(())
    }

    /// Creates the buffer in which a new S3 object is built, with any file header. An Avro header
    /// uses the schema last passed to `encode`. The object's bytes are reproducible: they depend
    /// only on `name` and the records.
    pub(super) fn begin(&self, name: &str, schema: Option<&Schema>) -> Result<Content> {
        Ok(match (&self.kind, self.gzip) {
            (Kind::Parquet(codec), _) => Content::Parquet(parquet::File::new(schema, *codec)?),
            (
                Kind::Avro {
                    compression,
                    last: Some((_, codec)),
                    ..
                },
                _,
            ) => {
                let mut out = b"Obj\x01\x04".to_vec();
                let marker = Md5::digest(name).into();
                for text in [
                    "avro.schema",
                    codec.parsed().canonical(),
                    "avro.codec",
                    compression.as_str(),
                ] {
                    write_length_prefixed(&mut out, text.as_bytes());
                }

                out.push(0);
                out.extend(marker);
                Content::Avro(Container {
                    out,
                    block: Vec::new(),
                    count: 0,
                    compression: compression.clone(),
                    marker,
                })
            }
            (_, Some(level)) => Content::Gzip(GzEncoder::new(Vec::new(), level)),
            (_, None) => Content::Plain(Vec::new()),
        })
    }
}

/// Resolves backslash escapes such as `\n`. Text with an invalid escape is returned unchanged.
fn unescape(text: &str) -> String {
    let quoted = format!("\"{}\"", text.replace('"', "\\\""));
    serde_json::from_str(&quoted).unwrap_or_else(|_| text.to_owned())
}

/// The writer of an unfinished S3 object, one variant per file format. It buffers the bytes that
/// are not uploaded yet.
pub(super) enum Content {
    Plain(Vec<u8>),
    Gzip(GzEncoder<Vec<u8>>),
    Avro(Container),
    Parquet(parquet::File),
}

impl Content {
    /// Appends one record: `value` to a Parquet file, or the encoded bytes `record` in any other
    /// format.
    pub(super) fn append(&mut self, record: &[u8], value: &Value) -> Result<()> {
        Ok(match self {
            Self::Parquet(file) => return file.append(value),
            Self::Plain(out) => out.write_all(record),
            Self::Gzip(encoder) => encoder.write_all(record),
            Self::Avro(container) => {
                container.block.extend(record);
                container.count += 1;
                if container.block.len() >= AVRO_BLOCK_BYTES {
                    container.end_block()
                } else {
                    Ok(())
                }
            }
        }?)
    }

    /// Returns the part of the S3 object that is already encoded and ready to upload.
    pub(super) fn ready(&mut self) -> &mut Vec<u8> {
        match self {
            Self::Plain(out) | Self::Avro(Container { out, .. }) => out,
            Self::Parquet(file) => file.ready(),
            Self::Gzip(encoder) => encoder.get_mut(),
        }
    }

    /// Returns how many bytes of the file are held in memory, including an unfinished Parquet row
    /// group.
    pub(super) fn buffered_bytes(&mut self) -> usize {
        self.ready().len()
            + if let Self::Parquet(file) = self {
                file.in_progress_bytes()
            } else {
                0
            }
    }

    /// Completes the file in its format, and returns the bytes to upload.
    pub(super) fn finish(self) -> Result<Vec<u8>> {
        Ok(match self {
            Self::Plain(out) => out,
            Self::Gzip(encoder) => encoder.finish()?,
            Self::Avro(mut container) => container.end_block().map(|()| container.out)?,
            Self::Parquet(file) => file.finish()?,
        })
    }
}

/// A writer of an Avro container file: a header, then blocks that each end with the sync marker.
pub(super) struct Container {
    out: Vec<u8>,
    block: Vec<u8>,
    count: i64,
    compression: String,
    marker: [u8; 16],
}

impl Container {
    /// Writes the buffered records, if any, as one Avro block, compressed as configured and
    /// followed by the sync marker.
    fn end_block(&mut self) -> io::Result<()> {
        if self.count == 0 {
            return Ok(());
        }

        let block = mem::take(&mut self.block);
        let compressed = match self.compression.as_str() {
            "deflate" => {
                let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
                encoder.write_all(&block)?;
                encoder.finish()?
            }
            "snappy" => {
                let mut checksum = Crc::new();
                checksum.update(&block);
                [
                    snap::raw::Encoder::new().compress_vec(&block)?,
                    checksum.sum().to_be_bytes().into(),
                ]
                .concat()
            }
            _ => block,
        };
        varint::write_signed(&mut self.out, mem::take(&mut self.count));
        write_length_prefixed(&mut self.out, &compressed);
        self.out.extend(self.marker);
        Ok(())
    }
}

/// Writes the bytes, preceded by their length as an Avro `long`.
fn write_length_prefixed(out: &mut Vec<u8>, bytes: &[u8]) {
    varint::write_signed(out, bytes.len() as i64);
    out.extend(bytes);
}

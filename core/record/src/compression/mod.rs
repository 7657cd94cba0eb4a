//! Compression of batches: the codecs that Kafka names, as values that the shell lends.
//!
//! [`Compressors::default`] holds codecs in pure Rust that give the same bytes on every target; the
//! simulator and the page use them. A native server may put its own in their place (they keep
//! contexts, and are faster). Every decompressor keeps to the bound that it is given: a few bytes
//! from a client never become more memory than [`DecompressionLimits`] allow.

mod gzip;
mod lz4;
mod snappy;
mod window;
mod zstd;

use std::fmt;

use bytes::Bytes;

/// The typical ratio of decompressed to compressed size, for which output is allocated up front.
const USUAL_RATIO: usize = 8;

/// Compresses all of `input` and appends the result to `output`. The level is the codec's own
/// (`compression.*.level`); `None` is its default.
pub type Compress = fn(input: &[u8], level: Option<i32>, output: &mut Vec<u8>);

/// Decompresses all of `input` and appends at most `output_max` bytes to `output`; after an error,
/// what could be read before it.
pub type Decompress =
    fn(input: &[u8], output_max: usize, output: &mut Vec<u8>) -> Result<(), DecompressError>;

/// A compression codec: a pair of stateless functions that compress and decompress.
#[derive(Clone, Copy, Debug)]
pub struct Codec {
    pub compress: Compress,
    pub decompress: Decompress,
}

/// The limits on a batch's decompressed size. A batch may grow to `ratio_max` times its compressed
/// size or to `bytes_free`, whichever is more, but never beyond `bytes_max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecompressionLimits {
    /// Bytes that no batch may exceed.
    pub bytes_max: usize,
    /// The bytes allowed at any ratio, since small batches of repeated text compress extremely
    /// well.
    pub bytes_free: usize,
    /// Output bytes per input byte.
    pub ratio_max: usize,
}

impl DecompressionLimits {
    pub const BYTES_MAX: usize = 128 << 20;
    pub(crate) const BYTES_FREE: usize = 16 << 20;
    pub(crate) const RATIO_MAX: usize = 1 << 10;

    /// Returns the largest decompressed size allowed for an input of this size.
    fn output_max(&self, input_bytes: usize) -> usize {
        input_bytes
            .saturating_mul(self.ratio_max)
            .max(self.bytes_free)
            .min(self.bytes_max)
    }
}

impl Default for DecompressionLimits {
    fn default() -> Self {
        Self {
            bytes_max: Self::BYTES_MAX,
            bytes_free: Self::BYTES_FREE,
            ratio_max: Self::RATIO_MAX,
        }
    }
}

/// The reason why bytes could not be decompressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecompressError {
    /// The input is malformed or truncated, or its checksum is wrong.
    Corrupt,
    /// The output would exceed this many bytes.
    TooLarge { bytes_max: usize },
}

impl fmt::Display for DecompressError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Corrupt => f.write_str("compressed data is corrupt"),
            Self::TooLarge { bytes_max } => {
                write!(f, "compressed data grows beyond {bytes_max} bytes")
            }
        }
    }
}

impl std::error::Error for DecompressError {}

/// The gzip, snappy, lz4 and zstd implementations to use for record batches, and the limits on
/// decompressed size.
#[derive(Clone, Copy, Debug)]
pub struct Compressors {
    pub gzip: Codec,
    pub snappy: Codec,
    pub lz4: Codec,
    pub zstd: Codec,
    pub limits: DecompressionLimits,
}

impl Default for Compressors {
    /// Returns the pure Rust codecs, which give the same bytes on every target. Inlined, so that
    /// only the functions in use are linked.
    #[inline]
    fn default() -> Self {
        Self {
            gzip: Codec {
                compress: gzip::compress,
                decompress: gzip::decompress,
            },
            snappy: Codec {
                compress: snappy::compress,
                decompress: snappy::decompress,
            },
            lz4: Codec {
                compress: lz4::compress,
                decompress: lz4::decompress,
            },
            zstd: Codec {
                compress: zstd::compress,
                decompress: zstd::decompress,
            },
            limits: DecompressionLimits::default(),
        }
    }
}

impl Compressors {
    /// Appends `input` to `output`, compressed.
    pub fn compress(&self, compression: Compression, input: &[u8], output: &mut Vec<u8>) {
        match self.codec(compression.kind) {
            Some(codec) => (codec.compress)(input, compression.level, output),
            None => output.extend_from_slice(input),
        }
    }

    /// Decompresses all of `input` with the codec `kind`. Fails if the output would exceed the
    /// configured limit on decompressed size.
    pub fn decompress(
        &self,
        kind: CompressionType,
        input: &Bytes,
    ) -> Result<Bytes, DecompressError> {
        let Some(codec) = self.codec(kind) else {
            return Ok(input.clone());
        };
        if kind == CompressionType::Zstd && input.is_empty() {
            // Only zstd accepts empty input, as zero frames.
            return Ok(Bytes::new());
        }
        let mut output = Vec::with_capacity(input.len().saturating_mul(USUAL_RATIO));
        (codec.decompress)(input, self.limits.output_max(input.len()), &mut output)?;
        Ok(output.into())
    }

    /// Salvages the start of corrupt compressed data. Returns the bytes decompressed before the
    /// first error or the output size limit.
    pub(crate) fn readable_part(&self, kind: CompressionType, input: &[u8]) -> Vec<u8> {
        let mut output = Vec::new();
        if let Some(codec) = self.codec(kind) {
            // The output so far is wanted even after an error.
            let _ = (codec.decompress)(input, self.limits.output_max(input.len()), &mut output);
        }
        output
    }

    /// Returns the codec for a compression type, or `None` for uncompressed data.
    fn codec(&self, kind: CompressionType) -> Option<&Codec> {
        match kind {
            CompressionType::None => None,
            CompressionType::Gzip => Some(&self.gzip),
            CompressionType::Snappy => Some(&self.snappy),
            CompressionType::Lz4 => Some(&self.lz4),
            CompressionType::Zstd => Some(&self.zstd),
        }
    }
}

/// A codec and its level (KIP-390).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compression {
    pub kind: CompressionType,
    /// `None` is the codec's default. Snappy has no levels.
    pub level: Option<i32>,
}

impl From<CompressionType> for Compression {
    fn from(kind: CompressionType) -> Self {
        Self { kind, level: None }
    }
}

pub(super) use lz4::{is_portable as is_portable_lz4, with_valid_header as lz4_with_valid_header};
pub use {lz4::FAST_LEVEL as LZ4_FAST_LEVEL, lz4::compress_with as lz4_with};

/// The codec of a batch: the low three bits of its attributes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CompressionType {
    #[default]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl CompressionType {
    pub const ALL: [CompressionType; 5] =
        [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Returns the codec's number in the attributes of a batch.
    pub const fn id(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    /// Returns the codec with this number; `None` if there is none.
    pub const fn from_id(id: i16) -> Option<Self> {
        match id {
            0 => Some(Self::None),
            1 => Some(Self::Gzip),
            2 => Some(Self::Snappy),
            3 => Some(Self::Lz4),
            4 => Some(Self::Zstd),
            _ => None,
        }
    }

    /// Returns the codec's name as a producer's `compression.type` spells it. The topic setting
    /// uses `uncompressed` in place of `none`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Parses a value of `compression.type`. Both the producer's `none` and the topic's
    /// `uncompressed` mean no compression. Returns `None` for an unknown name, and for `producer`,
    /// which names no codec.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "none" | "uncompressed" => Some(Self::None),
            "gzip" => Some(Self::Gzip),
            "snappy" => Some(Self::Snappy),
            "lz4" => Some(Self::Lz4),
            "zstd" => Some(Self::Zstd),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;

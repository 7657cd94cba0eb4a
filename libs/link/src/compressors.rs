//! The codecs of native builds: libzstd, `zlib-rs` and `lz4_flex`. Each thread keeps its contexts.

use std::cell::RefCell;
use std::io::Write as _;

use ottla_record::compression::{Codec, Compressors, DecompressError, LZ4_FAST_LEVEL, lz4_with};
use zstd::bulk::Compressor;
use zstd::zstd_safe::{DCtx, InBuffer, OutBuffer, ResetDirective};

/// Kafka's default for `compression.zstd.level`.
const ZSTD_LEVEL: i32 = 3;

/// A context that has grown beyond this for one frame is not kept.
const CONTEXT_BYTES_MAX: usize = 4 << 20;

/// Returns the compression codecs for native builds. Their compressed bytes may differ between
/// machines, and from those of the portable [`Compressors::default`].
pub fn compressors() -> Compressors {
    let portable = Compressors::default();
    Compressors {
        zstd: Codec {
            compress,
            decompress,
        },
        gzip: Codec {
            compress: gzip,
            ..portable.gzip
        },
        lz4: Codec {
            compress: lz4,
            ..portable.lz4
        },
        ..portable
    }
}

/// Compresses `input` with LZ4 into `output`. The crate `lz4_flex` handles the default level,
/// `LZ4_FAST_LEVEL`. It supports no other levels, so those use Ottla's own compressor.
fn lz4(input: &[u8], level: Option<i32>, output: &mut Vec<u8>) {
    if level.is_some_and(|level| level != LZ4_FAST_LEVEL) {
        // `lz4_flex` has only the fast compressor.
        return (Compressors::default().lz4.compress)(input, level, output);
    }

    let block = |block: &[u8], compressed: &mut Vec<u8>| {
        compressed.resize(lz4_flex::block::get_maximum_output_size(block.len()), 0);
        // A block that has not shrunk is stored as it is.
        if let Ok(length) = lz4_flex::block::compress_into(block, compressed) {
            compressed.truncate(length);
        }
    };
    lz4_with(block, input, output);
}

/// Compresses `input` with gzip and appends it to `output`. A missing or negative `level` means the
/// default, and a level above 9 counts as 9.
fn gzip(input: &[u8], level: Option<i32>, output: &mut Vec<u8>) {
    let level = level
        .and_then(|level| u32::try_from(level).ok())
        .map(|level| flate2::Compression::new(level.min(9)));
    let mut encoder = flate2::write::GzEncoder::new(output, level.unwrap_or_default());
    encoder
        .write_all(input)
        .and_then(|()| encoder.try_finish())
        .expect("a Vec takes all bytes");
}

/// Compresses with zstd, appending to `output`.
fn compress(input: &[u8], level: Option<i32>, output: &mut Vec<u8>) {
    thread_local! {
        /// The context is reused, since creating one costs more than compressing a small batch.
        static CONTEXT: RefCell<Option<Compressor<'static>>> = const { RefCell::new(None) };
    }
    let level = level.unwrap_or(ZSTD_LEVEL);
    let begin = output.len();
    let done = CONTEXT.with_borrow_mut(|context| {
        if context.is_none() {
            *context = Compressor::new(level).ok();
        }
        let compressor = context.as_mut()?;
        compressor.set_compression_level(level).ok()?;
        output.resize(begin + zstd::zstd_safe::compress_bound(input.len()), 0);
        compressor
            .compress_to_buffer(input, output.get_mut(begin..)?)
            .ok()
    });

    output.truncate(begin + done.unwrap_or(0));
    if done.is_none() {
        // There was no memory for a context. The pure Rust codec needs less.
        (Compressors::default().zstd.compress)(input, Some(level), output);
    }
}

/// Decompresses zstd, appending to `output`; fails if the result exceeds `output_max` bytes.
fn decompress(
    input: &[u8],
    output_max: usize,
    output: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    thread_local!(static CONTEXT: RefCell<Option<DCtx<'static>>> = const { RefCell::new(None) });
    let mut context = CONTEXT.take().unwrap_or_default();
    let corrupt = |_| DecompressError::Corrupt;
    context
        .reset(ResetDirective::SessionOnly)
        .map_err(corrupt)?;

    // The default limit allows level 22's window of 128 MiB. Only as much of the window is touched
    // as is decompressed.
    let end = output.len().saturating_add(output_max);
    let mut rest = InBuffer::around(input);
    loop {
        let at = output.len();
        let read = rest.pos();
        if at == output.capacity() {
            output.reserve_exact(at.max(4_096).min(end - at) + 1);
        }

        let wanted = context.decompress_stream(&mut OutBuffer::around_pos(output, at), &mut rest);
        if output.len() > end {
            output.truncate(end);
            return Err(DecompressError::TooLarge {
                bytes_max: output_max,
            });
        } else if wanted.map_err(corrupt)? == 0 && rest.pos() == input.len() {
            CONTEXT.set(Some(context).filter(|context| context.sizeof() <= CONTEXT_BYTES_MAX));
            return Ok(());
        } else if (output.len(), rest.pos()) == (at, read) {
            return Err(DecompressError::Corrupt);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(len: usize) -> Vec<u8> {
        (0..len)
            .map(|index| (index * index / 7 % 64) as u8)
            .collect()
    }

    #[test]
    fn both_codecs_read_each_other() {
        let [pure, native] =
            [Compressors::default(), compressors()].map(|it| [it.gzip, it.lz4, it.zstd]);
        for len in [0, 1, 100, 70_000, 3_000_000] {
            let input = sample(len);
            for (from, to) in pure
                .iter()
                .zip(&native)
                .flat_map(|(a, b)| [(a.compress, b.decompress), (b.compress, a.decompress)])
            {
                let mut compressed = Vec::new();
                let mut output = b"kept".to_vec();
                from(&input, None, &mut compressed);
                assert!(len == 0 || to(&compressed, len - 1, &mut Vec::new()).is_err());
                to(&compressed, len, &mut output).expect("decompressed");
                assert_eq!(output[..4], *b"kept");
                assert_eq!(output[4..], input);
            }
        }
    }

    /// liblz4 reads such a match as zeros, but Go's clients cannot get past its batch.
    #[test]
    fn a_match_of_lz4_at_the_distance_0_is_refused() {
        let decompressed = |distance: u8| {
            let mut frame = Vec::new();
            let block = [&[0x1f, b'a', distance, 0, 20, 0x50][..], b"bcdef"].concat();
            lz4_with(|_, into| into.extend(&block), &[0; 45], &mut frame);
            (compressors().lz4.decompress)(&frame, 100, &mut Vec::new())
        };
        assert_eq!(decompressed(1), Ok(()));
        assert_eq!(decompressed(0), Err(DecompressError::Corrupt));
    }

    #[test]
    fn a_stream_of_the_highest_level_is_read() {
        // A window of 128 MiB, and one raw block.
        let frame = b"\x28\xb5\x2f\xfd\x00\x88\x11\x00\x00hi";
        let mut output = Vec::new();
        for codec in [Compressors::default().zstd, compressors().zstd] {
            (codec.decompress)(frame, 100, &mut output).expect("decompressed");
        }
        assert_eq!(output, b"hihi");
    }

    #[test]
    fn levels_differ_and_the_bound_holds() {
        let input: Vec<u8> = (0..200_000_u32)
            .flat_map(|n| (n.wrapping_mul(2_654_435_761) >> 20).to_le_bytes())
            .collect();
        let [mut fast, mut small] = [Vec::new(), Vec::new()];
        compress(&input, Some(1), &mut fast);
        compress(&input, Some(19), &mut small);
        assert!(small.len() < fast.len());

        let mut output = Vec::new();
        let refused = decompress(&fast, input.len() - 1, &mut output);
        assert_eq!(
            refused,
            Err(DecompressError::TooLarge {
                bytes_max: input.len() - 1
            })
        );
    }

    #[test]
    fn hostile_bytes_are_errors() {
        let mut good = Vec::new();
        compress(&sample(1_000), None, &mut good);
        for len in 0..good.len() {
            assert!(decompress(&good[..len], 1 << 20, &mut Vec::new()).is_err() || len == 0);
        }
        assert!(decompress(b"not zstd at all", 1 << 20, &mut Vec::new()).is_err());
    }
}

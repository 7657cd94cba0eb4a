//! Reads single pages of a data file. Iceberg's reader would also read all that lies between them.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use iceberg::io::FileRead;
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaData, ParquetMetaDataReader};

/// The requests to the store that are under way at one time.
const READS_MAX: usize = 16;

/// A Parquet file reader that fetches only the requested pages. Iceberg's own reader would also
/// fetch all bytes between them.
pub(super) struct PageReader {
    pub(super) file: Box<dyn FileRead>,
    pub(super) size: u64,
}

/// Reads a byte range of the file, converting a failure to a Parquet error.
async fn read(file: &dyn FileRead, range: Range<u64>) -> Result<Bytes> {
    file.read(range)
        .await
        .map_err(|error| ParquetError::External(Box::new(error)))
}

impl AsyncFileReader for PageReader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes>> {
        read(&*self.file, range).boxed()
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, Result<Vec<Bytes>>> {
        let reads = Vec::from_iter(ranges.into_iter().map(|range| read(&*self.file, range)));
        stream::iter(reads)
            .buffered(READS_MAX)
            .try_collect()
            .boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        _: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>>> {
        let reader =
            ParquetMetaDataReader::new().with_offset_index_policy(PageIndexPolicy::Optional);
        let size = self.size;
        reader
            .load_and_finish(self, size)
            .map(|metadata| metadata.map(Arc::new))
            .boxed()
    }
}

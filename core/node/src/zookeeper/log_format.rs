//! The znodes on disk: a transaction is a record of the log, a znode one of a snapshot.

use ottla_base::time::Timestamp;
use ottla_log::LogStore;
use ottla_protocol::Bytes;
use ottla_record::{BatchBuilder, BatchOptions, Compressors, batches};

use super::decisions::Decisions;
use super::transaction::{self, Transaction};
use super::tree::Tree;
use crate::quorum::checkpoint::{self, Checkpoint, SnapshotId};
use crate::quorum::{OpenError, join};
use crate::replicated_log::{LogFormat, Replayed};

/// The log's directory inside that of the metadata log, where Apache Kafka does not look for
/// partitions.
pub const DIR: &str = "zookeeper";
/// The topic name by which replicas refer to the znodes' log.
pub(crate) const TOPIC: &str = "__ottla_zookeeper";
/// The size in bytes past which a snapshot begins a new batch.
const SNAPSHOT_BATCH_BYTES: usize = 1 << 20;

impl LogFormat for Decisions {
    type Version = ();

    fn batch(
        base_offset: i64,
        epoch: i32,
        (): (),
        now: Timestamp,
        records: &[Transaction],
    ) -> BatchBuilder {
        let mut batch = new_batch(base_offset, epoch);
        for transaction in records {
            batch.append(now, None, Some(&transaction.encode()), &[]);
        }
        batch
    }

    fn replay_batches(
        tree: &mut Tree,
        bytes: &Bytes,
        compressors: &Compressors,
        from: i64,
    ) -> Result<Replayed<Transaction>, OpenError> {
        let mut replayed = Replayed {
            records: Vec::new(),
            next_offset: from,
            timestamp: 0,
        };
        let broken =
            |reason: &str| OpenError::BadRecord(format!("{TOPIC} after offset {from}: {reason}"));

        for batch in batches(bytes) {
            let batch = batch.map_err(|error| broken(&error.to_string()))?;
            replayed.next_offset = batch.header().next_offset();
            replayed.timestamp = batch.header().max_timestamp;
            if batch.header().is_control() {
                continue;
            }

            for record in batch
                .records(compressors)
                .map_err(|error| broken(&error.to_string()))?
            {
                let record = record.map_err(|error| broken(&error.to_string()))?;
                if record.offset >= from {
                    let read = Transaction::decode(&record.value.unwrap_or_default());
                    let read = read.map_err(|_| broken("no transaction"))?;
                    read.changes
                        .iter()
                        .for_each(|change| tree.replay(read.zxid, read.time, change));
                    replayed.records.push(read);
                }
            }
        }
        Ok(replayed)
    }
}

/// Applies the znode transactions in record batches, which were read from offset `from` of the log,
/// to the tree.
pub(crate) fn replay(
    tree: &mut Tree,
    bytes: &Bytes,
    compressors: &Compressors,
    from: i64,
) -> Result<(), OpenError> {
    Decisions::replay_batches(tree, bytes, compressors, from).map(drop)
}

/// Starts an empty record batch.
fn new_batch(base_offset: i64, epoch: i32) -> BatchBuilder {
    BatchBuilder::new(BatchOptions {
        base_offset,
        partition_leader_epoch: epoch,
        ..BatchOptions::default()
    })
}

/// Encodes the znode tree as the contents of a Raft snapshot file, including its header and footer.
pub(crate) fn write_snapshot(
    checkpoint: &Checkpoint,
    tree: &Tree,
    epoch: i32,
    now: i64,
) -> Vec<u8> {
    let (mut bytes, base_offset) = checkpoint.header(epoch, now);
    let mut batch = new_batch(base_offset, epoch);
    for record in transaction::to_records(tree) {
        if batch.uncompressed_bytes() > SNAPSHOT_BATCH_BYTES {
            let next = new_batch(batch.next_offset(), epoch);
            bytes.extend_from_slice(
                &std::mem::replace(&mut batch, next).build(&Compressors::default()),
            );
        }
        batch.append(now, None, Some(&record), &[]);
    }

    let next_offset = batch.next_offset();
    bytes.extend_from_slice(&batch.build(&Compressors::default()));
    bytes.extend_from_slice(&checkpoint::footer(next_offset, epoch, now));
    bytes
}

/// Loads the znode tree from the snapshot `id` in `dir`. A snapshot that ends at offset 0 gives the
/// initial tree.
pub(crate) fn load_snapshot<S: LogStore>(
    store: &mut S,
    dir: &str,
    id: SnapshotId,
) -> Result<Tree, OpenError> {
    if id.end_offset == 0 {
        return Ok(Tree::default());
    }

    let path = join(dir, &id.file_name());
    let bytes = Bytes::from(
        store
            .read(&path)
            .map_err(|error| OpenError::Store(path.clone(), error))?,
    );
    let broken = |reason: String| OpenError::BadSnapshot(path.clone(), reason);
    let mut tree = Tree::empty();

    for batch in batches(&bytes) {
        let batch = batch.map_err(|error| broken(error.to_string()))?;
        if batch.header().is_control() {
            continue;
        }
        for record in batch
            .records(&Compressors::default())
            .map_err(|error| broken(error.to_string()))?
        {
            let record = record.map_err(|error| broken(error.to_string()))?;
            let restored = transaction::restore(&mut tree, &record.value.unwrap_or_default());
            restored.map_err(|_| broken(format!("the record at {} is no znode", record.offset)))?;
        }
    }
    Ok(tree)
}

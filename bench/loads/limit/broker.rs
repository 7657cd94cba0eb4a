//! One broker with one topic, which appends what is produced and sends it by `sendfile`.

use std::io::{IoSlice, Write as _};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::thread;

use bytes::{BufMut as _, Bytes};
use ottla_protocol::messages::{FetchRequest, ProduceRequest};
use ottla_protocol::{ApiKey, Records};
use ottla_record::BatchHeader;
use rustix::net::SendFlags;

use crate::common::{FETCH_VERSION, Outcome, PRODUCE_VERSION, Settings, decoded, read_frame};
use crate::log::Log;
use crate::syncs::Syncer;

const REQUEST_HEADER_BYTES: usize = 10;
/// A Produce response's length, a correlation id, no topics and no throttle.
const PRODUCE_RESPONSE: [u8; 16] = (12_u128 << 96).to_be_bytes();
/// The fields of a Fetch response before its partitions, and those of a partition.
const FETCH_HEAD_BYTES: usize = 24;
const PARTITION_HEAD_BYTES: usize = 42;

struct Partition {
    log: Log,
    /// The start of each batch, and the end of the last.
    bounds: Vec<Bound>,
}

#[derive(Clone, Copy, Default)]
struct Bound {
    offset: i64,
    position: u64,
}

/// A Produce response, which is sent when this is dropped. All are alike, and so need no order.
struct Response(Arc<TcpStream>);

impl Drop for Response {
    fn drop(&mut self) {
        _ = (&*self.0).write_all(&PRODUCE_RESPONSE);
    }
}

pub fn serve(settings: &Settings) -> Outcome<()> {
    let mut partitions = Vec::new();
    for index in 0..settings.number("batches") {
        let log = Log::create(&format!("{}/{index}", settings.text("folder")))?;
        let bounds = vec![Bound::default()];
        partitions.push(Mutex::new(Partition { log, bounds }));
    }

    let journal = crate::journal(settings)?;
    let listener = TcpListener::bind(format!("127.0.0.1:{}", settings.text("port")))?;
    thread::scope(|scope| {
        for socket in listener.incoming() {
            scope.spawn(|| serve_client(&Arc::new(socket?), &partitions, journal.as_ref()));
        }
    });
    Ok(())
}

fn serve_client(
    socket: &Arc<TcpStream>,
    partitions: &[Mutex<Partition>],
    journal: Option<&Syncer>,
) -> Outcome<()> {
    crate::tune(socket)?;
    let mut buffer = Bytes::new();
    loop {
        let frame = read_frame(&mut &**socket, &mut buffer)?;
        if frame.starts_with(&ApiKey::Produce.key().to_be_bytes()) {
            let response = Arc::new(Response(Arc::clone(socket)));
            produce(&frame, partitions, journal, &response)?;
        } else {
            fetch(&frame, partitions, socket)?;
        }
    }
}

fn produce(
    frame: &Bytes,
    partitions: &[Mutex<Partition>],
    journal: Option<&Syncer>,
    response: &Arc<Response>,
) -> Outcome<()> {
    let request: ProduceRequest = decoded(frame, REQUEST_HEADER_BYTES, PRODUCE_VERSION)?;
    for part in &request.topic_data[0].partition_data {
        if let Records::Bytes(batch) = &part.records {
            let mut partition = partitions[part.index as usize].lock().expect("no panic");
            partition.append(batch)?;
            if let Some(journal) = journal {
                partition
                    .log
                    .sync(journal, batch, Box::new(Arc::clone(response)));
            }
        }
    }
    Ok(())
}

fn fetch(frame: &Bytes, partitions: &[Mutex<Partition>], socket: &TcpStream) -> Outcome<()> {
    let request: FetchRequest = decoded(frame, REQUEST_HEADER_BYTES, FETCH_VERSION)?;
    let mut found = Vec::new();
    let mut length = FETCH_HEAD_BYTES;
    for part in &request.topics[0].partitions {
        let partition = partitions[part.partition as usize].lock();
        let partition = partition.expect("no panic");
        let bytes = partition.find(part.fetch_offset, part.partition_max_bytes as u64);
        length += PARTITION_HEAD_BYTES + (bytes.end - bytes.start) as usize;
        found.push((part.partition, partition, bytes));
    }

    // The correlation id, the throttle, the error and the session, and one topic without a name.
    let mut head = Vec::new();
    head.put_u32(length as u32);
    head.put_bytes(0, 14);
    head.put_u32(1);
    head.put_u16(0);
    head.put_u32(found.len() as u32);

    for (index, partition, bytes) in found {
        head.put_i32(index);
        head.put_i16(0);
        head.put_i64(partition.end().offset);
        // The last stable and the start offset, the aborted transactions and the preferred replica.
        head.put_bytes(0xff, 24);
        head.put_u32((bytes.end - bytes.start) as u32);
        let flags = if bytes.is_empty() {
            SendFlags::empty()
        } else {
            SendFlags::MORE
        };
        rustix::net::send(socket, &head, flags)?;
        head.clear();

        let mut position = bytes.start;
        while position < bytes.end {
            let count = (bytes.end - position) as usize;
            rustix::fs::sendfile(socket, &partition.log.file, Some(&mut position), count)?;
        }
    }
    Ok(())
}

impl Partition {
    fn end(&self) -> Bound {
        self.bounds[self.bounds.len() - 1]
    }

    fn append(&mut self, batch: &[u8]) -> Outcome<()> {
        let base_offset = self.end().offset;
        let stamp = base_offset.to_be_bytes();
        let rest = &batch[stamp.len()..];
        self.log
            .append(&[IoSlice::new(&stamp), IoSlice::new(rest)])?;

        let records = BatchHeader::read(batch)?.records_count;
        self.bounds.push(Bound {
            offset: base_offset + i64::from(records),
            position: self.log.size,
        });
        Ok(())
    }

    /// Returns the positions of the whole batches from `offset` on that fit into `bytes_max`.
    fn find(&self, offset: i64, bytes_max: u64) -> Range<u64> {
        let first = self.bounds.partition_point(|it| it.offset < offset);
        let start = self.bounds[first].position;
        let fitting = self
            .bounds
            .partition_point(|it| it.position <= start + bytes_max);
        start..self.bounds[fitting - 1].position
    }
}

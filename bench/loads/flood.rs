//! The load of `cargo xtask bench --saturate`: requests that were encoded beforehand, five at a
//! time.
//!
//! `load-flood KEY=VALUE…` prints the records that were acknowledged or read, and the seconds.

mod common;

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_base::rng::Rng;
use ottla_link::compressors::compressors;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{FetchRequest, FetchResponse, ProduceRequest, ProduceResponse};
use ottla_protocol::{Encoder, Records, Request, encode_request};
use ottla_record::crc::{CrcAlgorithm, checksum};
use ottla_record::{BatchBuilder, BatchOptions, CompressionType, batch_views};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::common::{FETCH_VERSION, Outcome, PRODUCE_VERSION, Settings, decoded, read_frame};

const IN_FLIGHT: usize = 5;
const DEFAULTS: &str =
    "connections=4 consumers=0 batches=4 records=128 bytes=1000 codec=none ms=1500";

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

struct Load(Settings);

fn main() -> Outcome<()> {
    let load = &Load(Settings::read(DEFAULTS));
    let requests: Vec<_> = (0..load.number("connections"))
        .map(|it| load.request(it))
        .collect::<Outcome<_>>()?;
    let began = Instant::now();
    let end = began + Duration::from_millis(load.number("ms") as u64);
    let counts = thread::scope(|scope| {
        let producers = requests
            .into_iter()
            .map(|(frame, lengths)| scope.spawn(move || load.produce(frame, lengths, end)));
        let consumers =
            (0..load.number("consumers")).map(|_| scope.spawn(move || load.consume(end)));
        Vec::from_iter(producers.chain(consumers))
            .into_iter()
            .map(|it| it.join().expect("no panic"))
            .sum::<Outcome<usize>>()
    })?;
    println!("{counts} {}", began.elapsed().as_secs_f64());
    Ok(())
}

impl Load {
    fn number(&self, key: &str) -> usize {
        self.0.number(key)
    }

    #[allow(deprecated, reason = "ring is the only provider here")]
    fn connect(&self) -> Outcome<BufReader<Box<dyn Stream>>> {
        let socket = TcpStream::connect(self.0.text("server"))?;
        socket.set_nodelay(true)?;
        let Some(authority) = self.0.get("tls") else {
            return Ok(BufReader::new(Box::new(socket)));
        };
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(authority)?)?;

        let config = rustls::ClientConfig::builder_with_provider(
            rustls::crypto::ring::default_provider().into(),
        )
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
        let tls = rustls::ClientConnection::new(Arc::new(config), "localhost".try_into()?)?;
        Ok(BufReader::new(Box::new(rustls::StreamOwned::new(
            tls, socket,
        ))))
    }

    /// The frame of one connection, and the lengths of its batches.
    fn request(&self, connection: usize) -> Outcome<(Vec<u8>, Vec<usize>)> {
        let mut rng = Rng::from_seed(connection as u64);
        let mut lengths = Vec::new();
        let compression = CompressionType::from_name(self.0.text("codec"))
            .ok_or("no such codec")?
            .into();
        let mut options = BatchOptions {
            compression,
            ..BatchOptions::default()
        };
        if self.0.get("idempotent").is_some() {
            options.producer_id = connection as i64;
            options.producer_epoch = 0;
            options.base_sequence = 0;
        }

        let batch = |index| {
            let mut batch = BatchBuilder::new(options);
            for _ in 0..self.number("records") {
                batch.append(
                    ottla_process::now_ms(),
                    None,
                    Some(order(&mut rng, self.number("bytes")).as_bytes()),
                    &[],
                );
            }

            let records = batch.build(&compressors());
            lengths.push(records.len());
            PartitionProduceData {
                index,
                records: Records::Bytes(records),
            }
        };

        let topic = TopicProduceData {
            name: self.0.text("topic").into(),
            partition_data: (0..self.number("batches") as i32).map(batch).collect(),
            ..Default::default()
        };
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![topic],
        };
        Ok((encoded(&request, PRODUCE_VERSION)?.to_vec(), lengths))
    }

    fn produce(&self, frame: Vec<u8>, lengths: Vec<usize>, end: Instant) -> Outcome<usize> {
        let mut stream = self.connect()?;
        let mut frames = frame.repeat(IN_FLIGHT);
        let mut buffer = Bytes::new();
        let records = self.number("records");
        let is_idempotent = self.0.get("idempotent").is_some();
        let mut sent = 0;
        let mut answered = 0;

        loop {
            if stream.buffer().is_empty() && Instant::now() < end {
                let next = &mut frames[..(answered + IN_FLIGHT - sent) * frame.len()];
                for frame in next.chunks_mut(frame.len()) {
                    if is_idempotent {
                        set_sequence(frame, &lengths, (sent * records) as i32);
                    }
                    sent += 1;
                }
                stream.get_mut().write_all(next)?;
            }

            if answered == sent {
                return Ok(answered * records * lengths.len());
            }

            let response: ProduceResponse =
                decoded(&read_frame(&mut stream, &mut buffer)?, 4, PRODUCE_VERSION)?;
            if let Some(refusal) = response
                .responses
                .iter()
                .flat_map(|it| &it.partition_responses)
                .find(|it| it.error_code != 0)
            {
                return Err(format!("{refusal:?}").into());
            }
            answered += 1;
        }
    }

    /// Returns the count of records read. Without producers, it ends with the topic.
    fn consume(&self, end: Instant) -> Outcome<usize> {
        let mut stream = self.connect()?;
        let mut buffer = Bytes::new();
        let mut offsets = vec![0; self.number("batches")];
        while Instant::now() < end {
            let partitions = (0..)
                .zip(&offsets)
                .map(|(partition, &fetch_offset)| FetchPartition {
                    partition,
                    fetch_offset,
                    partition_max_bytes: 1 << 20,
                    ..Default::default()
                })
                .collect();
            let topics = vec![FetchTopic {
                topic: self.0.text("topic").into(),
                partitions,
                ..Default::default()
            }];
            stream.get_mut().write_all(&encoded(
                &FetchRequest {
                    max_wait_ms: 20,
                    min_bytes: 1,
                    topics,
                    ..Default::default()
                },
                FETCH_VERSION,
            )?)?;

            let response: FetchResponse =
                decoded(&read_frame(&mut stream, &mut buffer)?, 4, FETCH_VERSION)?;
            let mut is_at_end = true;
            for partition in response.responses.iter().flat_map(|it| &it.partitions) {
                let (0, Records::Bytes(records)) = (partition.error_code, &partition.records)
                else {
                    return Err(format!("{partition:?}").into());
                };
                let offset = &mut offsets[partition.partition_index as usize];
                if let Some(last) = batch_views(records).map_while(Result::ok).last() {
                    *offset = last.next_offset();
                }
                is_at_end &= *offset >= partition.high_watermark;
            }
            if is_at_end && self.number("connections") == 0 {
                break;
            }
        }
        Ok(offsets.iter().sum::<i64>() as usize)
    }
}

/// JSON that is cut at so many bytes.
fn order(rng: &mut Rng, bytes: usize) -> String {
    let mut text = format!(
        r#"{{"order":{},"customer":"c-{}","status":"paid","items":["#,
        rng.below(1 << 30),
        rng.below(100_000)
    );
    while text.len() < bytes {
        let item = format!(
            r#"{{"sku":"item-{}","quantity":{},"price":{}.99}},"#,
            rng.below(5_000),
            rng.below(9),
            rng.below(200)
        );
        text += &item;
    }
    text[..bytes].to_owned()
}

/// The batches end the frame, each behind its partition's index and its length.
fn set_sequence(frame: &mut [u8], lengths: &[usize], sequence: i32) {
    let mut end = frame.len();
    for length in lengths.iter().rev() {
        let batch = &mut frame[end - length..end];
        batch[53..57].copy_from_slice(&sequence.to_be_bytes());
        let crc = checksum(CrcAlgorithm::Crc32Iscsi, &batch[21..]) as u32;
        batch[17..21].copy_from_slice(&crc.to_be_bytes());
        end -= length + 8;
    }
}

fn encoded<R: Request>(request: &R, version: i16) -> Outcome<Bytes> {
    let mut encoder = Encoder::new();
    encode_request(&mut encoder, version, 1, Some("".into()), request)?;
    Ok(encoder.into_bytes()?)
}

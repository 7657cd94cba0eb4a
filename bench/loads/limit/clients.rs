//! The load of three replicas: one batch each millisecond, for `partitions` in turn.

use std::io::{BufReader, BufWriter, Write as _};
use std::net::TcpStream;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use bytes::{BufMut as _, Bytes};
use ottla_record::BATCH_HEADER_SIZE;

use crate::common::{Outcome, Settings, read_frame};
use crate::replica::{Role, frame};

const TICK: Duration = Duration::from_millis(1);
const TICKS_PER_SECOND: usize = 1_000;

pub fn run(settings: &Settings) -> Outcome<()> {
    let mut producers = Vec::new();
    let mut waiters = Vec::new();
    for port in crate::ports(settings) {
        if settings.number("consumers") > 0 {
            let consumer = connect(port, Role::Consumer)?;
            thread::spawn(move || consume(&consumer));
        }

        let socket = connect(port, Role::Producer)?;
        let responses = socket.try_clone()?;
        let (due_times, sent) = channel();
        waiters.push(thread::spawn(move || await_responses(&responses, &sent)));
        producers.push((socket, due_times));
    }

    let records_per_batch = settings.number("rate") / TICKS_PER_SECOND;
    let batch_bytes = BATCH_HEADER_SIZE + records_per_batch * settings.number("bytes");
    let partitions = settings.number("partitions");
    let start = Instant::now();
    for tick in 0..settings.number("seconds") * TICKS_PER_SECOND {
        let due = start + TICK * tick as u32;
        thread::sleep(due.saturating_duration_since(Instant::now()));

        let partition = tick % partitions;
        let leader = partition % producers.len();
        let (socket, due_times) = &mut producers[leader];
        due_times.send(due)?;
        socket.write_all(&frame(&[batch(partition, batch_bytes)]))?;
    }
    drop(producers);

    let mut output = BufWriter::new(std::io::stdout().lock());
    for waiter in waiters {
        for latency in waiter.join().expect("no panic")? {
            for _ in 0..records_per_batch {
                writeln!(output, "{}", latency.as_micros())?;
            }
        }
    }
    Ok(())
}

fn connect(port: u16, role: Role) -> Outcome<TcpStream> {
    let mut socket = TcpStream::connect(("127.0.0.1", port))?;
    socket.set_nodelay(true)?;
    socket.write_all(&[role as u8])?;
    Ok(socket)
}

fn batch(partition: usize, bytes: usize) -> Bytes {
    let mut batch = Vec::with_capacity(bytes);
    batch.put_u32(bytes as u32);
    batch.put_u16(partition as u16);
    batch.resize(bytes, b'x');
    batch.into()
}

/// Returns the time from when each batch was due to its response.
fn await_responses(socket: &TcpStream, due_times: &Receiver<Instant>) -> Outcome<Vec<Duration>> {
    let mut responses = BufReader::new(socket);
    let mut buffer = Bytes::new();
    let mut latencies = Vec::new();
    for due in due_times {
        read_frame(&mut responses, &mut buffer)?;
        latencies.push(due.elapsed());
    }
    Ok(latencies)
}

fn consume(mut socket: &TcpStream) -> Outcome<()> {
    let mut responses = BufReader::new(socket);
    let mut buffer = Bytes::new();
    let fetch = frame(&[]);
    loop {
        socket.write_all(&fetch)?;
        read_frame(&mut responses, &mut buffer)?;
    }
}

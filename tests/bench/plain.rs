//! The machine's baseline cost: a process that only receives bytes and writes them to a file.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::{RECORD_BYTES, cpu};

/// What the process is called with.
pub const OPTION: &str = "--receive-and-write";
/// As much as a batch of the measured producer.
const PIECE: usize = 64 << 10;
/// A virtual machine gives freed memory back to its host after a while, and using it again costs
/// more than the write itself. The brokers pay that, so this must not inherit their pages.
const SETTLE: Duration = Duration::from_secs(15);

/// CPU-seconds per GB of such a process that is sent as much as `records` records.
pub fn cpu_per_gb(records: u64) -> f64 {
    std::thread::sleep(SETTLE);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("bound").port();
    let program = std::env::current_exe().expect("this program");
    let mut child = Command::new(program)
        .args([OPTION, &port.to_string()])
        .stdin(Stdio::piped())
        .spawn()
        .expect("this program starts");
    let (mut stream, _) = listener.accept().expect("it connects");
    let piece = vec![0x5a; PIECE];
    let mut left = records * RECORD_BYTES;
    while left > 0 {
        let now = left.min(PIECE as u64);
        stream.write_all(&piece[..usize::try_from(now).expect("small")]).expect("it receives");
        left -= now;
    }
    stream.shutdown(std::net::Shutdown::Write).expect("connected");
    let received = stream.read(&mut [0]).expect("it says when all is written");
    assert_eq!(received, 1, "it ended early");
    let spent: Duration = cpu(child.id());
    drop(child.stdin.take());
    child.wait().expect("it ends");
    spent.as_secs_f64() / ((records * RECORD_BYTES) as f64 / 1e9)
}

/// The process itself: it stays until its input ends, so that what it spent can be read.
pub fn receive_and_write(port: &str) {
    let port = port.parse().expect("a port");
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the bench listens");
    let path = std::env::temp_dir().join(format!("ottla-bench-{}", std::process::id()));
    let mut file = File::create(&path).expect("a file");
    let mut piece = vec![0; PIECE];
    while let Ok(read @ 1..) = stream.read(&mut piece) {
        file.write_all(&piece[..read]).expect("room on the disk");
    }
    stream.write_all(b".").expect("the bench waits");
    let _ = std::io::stdin().read(&mut [0]);
    std::fs::remove_file(path).expect("its own file");
}

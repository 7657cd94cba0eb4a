//! A client that writes its frames itself, so that it can ask what no library would.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ottla_node::zookeeper::jute::{Reader, Writer};
use ottla_tests::wait::Wait;

/// How long an answer may take.
const ANSWER_MAX: Duration = Duration::from_secs(20);

/// How long a server may take to serve, on a busy machine.
const START_MAX: Duration = Duration::from_secs(60);

/// A connection with a session.
pub struct Client {
    stream: TcpStream,
    next_xid: i32,
    pub session: i64,
    pub password: Vec<u8>,
    /// The last that was shown to it.
    pub zxid: i64,
}

/// A response's error and body, with the watch events that preceded it.
#[derive(Debug)]
pub struct Answer {
    pub events: Vec<Vec<u8>>,
    pub error: i32,
    pub body: Vec<u8>,
}

impl Client {
    /// Opens a session.
    pub fn new(address: SocketAddr) -> Self {
        Self::resume(address, 0, 0, &[0; 16]).expect("a session")
    }

    /// Connects, retrying until the server has started.
    pub fn until_served(address: SocketAddr) -> Self {
        let client = Wait::up_to(START_MAX).every_ms(20).find(|| {
            TcpStream::connect(address).ok()?;
            Self::resume(address, 0, 0, &[0; 16])
        });
        client.unwrap_or_else(|| panic!("{address} does not serve"))
    }

    /// Comes back to a session; `None` if it is over.
    pub fn resume(address: SocketAddr, zxid: i64, session: i64, password: &[u8]) -> Option<Self> {
        Self::met(Self::greet(address, zxid, session, password), zxid)
    }

    /// The first half of that: it is asked for.
    pub fn greet(address: SocketAddr, zxid: i64, session: i64, password: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(address).expect("it accepts");
        stream
            .set_read_timeout(Some(ANSWER_MAX))
            .expect("a timeout");
        let mut frame = Writer::default();
        frame
            .int(0)
            .long(zxid)
            .int(30_000)
            .long(session)
            .buffer(Some(password))
            .boolean(false);
        send(&mut stream, frame);
        stream
    }

    /// The second.
    pub fn met(mut stream: TcpStream, zxid: i64) -> Option<Self> {
        let answer = receive(&mut stream)?;
        let mut reader = Reader::new(&answer);
        assert_eq!(reader.int(), Ok(0));
        let _timeout = reader.int().expect("a timeout");
        let session = reader.long().expect("a session");
        let password = reader
            .buffer()
            .expect("a password")
            .unwrap_or_default()
            .to_vec();
        (session != 0).then_some(Self {
            stream,
            next_xid: 1,
            session,
            password,
            zxid,
        })
    }

    /// All znodes but ZooKeeper's own, with their data.
    pub fn tree(&mut self) -> BTreeMap<String, Option<Vec<u8>>> {
        let mut tree = BTreeMap::new();
        let mut left = vec![String::new()];
        while let Some(above) = left.pop() {
            let body = |path: &str| {
                let mut body = Writer::default();
                body.string(path).boolean(false);
                body
            };
            let children = self
                .ask(8, body(if above.is_empty() { "/" } else { &above }))
                .expect("an answer");

            // It may have gone meanwhile.
            let names =
                Reader::new(&children.body).vector(|reader| reader.string().map(str::to_owned));
            for name in names
                .unwrap_or_default()
                .into_iter()
                .filter(|name| name != "zookeeper")
            {
                let path = format!("{above}/{name}");
                let data = self.ask(4, body(&path)).expect("an answer");
                let data = Reader::new(&data.body)
                    .buffer()
                    .ok()
                    .flatten()
                    .map(<[u8]>::to_vec);
                tree.insert(path.clone(), data);
                left.push(path);
            }
        }
        tree
    }

    /// Waits for the next event, while nothing is asked.
    pub fn event(&mut self) -> Option<Vec<u8>> {
        receive(&mut self.stream)
    }

    /// Asks, and waits for the answer. `None` when the server ends the connection instead.
    pub fn ask(&mut self, op: i32, body: Writer) -> Option<Answer> {
        // Pings have a number of their own.
        let xid = if op == 11 { -2 } else { self.next_xid };
        self.next_xid += 1;
        let mut frame = Writer::default();
        frame.int(xid).int(op).append(body);
        send(&mut self.stream, frame);

        let mut events = Vec::new();
        loop {
            let answer = receive(&mut self.stream)?;
            let mut reader = Reader::new(&answer);
            let header = (reader.int(), reader.long(), reader.int());
            let (Ok(of), Ok(zxid), Ok(error)) = header else {
                panic!("no header: {answer:?}")
            };
            let body = answer[16..].to_vec();
            if of == -1 {
                events.push(body);
                continue;
            }

            assert_eq!(of, xid, "answers keep their order");
            self.zxid = self.zxid.max(zxid);
            return Some(Answer {
                events,
                error,
                body,
            });
        }
    }
}

fn send(stream: &mut TcpStream, frame: Writer) {
    let frame = frame.into_bytes();
    let mut bytes = u32::try_from(frame.len())
        .expect("short")
        .to_be_bytes()
        .to_vec();
    bytes.extend(frame);
    // A server that has closed says so when it is read from.
    let _ = stream.write_all(&bytes);
}

fn receive(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut frame = vec![0; usize::try_from(u32::from_be_bytes(length)).expect("a length")];
    stream.read_exact(&mut frame).ok()?;
    Some(frame)
}

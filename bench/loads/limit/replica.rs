//! One of three nodes that pass batches on as Kafka's leaders and followers do.
//!
//! A frame is its length, an envelope as long as a small request's headers, and batches. A batch
//! begins with its length and its partition. A connection begins with a byte for its [`Role`].

use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::io::IoSlice;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::task::{LocalSet, spawn_local};

use crate::common::{Outcome, Settings};
use crate::log::Log;
use crate::syncs::Syncer;

pub const ENVELOPE_BYTES: usize = 100;
const READ_BYTES: usize = 256 << 10;

/// The kind of client that has opened a connection.
#[derive(Clone, Copy, Debug)]
pub enum Role {
    Producer,
    Follower,
    Consumer,
}

#[derive(Default)]
struct Node {
    /// The beginning of each log's path.
    prefix: String,
    logs: HashMap<u16, Log>,
    followers: Vec<Follower>,
    consumer: Option<UnboundedSender<Bytes>>,
    /// The batches that a follower still lacks, and the count of those before them.
    unreplicated: VecDeque<Produced>,
    replicated: usize,
    journal: Option<Syncer>,
    /// The count of led batches that are on this node's disk.
    synced: usize,
}

struct Follower {
    batches: UnboundedSender<Bytes>,
    /// The count of batches that it has.
    copied: usize,
}

struct Produced {
    batch: Bytes,
    producer: Rc<OwnedWriteHalf>,
}

type Shared = Rc<RefCell<Node>>;

/// The receiving half of a connection.
struct Frames {
    socket: OwnedReadHalf,
    buffer: BytesMut,
}

pub fn serve(settings: &Settings) -> Outcome<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let own_port = settings.number("port") as u16;
    let node = Rc::new(RefCell::new(Node {
        prefix: format!("{}/{own_port}-", settings.text("folder")),
        journal: crate::journal(settings)?,
        ..Node::default()
    }));

    LocalSet::new().block_on(&runtime, async {
        let listener = TcpListener::bind(("127.0.0.1", own_port)).await?;
        for port in crate::ports(settings) {
            if port != own_port {
                spawn_local(follow(Rc::clone(&node), port));
            }
        }
        loop {
            let (socket, _) = listener.accept().await?;
            spawn_local(serve_connection(Rc::clone(&node), socket));
        }
    })
}

/// Returns a frame that holds these batches.
pub fn frame(batches: &[Bytes]) -> Vec<u8> {
    let length = ENVELOPE_BYTES + batches.iter().map(Bytes::len).sum::<usize>();
    let mut frame = Vec::with_capacity(4 + length);
    frame.put_u32(length as u32);
    frame.put_bytes(0, ENVELOPE_BYTES);
    for batch in batches {
        frame.put_slice(batch);
    }
    frame
}

async fn follow(node: Shared, leader_port: u16) -> Outcome<()> {
    let socket = loop {
        match TcpStream::connect(("127.0.0.1", leader_port)).await {
            Ok(socket) => break socket,
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    };
    let (mut frames, mut writer) = halves(socket)?;
    writer.write_u8(Role::Follower as u8).await?;

    let fetch = frame(&[]);
    loop {
        writer.write_all(&fetch).await?;
        let mut batches = frames.next().await?;
        let mut syncs = Vec::new();
        while !batches.is_empty() {
            let length = (&batches[..]).get_u32() as usize;
            syncs.extend(node.borrow_mut().append(&batches.split_to(length))?);
        }
        for sync in syncs {
            _ = sync.await;
        }
    }
}

async fn serve_connection(node: Shared, mut socket: TcpStream) -> Outcome<()> {
    let role = socket.read_u8().await?;
    let (mut frames, mut writer) = halves(socket)?;
    if role == Role::Producer as u8 {
        let producer = Rc::new(writer);
        loop {
            let batch = frames.next().await?;
            let Some(sync) = node.borrow_mut().lead(batch, &producer)? else {
                node.borrow_mut().synced += 1;
                continue;
            };
            let node = Rc::clone(&node);
            spawn_local(async move {
                _ = sync.await;
                node.borrow_mut().synced += 1;
                node.borrow_mut().release()
            });
        }
    }

    let (batches, mut waiting) = unbounded_channel();
    let mut follower = None;
    if role == Role::Follower as u8 {
        let followers = &mut node.borrow_mut().followers;
        follower = Some(followers.len());
        followers.push(Follower { batches, copied: 0 });
        println!("The node has a follower.");
    } else {
        node.borrow_mut().consumer = Some(batches);
    }

    // A fetch says that its sender has all that was sent to it.
    let mut sent = Vec::new();
    loop {
        frames.next().await?;
        if let Some(follower) = follower {
            node.borrow_mut().followers[follower].copied += sent.len();
            node.borrow_mut().release()?;
        }
        sent.clear();
        if waiting.recv_many(&mut sent, usize::MAX).await == 0 {
            return Ok(());
        }
        writer.write_all(&frame(&sent)).await?;
    }
}

fn halves(socket: TcpStream) -> Outcome<(Frames, OwnedWriteHalf)> {
    crate::tune(&socket)?;
    let (socket, writer) = socket.into_split();
    let buffer = BytesMut::with_capacity(READ_BYTES);
    Ok((Frames { socket, buffer }, writer))
}

impl Frames {
    /// Returns the batches of the next frame.
    async fn next(&mut self) -> Outcome<Bytes> {
        loop {
            if let Ok(length) = (&self.buffer[..]).try_get_u32()
                && self.buffer.len() >= 4 + length as usize
            {
                let frame = self.buffer.split_to(4 + length as usize).freeze();
                return Ok(frame.slice(4 + ENVELOPE_BYTES..));
            }

            self.buffer.reserve(READ_BYTES / 4);
            if self.socket.read_buf(&mut self.buffer).await? == 0 {
                return Err("the connection has ended".into());
            }
        }
    }
}

impl Node {
    /// Returns the end of the batch's sync, if the node syncs.
    fn append(&mut self, batch: &[u8]) -> Outcome<Option<oneshot::Receiver<()>>> {
        let partition = (&batch[4..]).get_u16();
        if !self.logs.contains_key(&partition) {
            let log = Log::create(&format!("{}{partition}", self.prefix))?;
            self.logs.insert(partition, log);
        }
        let log = self.logs.get_mut(&partition).ok_or("no log")?;
        log.append(&[IoSlice::new(batch)])?;
        Ok(self.journal.as_ref().map(|journal| {
            let (waiter, synced) = oneshot::channel();
            log.sync(journal, batch, Box::new(waiter));
            synced
        }))
    }

    /// Appends a produced batch, and offers it to the followers.
    fn lead(
        &mut self,
        batch: Bytes,
        producer: &Rc<OwnedWriteHalf>,
    ) -> Outcome<Option<oneshot::Receiver<()>>> {
        let sync = self.append(&batch)?;
        for follower in &self.followers {
            follower.batches.send(batch.clone())?;
        }
        let producer = Rc::clone(producer);
        self.unreplicated.push_back(Produced { batch, producer });
        Ok(sync)
    }

    /// Releases the batches that this node has synced, and that both followers have.
    fn release(&mut self) -> Outcome<()> {
        let copied = self
            .followers
            .iter()
            .map(|it| it.copied)
            .fold(self.synced, usize::min);

        for Produced { batch, producer } in self.unreplicated.drain(..copied - self.replicated) {
            producer.try_write(&frame(&[]))?;
            if let Some(consumer) = &self.consumer {
                _ = consumer.send(batch);
            }
        }
        self.replicated = copied;
        Ok(())
    }
}

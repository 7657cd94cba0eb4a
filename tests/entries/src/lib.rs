//! Every way that bytes of others come in, as a function of any bytes: it panics where something is
//! wrong.
//!
//! `cargo xtask fuzz` has libFuzzer look for such bytes; the test `fuzz` tries a slice of random
//! ones.

#![warn(unreachable_pub)]

mod arguments;
mod batches;
mod broker;
mod fill;
mod journal;
mod messages;
mod patterns;
mod properties;
mod recovery;
mod remote;
mod requests;
mod shell;
mod stores;
mod tokens;
mod websocket;
mod zookeeper;

pub use self::broker::Broker;
pub use self::fill::empty;

/// An entry, by its name.
pub type Entry = (&'static str, fn(&[u8]));

pub const ENTRIES: &[Entry] = &[
    ("messages", messages::run),
    ("batches", batches::run),
    ("recovery", recovery::run),
    ("journal", journal::run),
    ("remote", remote::run),
    ("requests", requests::run),
    ("controller", requests::run_controller),
    ("sessions", requests::run_sessions),
    ("groups", requests::run_groups),
    ("transactions", requests::run_transactions),
    ("shares", requests::run_shares),
    ("properties", properties::run),
    ("patterns", patterns::run),
    ("arguments", arguments::run),
    ("shell", shell::run),
    ("websocket", websocket::run),
    ("zookeeper", zookeeper::run),
    ("der", stores::run_der),
    ("pkcs12", stores::run_pkcs12),
    ("jks", stores::run_jks),
    ("pem", stores::run_pem),
    ("jwt", tokens::run_jwt),
];

/// Bytes as choices, as long as there are some; then all of them are zero.
struct Choices<'a>(&'a [u8]);

impl<'a> Choices<'a> {
    fn is_over(&self) -> bool {
        self.0.is_empty()
    }

    fn byte(&mut self) -> u8 {
        let Some((&first, rest)) = self.0.split_first() else {
            return 0;
        };
        self.0 = rest;
        first
    }

    fn below(&mut self, bound: usize) -> usize {
        let choice = if bound > 256 {
            self.number::<2>()
        } else {
            u64::from(self.byte())
        };
        usize::try_from(choice).unwrap_or(0) % bound.max(1)
    }

    fn one_in(&mut self, chances: usize) -> bool {
        self.below(chances) == chances - 1
    }

    fn number<const N: usize>(&mut self) -> u64 {
        (0..N).fold(0, |number, _| number << 8 | u64::from(self.byte()))
    }

    fn bytes(&mut self, count: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(count.min(self.0.len()));
        self.0 = rest;
        taken
    }

    /// A sample with up to three changes, or now and then all the bytes that are left.
    fn changed(&mut self, sample: &[u8]) -> Vec<u8> {
        if self.one_in(8) {
            return self.bytes(usize::MAX).to_vec();
        }

        let mut bytes = sample.to_vec();
        for _ in 0..self.below(4) {
            let start = self.below(bytes.len());
            let end = bytes.len().min(start + 1 + self.below(16));
            match self.below(8) {
                0 => bytes.truncate(start),
                1 => _ = bytes.drain(start..end),
                2 => _ = bytes.splice(start..start, bytes[start..end].repeat(self.below(200))),
                3 => _ = bytes.splice(start..end, self.bytes(end - start).iter().copied()),
                _ => bytes
                    .iter_mut()
                    .skip(start)
                    .take(1)
                    .for_each(|byte| *byte = self.byte()),
            }
        }
        bytes
    }
}

//! Any bytes as a log directory's journal. A replay writes no more than the entries, or refuses.

use crc_fast::{CrcAlgorithm, checksum};
use ottla_log::{LogStore as _, MemoryStore, journal, partition_metadata};
use ottla_protocol::Uuid;

use super::Choices;

const DIR: &str = "data/t-0";
const SEGMENT: &str = "data/t-0/00000000000000000000.log";
const TOPIC_ID: Uuid = Uuid([7; 16]);
const SALT: u64 = 1 << 63;
const PAGE_BYTES: usize = 4 << 10;

pub(crate) fn run(input: &[u8]) {
    let mut choices = Choices(input);
    let half_bytes = PAGE_BYTES as u64;
    let mut file = [
        *b"OTTLAJ\0\x01",
        SALT.to_be_bytes(),
        half_bytes.to_be_bytes(),
    ]
    .concat();
    file.extend(crc(half_bytes, &[]));
    for half in 1..=2 {
        file.resize(half * PAGE_BYTES, 0);
        (0..choices.below(4)).for_each(|_| file.extend(frame(&mut choices)));
    }

    file.resize(3 * PAGE_BYTES, 0);
    let mut store = MemoryStore::default();
    store.create_dir(DIR).expect("memory");
    partition_metadata::write(&mut store, DIR, TOPIC_ID).expect("memory");
    let before = choices.bytes(100);
    store.write_replacing(SEGMENT, before).expect("memory");
    store
        .write_replacing(&journal::path("data"), &choices.changed(&file))
        .expect("memory");

    let replayed = journal::replay(&mut store, "data");
    let after = store.read(SEGMENT).expect("the segment stays");
    let restored_bytes = replayed
        .ok()
        .flatten()
        .map_or(0, |replayed| replayed.restored_bytes as usize);
    assert!(
        restored_bytes > 0 || after == before,
        "a refusal changes nothing"
    );
    assert!(
        (before.len()..=before.len() + restored_bytes).contains(&after.len()),
        "a replay leaves no hole"
    );
}

/// Returns a frame of any entries, with a valid checksum.
fn frame(choices: &mut Choices<'_>) -> Vec<u8> {
    let generation = choices.below(3) as u64;
    let position = choices.number::<1>();
    let size = choices.below(100);
    let batches = choices.bytes(size);
    let length = |bytes: &[u8]| (bytes.len() as u32).to_be_bytes();
    let entry = [
        &TOPIC_ID.0[..],
        &[0; 12],
        &position.to_be_bytes(),
        &length(batches),
        batches,
    ]
    .concat();
    let entries = if choices.one_in(4) {
        choices.changed(&entry)
    } else {
        entry
    };

    [
        &(generation ^ SALT).to_be_bytes()[..],
        &length(&entries),
        &crc(generation, &entries),
        &entries,
    ]
    .concat()
}

fn crc(number: u64, bytes: &[u8]) -> [u8; 4] {
    let covered = [&SALT.to_be_bytes(), &number.to_be_bytes(), bytes].concat();
    (checksum(CrcAlgorithm::Crc32Iscsi, &covered) as u32).to_be_bytes()
}

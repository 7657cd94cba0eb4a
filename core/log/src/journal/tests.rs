use ottla_protocol::Uuid;

use super::*;
use crate::tests::{DIR, append, batch, fresh, now, small};
use crate::{MemoryStore, partition_metadata};

const ID: TopicIdPartition = TopicIdPartition {
    topic_id: Uuid([7; 16]),
    partition: 0,
};

#[derive(Clone)]
struct Disk {
    store: MemoryStore,
    log: Log<MemoryStore>,
    writer: Writer<<MemoryStore as LogStore>::File>,
}

fn log_dir() -> &'static str {
    DIR.rsplit_once('/').unwrap().0
}

impl Disk {
    /// Has one synced batch, and three in the journal.
    fn new() -> Self {
        let (mut store, mut log) = fresh(small());
        partition_metadata::write(&mut store, DIR, ID.topic_id).unwrap();
        append(&mut log, &mut store, &batch(1, 10, 0), 0);
        let mut writer = Writer::create(&mut store, log_dir(), 1 << 13, 5).unwrap();
        writer.grown(&mut store).unwrap();
        assert!(writer.grow(&mut store).unwrap());
        let mut disk = Self { store, log, writer };
        (0..3).for_each(|_| disk.journal());
        disk
    }

    fn journal(&mut self) {
        let Self { store, log, writer } = self;
        let at = log.log_end_offset_metadata().at;
        append(log, store, &batch(1, 10, 0), 0);
        let appended = log.appended_since(store, at).unwrap();
        writer.add(store, ID, Some(&appended)).unwrap();
        writer.write(store).unwrap();
    }

    fn truncated(mut self) -> Self {
        self.log.truncate_to(&mut self.store, now(0), 1).unwrap();
        self
    }

    fn segment(&mut self) -> Vec<u8> {
        self.store.read(&format!("{DIR}/{:020}.log", 0)).unwrap()
    }

    fn restored_bytes(&mut self) -> Result<u64, LogError> {
        Ok(replay(&mut self.store, log_dir())?.unwrap().restored_bytes)
    }

    fn live(&mut self) -> usize {
        reader::read(self.store.read(&path(log_dir())).unwrap().into())
            .unwrap()
            .live
            .values()
            .flatten()
            .count()
    }
}

#[test]
fn a_lost_or_zeroed_tail_is_restored() {
    let whole = Disk::new().segment();
    for (kept, is_zeroed) in
        (whole.len() / 4..whole.len()).flat_map(|kept| [(kept, false), (kept, true)])
    {
        let mut disk = Disk::new();
        let file = disk.log.segments[0].log;
        disk.store.truncate(&file, kept as u64).unwrap();
        disk.store
            .write_at(
                &file,
                kept as u64,
                &vec![0; usize::from(is_zeroed) * (whole.len() - kept)],
            )
            .unwrap();
        disk.restored_bytes().unwrap();
        assert!(disk.segment() == whole, "{kept} bytes");
    }
}

#[test]
fn entries_reach_neither_a_released_log_nor_another_topic() {
    let mut released = Disk::new().truncated();
    let mut recreated = released.clone();
    released.writer.add(&mut released.store, ID, None).unwrap();
    released.writer.write(&mut released.store).unwrap();
    partition_metadata::write(&mut recreated.store, DIR, Uuid([8; 16])).unwrap();
    assert_eq!(
        [released.restored_bytes(), recreated.restored_bytes()],
        [Ok(0), Ok(0)]
    );
}

#[test]
fn a_log_that_another_program_has_continued_is_refused_unchanged() {
    for rolls in [false, true] {
        let mut disk = Disk::new().truncated();
        if rolls {
            disk.log.roll(&mut disk.store, now(0), 1).unwrap();
        }
        append(&mut disk.log, &mut disk.store, &batch(1, 25, 0), 0);

        let before = disk.segment();
        assert!(
            disk.restored_bytes()
                .unwrap_err()
                .to_string()
                .contains("another program")
        );
        assert!(disk.segment() == before);
    }
}

#[test]
fn entries_are_not_restored_past_the_start_of_the_next_segment() {
    let mut disk = Disk::new().truncated();
    disk.log.roll(&mut disk.store, now(0), 1).unwrap();
    let before = disk.segment();
    assert_eq!(disk.restored_bytes(), Ok(0));
    assert!(disk.segment() == before);
}

#[test]
fn a_reused_half_shows_none_of_its_older_frames() {
    let mut disk = Disk::new();
    for live in [4, 2] {
        disk.writer.erase_other_half(&mut disk.store).unwrap();
        disk.writer.switch_halves();
        disk.journal();
        assert_eq!(disk.live(), live);
    }
}

#[test]
fn no_damage_before_the_last_frame_goes_unnoticed() {
    let mut whole = Disk::new().truncated();
    let bytes = whole.store.read(&path(log_dir())).unwrap();
    for at in (0..28).chain(HEADER_BYTES..HEADER_BYTES + whole.writer.used / 3 * 2) {
        let mut disk = whole.clone();
        disk.store
            .write_at(disk.writer.file(), at, &[bytes[at as usize] ^ 1])
            .unwrap();
        let replayed = replay(&mut disk.store, log_dir());
        assert!(
            !replayed.is_ok_and(|replayed| replayed.unwrap().doubts.is_empty()),
            "byte {at}"
        );
    }

    whole
        .store
        .truncate(whole.writer.file(), HEADER_BYTES + whole.writer.used)
        .unwrap();
    assert_eq!(
        replay(&mut whole.store, log_dir())
            .unwrap()
            .unwrap()
            .doubts
            .len(),
        1
    );
    assert!(whole.segment() == Disk::new().segment());
}

#[test]
fn entries_without_a_folder_are_reported() {
    let mut disk = Disk::new().truncated();
    let id_file = format!("{DIR}/partition.metadata");
    disk.store.write_replacing(&id_file, b"damaged").unwrap();
    assert!(
        disk.restored_bytes()
            .unwrap_err()
            .to_string()
            .contains("Repair this first")
    );
    disk.store.remove(&id_file).unwrap();
    assert!(replay(&mut disk.store, log_dir()).unwrap().unwrap().doubts[0].contains("no folder"));
}

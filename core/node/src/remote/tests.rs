use std::ops::Range;

use bytes::Bytes;
use ottla_base::ids::TopicIdPartition;
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_log::{
    FetchIsolation, LeaderEpochs, Log, LogConfig, LogStore as _, MemoryStore, OpenLog,
    ProducerState, Retention,
};
use ottla_protocol::Uuid;
use ottla_record::{BatchBuilder, BatchOptions, Compressors, batches};

use super::cache::{Cache, Unready};
use super::log::RemoteLog;
use super::reader::{RemoteReadParams, RemoteReader};
use super::segment::State;
use super::*;

const MIB: usize = 1 << 20;

/// A log whose closed segments are all remote.
struct Scene {
    disk: MemoryStore,
    log: Log<MemoryStore>,
    remote: RemoteLog,
    objects: Vec<SegmentFiles<Bytes>>,
    cache: Cache,
    now: Instant,
    loads: usize,
}

fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
    let mut epochs = LeaderEpochs::default();
    entries
        .iter()
        .for_each(|(epoch, offset)| _ = epochs.assign(*epoch, *offset));
    epochs
}

fn segment(id: usize, offsets: Range<i64>, entries: &[(i32, i64)]) -> RemoteSegment {
    RemoteSegment {
        id: Uuid::from_u128(id as u128),
        topic: "t".into(),
        partition: TopicIdPartition {
            topic_id: Uuid::ONE,
            partition: 3,
        },
        size: 10 * (offsets.end - offsets.start) as u64,
        max_timestamp: offsets.end - 1,
        offsets,
        epochs: epochs(entries),
        custom_metadata: None,
        has_aborts: false,
        lost_offsets: Vec::new(),
        committed_later: Vec::new(),
        producers_at_start: None,
        state: State::CopyFinished,
        tiered_at: Some(7),
        checksums: None,
    }
}

impl Scene {
    /// Each batch has two records, whose timestamps are their offsets.
    fn new(config: LogConfig, batches: impl IntoIterator<Item = (i64, usize)>, end: i64) -> Self {
        let mut disk = MemoryStore::new();
        let now = Now::default();
        let options = OpenLog {
            dir: "t-3".into(),
            config,
            log_start_offset: 0,
            recovery_point: 0,
            high_watermark: 0,
            clean_shutdown: false,
            has_others: true,
        };
        let (mut log, _) = Log::open(&mut disk, now, options).unwrap();

        for (base_offset, size) in batches {
            let mut batch = BatchBuilder::new(BatchOptions {
                base_offset,
                partition_leader_epoch: 0,
                ..Default::default()
            });
            batch.append(base_offset, None, Some(&vec![0; size]), &[]);
            batch.append(base_offset + 1, None, None, &[]);
            log.append_as_follower(&mut disk, now, 0, &batch.build(&Compressors::default()))
                .unwrap();
        }

        log.roll(&mut disk, now, end).unwrap();
        let mut remote = RemoteLog::default();
        let mut objects = Vec::new();
        for offsets in Vec::from_iter(log.closed_segments().map(|(its, _)| its)) {
            let SegmentFiles { records, indexes } =
                log.segment_files(&mut disk, offsets.clone()).unwrap();
            let records = disk.read_slice(&records).unwrap();
            remote.apply(SegmentEvent::Added(RemoteSegment {
                size: records.len() as u64,
                ..segment(objects.len(), offsets, &[(0, 0)])
            }));
            objects.push(SegmentFiles { records, indexes });
        }

        log.restore(
            &mut disk,
            now,
            epochs(&[(0, 0)]),
            ProducerState::starting_at(end),
        )
        .unwrap();
        Self {
            disk,
            log,
            remote,
            objects,
            cache: Cache::new(12 << 20),
            now: Instant(0),
            loads: 0,
        }
    }

    /// Only metadata, for a log whose local records begin at 100.
    fn with(own: &[(i32, i64)], segments: impl IntoIterator<Item = RemoteSegment>) -> Self {
        let mut scene = Self::new(LogConfig::default(), [], 0);
        scene
            .log
            .restore(
                &mut scene.disk,
                Now::default(),
                epochs(own),
                ProducerState::starting_at(100),
            )
            .unwrap();
        segments
            .into_iter()
            .for_each(|it| scene.remote.apply(SegmentEvent::Added(it)));
        scene
    }

    fn attempt<T>(
        &mut self,
        read: impl FnOnce(RemoteReader<'_, MemoryStore>, &mut MemoryStore) -> T,
    ) -> T {
        let outcome = read(
            RemoteReader {
                log: &self.log,
                remote: &self.remote,
                cache: &mut self.cache,
                now: self.now,
            },
            &mut self.disk,
        );

        for load in std::mem::take(&mut self.cache.loads) {
            let SegmentFiles { records, indexes } =
                &self.objects[load.segment.id.as_u128() as usize];
            let within = |position: u64| records.len().min(position as usize);
            let content = load.run("the object", |piece| match piece {
                Piece::Index(index) => Ok(indexes[index as usize].clone()),
                Piece::Records { positions, .. } => {
                    Ok(records.slice(within(positions.start)..within(positions.end)))
                }
            });
            self.cache.loaded(self.now, &load, content);
            self.loads += 1;
        }
        outcome
    }

    fn wait<T>(
        &mut self,
        mut read: impl FnMut(RemoteReader<'_, MemoryStore>, &mut MemoryStore) -> Result<T, Unready>,
    ) -> Result<T, Unready> {
        let mut attempts = (0..100).map(|_| {
            self.now = self.now.plus_ms(500);
            self.attempt(&mut read)
        });
        attempts
            .find(|it| !matches!(it, Err(Unready::Loading)))
            .expect("the read ends")
    }

    /// The base offset of the batch that a read begins with.
    fn read(&mut self, offset: i64) -> Result<Option<i64>, Unready> {
        let read = self.wait(|mut reader, disk| {
            reader.read(
                disk,
                RemoteReadParams::batch_at(offset, FetchIsolation::HighWatermark),
            )
        })?;
        Ok(read.map(|it| batches(&it.bytes).next().unwrap().unwrap().base_offset))
    }
}

#[test]
fn any_offset_and_time_is_found_across_gaps_sparse_indexes_and_huge_batches() {
    for index_interval_bytes in [4_096, 1 << 30] {
        let config = LogConfig {
            segment_bytes: 20 << 20,
            index_interval_bytes,
            ..Default::default()
        };
        let mut scene = Scene::new(
            config,
            (0..30).map(|it| (3 * it, if it == 4 { 9 * MIB } else { MIB })),
            95,
        );
        let mut rng = Rng::from_seed(1);
        for offset in (0..30).map(|_| rng.below(95) as i64).chain(0..95) {
            let base = Some((offset + 1) / 3 * 3).filter(|it| *it < 90);
            assert_eq!(scene.read(offset), Ok(base), "{offset}");
        }

        for time in [0, 13, 35, 36, 70, 88, 89] {
            let mut from = 0;
            let found = scene
                .wait(|mut reader, _| reader.find(&Compressors::default(), time, &mut from))
                .unwrap();
            assert_eq!(found.map(|it| it.offset), (time..89).find(|it| it % 3 < 2));
        }
    }
}

#[test]
fn no_damaged_or_missing_byte_makes_a_reader_skip_records() {
    let mut scene = Scene::new(LogConfig::default(), (0..4).map(|it| (2 * it, 1)), 8);
    let whole = scene.objects[0].records.clone();
    for (at, mask) in (0..whole.len()).flat_map(|at| [0, 1, 2, 4, 128].map(|mask| (at, mask))) {
        let mut damaged = whole.to_vec();
        if mask == 0 {
            damaged.truncate(at);
        } else {
            damaged[at] ^= mask;
        }

        scene.objects[0].records = damaged.into();
        scene.cache = Cache::new(1);
        for offset in [0, 2, 4, 6] {
            match scene.read(offset) {
                Err(Unready::Failed(sentence)) => {
                    assert!(sentence.contains("is damaged"), "{sentence}");
                }
                read => assert_eq!(read, Ok(Some(offset)), "byte {at} ^ {mask}"),
            }
        }
    }
}

#[test]
fn an_index_that_would_hide_records_is_not_uploaded() {
    let scene = Scene::new(
        LogConfig::default(),
        [(0, 5_000), (2, 5_000), (4, 5_000)],
        6,
    );
    let SegmentFiles { records, indexes } = &scene.objects[0];
    let segment = RemoteSegment {
        size: records.len() as u64,
        producers_at_start: Some(ProducerState::starting_at(0).into()),
        ..segment(0, 0..6, &[(0, 0)])
    };
    let is_uploaded = |index: Index, bytes: &[u8]| {
        let mut indexes = indexes.clone();
        indexes[index as usize] = Bytes::copy_from_slice(bytes);
        let read = |positions: Range<u64>| {
            Ok(records.slice(positions.start as usize..positions.end as usize))
        };
        segment.check_files("the segment", &indexes, read).is_ok()
    };

    let mut offsets = indexes[Index::Offsets as usize].to_vec();
    assert!(is_uploaded(Index::Offsets, &offsets));
    // The entry for the batch of the offsets 2 and 3 now names offset 1.
    offsets[3] ^= 2;
    assert!(!is_uploaded(Index::Offsets, &offsets));
    let invented = ottla_log::AbortedTxn {
        producer_id: 1,
        first_offset: 0,
        last_offset: 4,
        last_stable_offset: 5,
    };
    assert!(!is_uploaded(Index::Aborts, &invented.to_array()));
}

#[test]
fn the_batches_behind_a_damaged_one_stay_readable() {
    let mut scene = Scene::new(
        LogConfig::default(),
        (0..4).map(|number| (2 * number, 1)),
        8,
    );
    let mut damaged = scene.objects[0].records.to_vec();
    let end_of_second = damaged.len() / 2;
    damaged[end_of_second - 1] ^= 1;
    scene.objects[0].records = damaged.into();
    assert_eq!(
        [6, 4, 2, 0].map(|offset| scene.read(offset).ok()),
        [Some(Some(6)), Some(Some(4)), None, Some(Some(0))]
    );
}

#[test]
fn more_readers_than_fit_take_turns_and_load_each_chunk_once() {
    let config = LogConfig {
        segment_bytes: 100_000,
        ..Default::default()
    };
    let mut scene = Scene::new(config, (0..24).map(|it| (2 * it, 24_000)), 48);
    scene.cache = Cache::new(200_000);

    let mut readers = Vec::from_iter((0..6).map(|it| 8 * it..8 * it + 8));
    for _ in 0..20 {
        for left in readers.iter_mut().filter(|it| it.start < it.end) {
            let extent = RemoteReadParams::batch_at(left.start, FetchIsolation::HighWatermark);
            left.start += 2 * i64::from(
                scene
                    .attempt(|mut reader, disk| reader.read(disk, extent))
                    .is_ok(),
            );
        }
    }
    assert!(readers.iter().all(Range::is_empty), "{readers:?}");
    assert_eq!(scene.loads, 6);
}

#[test]
fn overlapping_unfinished_and_diverged_copies_count_each_offset_once() {
    let Scene { log, remote, .. } = Scene::with(
        &[(0, 0), (2, 60)],
        [
            segment(1, 0..40, &[(0, 0)]),
            segment(2, 30..70, &[(0, 30)]),
            segment(3, 70..90, &[(1, 70)]),
            RemoteSegment {
                state: State::CopyStarted,
                ..segment(4, 55..100, &[(0, 55), (2, 60)])
            },
            segment(5, 55..100, &[(0, 55), (2, 60)]),
            RemoteSegment {
                state: State::CopyStarted,
                ..segment(6, 100..120, &[(2, 100)])
            },
        ],
    );

    let stretches = remote
        .stretches(&log, 0)
        .map(|(offsets, it)| (offsets, it.id.as_u128()));
    assert_eq!(
        Vec::from_iter(stretches),
        [(0..40, 1), (40..60, 2), (60..100, 5)]
    );
    assert_eq!(remote.size(&log), 1_000);

    let retained = [(-1, 451), (-1, 450), (40, -1), (20, -1)]
        .map(|(ms, bytes)| remote.retained_from(&log, Retention { ms, bytes }, 100));
    assert_eq!(retained, [0, 40, 40, 60]);
    assert_eq!(remote.obsolete(&log).count(), 0);
}

#[test]
fn retention_by_size_counts_no_bytes_that_may_lie_in_the_deleted_segment() {
    // Nearly all bytes of the second copy may lie below 57.
    let copies = [
        segment(1, 0..57, &[(0, 0)]),
        segment(2, 42..80, &[(0, 42)]),
        segment(3, 80..100, &[(0, 80)]),
    ];
    let Scene { log, remote, .. } = Scene::with(&[(0, 0)], copies);
    let retained =
        [300, 200].map(|bytes| remote.retained_from(&log, Retention { ms: -1, bytes }, 100));
    assert_eq!(retained, [0, 80]);
}

#[test]
fn missing_segments_move_the_log_start_only_with_proof_of_their_deletion() {
    for (trimmed_to, is_deleted, first) in [(0, false, 0), (0, true, 10), (70, false, 70)] {
        let mut scene = Scene::with(
            &[(0, trimmed_to)],
            [
                segment(1, 10..40, &[(0, 10)]),
                segment(2, 70..100, &[(0, 70)]),
            ],
        );

        if is_deleted {
            let old @ RemoteSegment { id, partition, .. } = segment(3, 0..20, &[(0, 0)]);
            scene.remote.apply(SegmentEvent::Added(old));
            scene.remote.apply(SegmentEvent::Updated {
                partition,
                id,
                state: State::DeleteStarted,
                custom_metadata: None,
            });
        }
        assert_eq!(scene.remote.first_offset(&scene.log), first);
    }
}

#[test]
fn lost_epochs_are_those_of_the_latest_line() {
    let segments = [
        segment(1, 0..50, &[(0, 0)]),
        segment(2, 50..100, &[(1, 50)]),
        segment(3, 30..100, &[(0, 30), (2, 45)]),
    ];
    let scene = Scene::with(&[], segments);
    assert_eq!(
        scene.remote.lost_epochs(&scene.log),
        Some(epochs(&[(0, 0), (2, 45)]))
    );
}

#[test]
fn a_truncation_below_the_local_log_keeps_the_log_start() {
    let Scene {
        mut log, mut disk, ..
    } = Scene::with(&[(0, 0)], []);
    log.truncate_to(&mut disk, Now::default(), 60).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (0, 0));
}

#[test]
fn events_are_read_back_and_may_be_repeated() {
    use State::*;
    let written = RemoteSegment {
        checksums: Some([1, 2, 3, 4, 5]),
        ..segment(1, 5..9, &[(1, 5), (4, 7)])
    };
    let mut remote = RemoteLog::default();

    for (state, after) in [
        (CopyFinished, None),
        (CopyStarted, Some(CopyStarted)),
        (DeleteStarted, Some(DeleteStarted)),
        (CopyFinished, Some(DeleteStarted)),
        (CopyStarted, Some(DeleteStarted)),
        (DeleteFinished, None),
    ] {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        let compressors = Compressors::default();
        written.append_to(&mut batch, state, 1, 0);
        let batch = batches(&batch.build(&compressors)).next().unwrap().unwrap();
        remote.apply(
            SegmentEvent::decode(
                &batch
                    .records(&compressors)
                    .unwrap()
                    .next()
                    .unwrap()
                    .unwrap(),
            )
            .unwrap(),
        );

        assert_eq!(
            remote.segments.values().next().cloned(),
            after.map(|state| RemoteSegment {
                state,
                ..written.clone()
            })
        );
    }
}

//! The events of captured tables give the same rows after compaction.

use ottla_base::change_events::{CHANGE_HEADER, ChangeKind, TABLE_HEADER};
use ottla_base::rng::Rng;
use ottla_base::tree::BTreeMap;

use super::*;

const COLUMNS: [&str; 2] = ["large", "larger"];

/// Two tables that share a topic, as a reader of all its events has them.
#[derive(Debug, Default, PartialEq)]
struct Tables {
    /// By table and key, the offset of the event that has given each column and the rest of a row.
    rows: BTreeMap<(Bytes, Bytes), [Option<i64>; 3]>,
    keyless: Vec<(Bytes, i64)>,
    marks: Vec<i64>,
}

impl Tables {
    fn of(events: &[Record]) -> Self {
        let mut tables = Self::default();
        for event in events {
            let [table, kind] = [0, 1].map(|at| event.headers[at].value.clone().unwrap());
            let key = (table.clone(), event.key.clone().unwrap_or_default());
            match ChangeKind::parse(&kind) {
                ChangeKind::Row => _ = tables.rows.insert(key, [Some(event.offset); 3]),
                ChangeKind::Delete => _ = tables.rows.remove(&key),
                ChangeKind::Partial(lacked) => {
                    let row = tables.rows.entry(key).or_default();
                    for at in (0..3).filter(|at| COLUMNS.get(*at) != Some(&lacked)) {
                        row[at] = Some(event.offset);
                    }
                }
                ChangeKind::Keyless => tables.keyless.push((table, event.offset)),
                ChangeKind::Truncate => {
                    tables.rows.retain(|(own, _), _| *own != table);
                    tables.keyless.retain(|(own, _)| *own != table);
                }
                ChangeKind::Mark => tables.marks.push(event.offset),
                ChangeKind::Restart => tables = Self::default(),
            }
        }
        tables
    }
}

fn draw_batch(rng: &mut Rng) -> Batch {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for _ in 0..=rng.below(4) {
        let kind = match rng.below(100) {
            0 => ChangeKind::Restart,
            1..4 => ChangeKind::Truncate,
            4..7 => ChangeKind::Mark,
            7..15 => ChangeKind::Keyless,
            15..30 => ChangeKind::Delete,
            30..70 => ChangeKind::Partial(COLUMNS[rng.below(2) as usize]),
            _ => ChangeKind::Row,
        };
        let table = rng.below(2).to_string();
        let key = format!("{table}.{}", rng.below(4));
        let has_key = !matches!(kind, ChangeKind::Mark | ChangeKind::Restart);
        let kind = kind.to_text();
        let headers = [(TABLE_HEADER, &table), (CHANGE_HEADER, &kind)]
            .map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
        builder.append(100, has_key.then_some(key.as_bytes()), Some(b"e"), &headers);
    }
    Batch::read(&builder.build(&Compressors::default())).unwrap()
}

#[test]
fn random_events_keep_their_rows_and_nothing_else() {
    for seed in 0..40 {
        let mut rng = Rng::from_seed(seed);
        let (mut store, mut log) = fresh(LogConfig {
            has_change_events: true,
            ..config()
        });
        let mut written = Vec::new();
        for round in 0..60 {
            let end = log.log_end_offset();
            put_batch(&mut log, &mut store, &draw_batch(&mut rng));
            let all = records(&log, &mut store).into_iter();
            written.extend(all.filter(|event| event.offset >= end));
            if rng.chance(1, 4) {
                let keys_max = 1 + rng.below(12) as usize;
                let limits = CleanerLimits { keys_max, ..LIMITS };
                clean_with(&mut log, &mut store, round * 300, limits);
                let kept = Tables::of(&records(&log, &mut store));
                assert_eq!(kept, Tables::of(&written), "seed {seed}");
            }
        }

        for at in [100_000, 200_000] {
            clean(&mut log, &mut store, at);
        }
        let kept = records(&log, &mut store);
        let tables = Tables::of(&written);
        assert_eq!(Tables::of(&kept), tables, "seed {seed}");
        // A row has a whole event and two partial ones, and a restart and two truncates may stay.
        let needed = 3 * tables.rows.len() + tables.keyless.len() + tables.marks.len() + 3;
        assert!(kept.len() <= needed, "seed {seed}");
        let is_delete = |event: &Record| event.headers[1].value.as_deref() == Some(b"delete");
        assert!(!kept.iter().any(is_delete), "seed {seed}");
    }
}

//! A log without new records keeps its deadline.

use super::*;

#[test]
fn a_deleted_value_and_then_its_key_leave_a_quiet_log() {
    let (mut store, mut log) = fresh(LogConfig {
        max_compaction_lag_ms: 5_000,
        cleans_when_idle: true,
        ..config()
    });
    let records = [("a", Some("1")), ("b", Some("2")), ("a", None)];
    let batch = keyed(BatchOptions::default(), &records, 100);
    append(&mut log, &mut store, &batch, 100);
    log.set_high_watermark(3);

    log.roll_for_deadline(&mut store, now(4_000)).unwrap();
    assert_eq!(bases(&log), [0]);
    for at in [6_000, 20_000] {
        log.roll_for_deadline(&mut store, now(at)).unwrap();
        assert_eq!(bases(&log), [0, 3]);
    }

    clean(&mut log, &mut store, 20_000);
    assert_eq!(offsets(&log, &mut store), [1, 2]);
    assert!(!log.has_expired_tombstones(20_999) && log.has_expired_tombstones(21_000));
    clean(&mut log, &mut store, 21_000);
    assert_eq!(offsets(&log, &mut store), [1]);
    assert!(!log.has_expired_tombstones(1 << 50));
}

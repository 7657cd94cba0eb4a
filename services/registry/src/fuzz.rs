//! The parsers of this crate, as functions of any bytes.

use bytes::Bytes;
use ottla_state_topic::{ConsumerRecord, Record, State as _};

use crate::{Request, Scene, Store};

/// The fuzz targets, by names that are unique in the workspace. A target panics if it finds a bug.
pub const ENTRIES: &[(&str, fn(&[u8]))] = &[("registry", registry)];

/// Runs each line as a request, `METHOD TARGET BODY`, or as a record of the topic, `KEY\tVALUE`.
fn registry(bytes: &[u8]) {
    let mut store = Store::default();
    for line in String::from_utf8_lossy(bytes).lines() {
        if let Some((key, value)) = line.split_once('\t') {
            store.apply(stored(0, Record::new(key.to_owned(), value.to_owned())));
            continue;
        }

        let mut words = line.splitn(3, ' ');
        let [method, target, body] = [(); 3].map(|()| words.next().unwrap_or_default());
        let Ok(request) = Request::parse(method, target, Bytes::from(body.to_owned())) else {
            continue;
        };
        let request = store.without_alias(request);
        let (.., skipped) = store.counts();
        _ = (
            request.needs(),
            store.knows_answer(&request),
            store.subjects_in_question(&request),
        );

        let records = store
            .answer(&request, &Scene::default())
            .unwrap_or_default()
            .records;
        for record in records {
            store.apply(stored(0, record));
        }
        assert_eq!(
            store.counts().2,
            skipped,
            "it cannot read its own record: {:?}",
            store.warnings()
        );
    }
}

/// Wraps a record as a consumer would get it at this offset.
pub fn stored(offset: i64, Record { key, value, .. }: Record) -> ConsumerRecord {
    ConsumerRecord {
        topic: "_schemas".into(),
        partition: 0,
        offset,
        timestamp: 0,
        log_append_time: false,
        key: Some(key),
        value,
        headers: Vec::new(),
        leader_epoch: 0,
    }
}

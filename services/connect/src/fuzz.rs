//! Fuzz targets for this crate's parsers.

use bytes::Bytes;
use ottla_connect_api::{Catalogue, Properties};

use crate::group::Protocol;
use crate::group::protocol::{Assignment, Member};
use crate::passwords::PasswordKeys;
use crate::rest::{Request, route};
use crate::stores::{State, offset_file};

/// The fuzz targets, with names that are unique in the workspace. A target panics on a bug.
#[rustfmt::skip]
pub const ENTRIES: &[(&str, fn(&[u8]))] = &[
    ("connect-group", group),
    ("connect-offset-file", offsets),
    ("connect-records", records),
    ("connect-request", request),
];

fn group(bytes: &[u8]) {
    if let Some(member) = Member::decode(bytes) {
        assert_eq!(
            Member::decode(&member.encode(Protocol::Sessioned)),
            Some(member)
        );
    }
    Assignment::decode(bytes);
}

fn offsets(bytes: &[u8]) {
    if let Some(entries) = offset_file::decode(Bytes::copy_from_slice(bytes)) {
        assert_eq!(
            offset_file::decode(offset_file::encode(entries.iter())),
            Some(entries)
        );
    }
}

/// Applies each line, read as `KEY VALUE`, to every store.
fn records(bytes: &[u8]) {
    let mut state = State::default();
    for (offset, line) in (0..).zip(bytes.split(|byte| *byte == b'\n')) {
        let mut parts = line.splitn(2, |byte| *byte == b' ');
        let key = parts.next().unwrap_or_default();
        let value = parts.next();
        _ = state.config.apply(offset, key, value);
        state.status.apply(key, value);
        state.offsets.apply(key, value);
    }

    for job in &state.config.jobs() {
        assert!(state.config.version(job).is_some());
    }
    _ = state.offsets.of("a").list();
}

/// Routes a REST request, read as `METHOD TARGET BODY`.
fn request(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let mut words = text.splitn(3, ' ');
    let [method, target, body] = [(); 3].map(|()| words.next().unwrap_or_default());
    _ = route(&Request::new(method, target, body.to_owned()));
    PasswordKeys::for_connector(&Catalogue::default(), &Properties::new()).hide(target, body);
}

#[cfg(test)]
mod tests {
    use ottla_base::rng::Rng;

    use super::*;
    use crate::job::Job;

    #[test]
    fn no_parser_panics_on_mutated_input() {
        let last = Assignment {
            assigned: [Job::connector("a"), Job::task("a", 0)].into(),
            ..Assignment::default()
        };
        let entry = Bytes::from("{}");
        let samples = [
            Member {
                last: Some(last),
                ..Member::default()
            }
            .encode(Protocol::Sessioned),
            offset_file::encode([(&entry, &entry)].into_iter()),
            Bytes::from(
                "connector-a {\"properties\":{}}\ntask-a-0 {\"properties\":{}}\ncommit-a {\"tasks\":1}\n[\"a\",{}] {}",
            ),
            Bytes::from(
                r#"PATCH /connectors/%EA%B0%80/offsets?a=b {"offsets":[{"partition":{"a":"x://가:b@c?pwd=나"}}]}"#,
            ),
        ];

        let mut rng = Rng::from_seed(1);
        for ((_, entry), sample) in ENTRIES.iter().zip(samples) {
            for _ in 0..2_000 {
                let mut bytes = sample.to_vec();
                for _ in 0..rng.below(4) {
                    let [to, from] = [(); 2].map(|()| rng.below(bytes.len() as u64) as usize);
                    bytes[to] = if rng.chance(1, 2) {
                        bytes[from]
                    } else {
                        rng.next_u64() as u8
                    };
                }
                entry(&bytes);
                entry(&bytes[..rng.below(bytes.len() as u64) as usize]);
            }
        }
    }
}

//! Between [`Change`](super::Change) and the records of Apache Kafka, which has a set for each
//! kind of group.

mod read;
mod write;

pub(crate) use read::decode;
pub(crate) use write::encode;

use super::{GroupKind, MemberState};

/// The only assignment setting that a streams group records.
const STANDBY_REPLICAS: &str = "num.standby.replicas";

/// Returns a member state's code in a record: streams groups count from 1, the others from 0.
fn state_code(kind: GroupKind, state: MemberState) -> i8 {
    state as i8 + i8::from(kind == GroupKind::Streams)
}

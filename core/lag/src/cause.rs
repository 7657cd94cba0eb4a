//! [`Cause`]: the reason for a status, as data and in words.

use serde::{Deserialize, Serialize};

/// The reason for a consumer group's lag status on a partition, such as stalled commits or a
/// growing lag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Cause {
    /// The lag is no more than the allowed lag.
    CaughtUp,
    /// The committed offset advances, and the lag has not been growing for long.
    KeepingUp,
    /// Records are unread, but have not waited long enough to count as a fault.
    Waiting,
    /// The lag never fell within the window.
    Growing { from: i64, to: i64 },
    /// All commits of the window have this offset.
    Stalled { offset: i64 },
    /// The last commit is older than the window is long.
    Stopped { silent_seconds: i64 },
    /// The group had members, and has none now.
    NoMembers,
    /// The offset went back, and has not yet returned to its earlier value.
    Rewound { from: i64, to: i64 },
    /// The log start offset is this many records past the committed offset.
    Deleted { records: i64 },
    /// The group has reached the last stable offset, where an open transaction blocks it.
    OpenTransaction { last_stable_offset: i64 },
    /// The leader is unreachable, so the log end offset is unknown.
    LeaderUnreachable,
    /// The group has committed no offset.
    NoOffsets,
    /// The group reads, but its oldest unread record is this old.
    Behind { seconds: i64 },
    /// A member owns the partition and has committed nothing, while this many records have arrived.
    NeverCommitted { records: i64 },
    /// The group's members read only other topics.
    NotSubscribed,
    /// The group is one of very many without members, so its partitions are not evaluated.
    Inactive,
}

impl Cause {
    /// Explains a consumer group's lag status to the user, in one or two English sentences.
    pub fn english(&self) -> String {
        match *self {
            Self::CaughtUp => "The group has caught up.".into(),
            Self::KeepingUp => "The group is reading, and its lag is not growing steadily.".into(),
            Self::Waiting => "Records are waiting, but not yet long enough to call it a fault.".into(),
            Self::Growing { from, to } => format!(
                "The group does not keep up: its lag went from {} to {} and never fell.",
                with_commas(from),
                with_commas(to)
            ),
            Self::Stalled { offset } => {
                format!("The consumer is alive but stuck: it stays at offset {offset} while records wait.")
            }
            Self::Stopped { silent_seconds } => {
                format!(
                    "Records are waiting, and the last commit was {} ago.",
                    duration_in_english(silent_seconds)
                )
            }
            Self::Inactive => {
                "The group is one of many inactive ones, so only its total lag is known.".into()
            }
            Self::NoMembers => "Records are waiting, and the group has no members left.".into(),
            Self::Rewound { from, to } => {
                format!("The offset went back from {from} to {to}, so records are read again.")
            }
            Self::Deleted { records: 1 } => "1 record was deleted before the group read it.".into(),
            Self::Deleted { records } => {
                format!("{} records were deleted before the group read them.", with_commas(records))
            }
            Self::OpenTransaction { last_stable_offset } => format!(
                "A transaction is open at offset {last_stable_offset}. A read_committed consumer waits there \
                 until it ends."
            ),
            Self::LeaderUnreachable => {
                "The partition's leader cannot be reached, so the lag is unknown.".into()
            }
            Self::Behind { seconds } => format!(
                "The group is too slow: its oldest unread record has waited {}.",
                duration_in_english(seconds)
            ),
            Self::NeverCommitted { records } => format!(
                "A member has this partition but has never committed, while its log grew by {}.",
                with_commas(records)
            ),
            Self::NotSubscribed => {
                "No member subscribes to this topic any more. If that is intended, delete its offsets.".into()
            }
            Self::NoOffsets => "The group has not committed an offset yet.".into(),
        }
    }

    /// Explains the cause in one or two Korean sentences.
    pub fn korean(&self) -> String {
        match *self {
            Self::CaughtUp => "다 따라잡았습니다.".into(),
            Self::KeepingUp => "읽고 있으며, 랙이 계속 늘지는 않습니다.".into(),
            Self::Waiting => {
                "읽지 않은 레코드가 있지만, 아직 문제로 볼 만큼 오래되지 않았습니다.".into()
            }
            Self::Growing { from, to } => format!(
                "쓰는 속도를 따라가지 못합니다. 랙이 한 번도 줄지 않았습니다({} → {}).",
                with_commas(from),
                with_commas(to)
            ),
            Self::Stalled { offset } => {
                format!(
                    "컨슈머는 살아 있지만, 읽을 레코드가 있는데도 오프셋 {offset}에 멈춰 있습니다."
                )
            }
            Self::Stopped { silent_seconds } => {
                let silent = format_duration(silent_seconds, ["일", "시간", "분", "초"]);
                format!("읽을 레코드가 있는데 {silent} 동안 커밋이 없습니다.")
            }
            Self::Inactive => "활동이 없는 그룹이 많아서, 이 그룹은 전체 랙만 계산합니다.".into(),
            Self::NoMembers => "읽을 레코드가 있는데 그룹에 남은 멤버가 없습니다.".into(),
            Self::Rewound { from, to } => {
                format!("오프셋이 뒤로 돌아가({from} → {to}) 레코드를 다시 읽습니다.")
            }
            Self::Deleted { records } => {
                format!(
                    "레코드 {}개가 읽기 전에 삭제되었습니다.",
                    with_commas(records)
                )
            }
            Self::OpenTransaction { last_stable_offset } => format!(
                "오프셋 {last_stable_offset}에 트랜잭션이 열려 있습니다. read_committed 컨슈머는 \
                 트랜잭션이 끝날 때까지 여기서 기다립니다."
            ),
            Self::LeaderUnreachable => "파티션의 리더에 연결할 수 없어 랙을 알 수 없습니다.".into(),
            Self::Behind { seconds } => format!(
                "읽는 속도가 느립니다. 가장 오래된 레코드가 {}째 기다립니다.",
                format_duration(seconds, ["일", "시간", "분", "초"])
            ),
            Self::NeverCommitted { records } => format!(
                "레코드 {}개가 들어오는 동안 이 파티션의 멤버가 한 번도 커밋하지 않았습니다.",
                with_commas(records)
            ),
            Self::NotSubscribed => {
                "이 토픽을 구독하는 멤버가 없습니다. 의도한 것이라면 오프셋을 삭제하세요.".into()
            }
            Self::NoOffsets => "아직 커밋한 오프셋이 없습니다.".into(),
        }
    }
}

/// Formats a count with thousands separators, such as `20,000`.
pub fn with_commas(count: i64) -> String {
    match count {
        ..1_000 => count.to_string(),
        _ => format!("{},{:03}", with_commas(count / 1_000), count % 1_000),
    }
}

/// Formats a number of seconds for people, such as `95 s` or `12 min`.
pub fn duration_in_english(seconds: i64) -> String {
    format_duration(seconds, [" days", " h", " min", " s"])
}

/// Formats a duration in the largest unit that fits into it at least twice. The array holds the
/// suffixes for days, hours, minutes and seconds.
fn format_duration(seconds: i64, [days, hours, minutes, of_seconds]: [&str; 4]) -> String {
    let units = [(86_400, days), (3_600, hours), (60, minutes)];
    let (length, unit) = units
        .into_iter()
        .find(|(length, _)| seconds >= 2 * length)
        .unwrap_or((1, of_seconds));
    format!("{}{unit}", seconds / length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_and_times_are_written_for_people() {
        assert_eq!(
            [999, 1_000, 20_005].map(with_commas),
            ["999", "1,000", "20,005"]
        );
        assert_eq!(with_commas(i64::MAX), "9,223,372,036,854,775,807");
        assert_eq!(
            [119, 120, 7_200, 200_000].map(duration_in_english),
            ["119 s", "2 min", "2 h", "2 days"]
        );
    }
}

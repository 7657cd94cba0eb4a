//! The texts that stand in several places.

use super::{Text, t};

pub const ACKS_BEGIN: Text = t(
    "팔로워 둘이 잠깐 멈춥니다",
    "Both followers stall for a moment",
);
pub const ACKS_END: Text = t("acks=1은 \"paid\"를 잃었습니다", "acks=1 lost \"paid\"");
pub const ACKS_KILLED: Text = t("리더가 죽었습니다", "The leader died");
pub const ACKS_WRITTEN: Text = t(
    "\"paid\"는 리더에만 있습니다",
    "Only the leader has \"paid\"",
);
pub const ALL_LESSONS: Text = t("레슨 목록", "All lessons");
pub const BROKER_DOWN: Text = t("꺼짐", "down");
pub const CLOSE: Text = t("닫기", "Close");
pub const CLUSTER: Text = t("클러스터", "Cluster");
pub const DONE: Text = t("완료", "done");
pub const FOLLOWER: Text = t("팔로워", "follower");
pub const GROUPS: Text = t("그룹", "Groups");
pub const IS_OPEN: Text = t(
    "트랜잭션이 아직 열려 있습니다",
    "a transaction is still open",
);
pub const LAG: Text = t("랙", "lag");
pub const LEADER: Text = t("리더", "leader");
pub const LESSONS: Text = t("레슨", "Lessons");
pub const LOG_END: Text = t("로그 끝", "log end");
pub const LOST_COUNT: Text = t("유실 {0}", "lost: {0}");
pub const LOST_RECORD: Text = t("잃은 레코드", "lost record");
pub const MORE: Text = t("더 보기", "More");
pub const NO_GROUP: Text = t("아직 그룹이 없습니다", "No group yet");
pub const NO_INSTANCE: Text = t("맡은 인스턴스 없음", "no instance");
pub const NO_LEADER: Text = t("리더 없음", "no leader");
pub const NO_REPLICA: Text = t("복제본 없음", "no replica");
pub const NO_TOPIC: Text = t("아직 토픽이 없습니다", "No topic yet");
pub const NOTHING_SAID: Text = t(
    "아직 오간 메시지가 없습니다. 토픽을 만들고 레코드를 쓰면 여기에 나옵니다.",
    "No messages yet. Create a topic and produce to it.",
);
pub const OFFLINE: Text = t("{0}에 리더가 없습니다", "{0} has no leader");
pub const OFFLINE_WHY: Text = t("쓰기와 읽기가 멈췄습니다", "no writes, no reads");
pub const OWN_LESSON: Text = t("내 레슨", "Your lesson");
pub const PAR: Text = t("명령 {0}개 (권장 {1}개)", "commands: {0} (par {1})");
pub const PARTITION: Text = t("파티션", "partition");
pub const READS_UP_TO: Text = t(
    "read_committed도 오프셋 {0} 앞까지 읽습니다",
    "read_committed reads on to offset {0}",
);
pub const RECORDS: Text = t("레코드", "records");
pub const RELOAD: Text = t("새로 고침", "Reload");
pub const RESTART: Text = t("처음부터 다시", "Start over");
pub const SO_MANY: Text = t("{1}개 중 {0}개", "{0} of {1}");
pub const SPACE_TIME: Text = t("시공간", "Space-time");
pub const STEP_PRODUCE: Text = t("쓰기", "Produce");
pub const STEP_TOPIC: Text = t("토픽 만들기", "Create a topic");
pub const STEPS: Text = t("명령 모음", "Sample commands");
pub const TERMINAL: Text = t("터미널", "Terminal");
pub const TITLE: Text = t("Ottla 플레이그라운드", "Ottla playground");
pub const WAITS_AT: Text = t(
    "read_committed는 오프셋 {0}에서 기다립니다",
    "read_committed waits at offset {0}",
);

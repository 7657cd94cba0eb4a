//! A partition's records in the page cache and on the disk, and the copies that a fetch makes.

use super::{OFFSETS_MAX, entry, model, offset, remark};
use crate::observations::{CachedLog, Observations};
use crate::parts::{Card, Phrase};
use crate::{Machines, nodes};

pub(super) fn draw(world: &Machines, topic: &str, observations: &Observations) -> Vec<Card> {
    let Some(log) = CachedLog::of(world, topic) else {
        return Vec::new();
    };
    let boxes = [
        process(world, &log),
        page_cache(world, &log, observations),
        disk(&log),
    ];
    vec![
        Card::group("boxes stages", boxes),
        Card::group("boxes", fetch_paths(observations.fetched_bytes)),
        model(
            "이 탭의 커널은 브로커가 요청(fsync)할 때만 디스크에 씁니다. Linux는 약 30초 뒤에 스스로 씁니다. 읽은 바이트 수는 실제 값이고, 복사 횟수는 Linux를 본뜬 것입니다.",
            "This tab's kernel writes to the disk only when the broker asks (fsync); Linux does so by itself after about 30 s. The bytes read are real, and their copies are counted as Linux makes them.",
        ),
    ]
}

fn process(world: &Machines, log: &CachedLog) -> Card {
    let title = Phrase::new("브로커 프로세스", "Broker process");
    if nodes::brokers(world).any(|(id, host)| id == log.broker && host.node().is_some()) {
        Card::new("box", title, Phrase::new("실행 중", "running")).with([remark(
            "파일 끝에 덧붙이고 바로 응답합니다.",
            "Appends to a file, and answers at once.",
        )])
    } else {
        Card::new("box dead", title, Phrase::new("꺼짐", "down"))
    }
}

fn page_cache(world: &Machines, log: &CachedLog, observations: &Observations) -> Card {
    let lost = &observations.lost_offsets;
    let end = log
        .batches
        .last()
        .map_or(0, |batch| batch.offsets.end)
        .max(lost.end);
    let unsynced: Vec<_> = log.unsynced().collect();
    let class = |at: &i64| match (lost.contains(at), unsynced.contains(at)) {
        (true, _) => "lost",
        (_, true) => "read",
        _ => "kept",
    };
    // Only a power loss leaves nothing of the broker's last process.
    let is_off =
        nodes::brokers(world).any(|(id, host)| id == log.broker && host.last_node().is_none());
    let shown = ((end - OFFSETS_MAX).max(0)..end).filter(|at| !is_off || lost.contains(at));
    let cells = shown.map(|at| offset(class(&at), at));
    let (frame, note) = if is_off {
        (
            "box dead",
            Phrase::new("전원이 꺼져 비어 있음", "empty, without power"),
        )
    } else {
        ("box", Phrase::new("커널의 메모리", "the kernel's memory"))
    };
    let lost = lost.end - lost.start;
    let unsynced = unsynced.len();
    let state = match lost {
        0 if unsynced == 0 => remark(
            "디스크에 없는 레코드는 없습니다.",
            "The disk lacks no record.",
        ),
        0 => remark(
            format!("{unsynced}개는 아직 여기에만 있습니다."),
            format!("{unsynced} are only here so far."),
        ),
        _ => remark(
            format!("{lost}개가 전원과 함께 사라졌습니다."),
            format!("{lost} went with the power."),
        ),
    };

    Card::new(frame, Phrase::new("페이지 캐시", "Page cache"), note)
        .with([Card::group("offsets", cells), state])
}

fn disk(log: &CachedLog) -> Card {
    let synced = log.batches.iter().filter(|batch| batch.is_synced);
    let end = synced.map(|batch| batch.offsets.end).max().unwrap_or(0);
    let cells = ((end - OFFSETS_MAX).max(0)..end).map(|at| offset("kept", at));
    let state = match end {
        0 => remark("아직 쓴 것이 없습니다.", "Nothing is written yet."),
        _ => remark("전원이 나가도 남습니다.", "These outlive a power loss."),
    };
    Card::new(
        "box",
        Phrase::new("디스크", "Disk"),
        Phrase::new("순차 쓰기", "written in sequence"),
    )
    .with([Card::group("offsets", cells), state])
}

fn fetch_paths(bytes: usize) -> [Card; 2] {
    let copied = |times: usize| {
        let total = times * bytes;
        let title = Phrase::new(
            format!("CPU가 복사한 양: {total} B"),
            format!("Copied by the CPU: {total} B"),
        );
        entry(
            if bytes > 0 { "fresh" } else { "" },
            title,
            format!("= {times} × {bytes} B"),
        )
    };

    let note = |korean: &str, english: &str| Phrase::new(korean, english);
    [
        Card::new(
            "box",
            "read + write",
            note("보통의 서버", "an ordinary server"),
        )
        .with([
            remark(
                "페이지 캐시 → 프로세스의 버퍼 → 소켓 버퍼 → 네트워크 카드",
                "page cache → the process's buffer → socket buffer → network card",
            ),
            copied(2),
        ]),
        Card::new(
            "box agreed",
            "sendfile",
            note("TLS 없는 Kafka: 제로 카피", "Kafka without TLS: zero-copy"),
        )
        .with([
            remark("페이지 캐시 → 네트워크 카드", "page cache → network card"),
            copied(0),
        ]),
    ]
}

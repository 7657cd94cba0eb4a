//! The ranges of offsets in which a program has counted words, and the same program for Spark.

use super::{OFFSETS_MAX, entry, offset, remark};
use crate::View;
use crate::headline::truncate_text;
use crate::observations::Observations;
use crate::parts::{Card, Phrase};

/// The lines from `reader =` on are shown.
const SPARK: &str = include_str!("../../../../libs/lake/examples/spark_words.py");
const WORDS_SHOWN: usize = 8;

pub(super) fn draw(view: &View, topic: &str, file: &str, observations: &Observations) -> Vec<Card> {
    let log = view
        .topics
        .iter()
        .find(|shown| shown.name == topic)
        .and_then(|topic| topic.partitions.first()?.led());
    let end = log.map_or(0, |log| log.log_end_offset);
    let own = Card::group(
        "column-of",
        [
            ranges(topic, end, observations),
            checkpoint(file, observations),
        ],
    );
    vec![Card::group("boxes", [own, spark()])]
}

fn ranges(topic: &str, end: i64, observations: &Observations) -> Card {
    let mut start = 0;
    let mut groups = Vec::new();
    let mut add = |title: Phrase, class: &str, offsets: std::ops::Range<i64>| {
        let shown = offsets.start.max(end - OFFSETS_MAX)..offsets.end.min(end);
        if !shown.is_empty() {
            let cells = Card::group("offsets", shown.map(|at| offset(class, at)));
            groups.push(Card::new("range", "", title).with([cells]));
        }
    };

    for &batch_end in &observations.batch_ends {
        add(
            format!("[{start}, {batch_end})").into(),
            "read",
            start..batch_end,
        );
        start = batch_end;
    }

    add(Phrase::new("다음 배치", "next batch"), "", start..end);
    Card::new(
        "box",
        topic,
        Phrase::new(
            "배치 하나는 오프셋 구간 하나",
            "a batch is a range of offsets",
        ),
    )
    .with([Card::group("ranges", groups)])
}

fn checkpoint(file: &str, observations: &Observations) -> Card {
    let name = file.rsplit('/').next().unwrap_or(file);
    let Some(checkpoint) = observations
        .checkpoint
        .as_ref()
        .filter(|checkpoint| checkpoint.offset > 0)
    else {
        return Card::new("box", name, "").with([remark(
            "오프셋 0부터 시작합니다.",
            "The program begins at offset 0.",
        )]);
    };

    let counts = checkpoint.counts.iter().take(WORDS_SHOWN);
    let counts = counts.map(|(word, count)| entry("", truncate_text(word), count.to_string()));
    let next = checkpoint.offset;
    Card::new(
        "box",
        name,
        Phrase::new(
            format!("오프셋 {next}부터 이어 갑니다"),
            format!("resumes at offset {next}"),
        ),
    )
    .with([Card::group("counts", counts)])
}

fn spark() -> Card {
    let lines = SPARK
        .lines()
        .skip_while(|line| !line.starts_with("reader ="))
        .filter(|line| !line.is_empty());
    let note = Phrase::new(
        "실제 서버(ottla up)에서 실행합니다. 이 탭에는 Java가 없습니다",
        "runs on a real server (ottla up); this tab has no Java",
    );
    Card::new("box", Phrase::new("Spark로는", "In Spark"), note).with([Card::group(
        "listing",
        lines.map(|line| Card::new("code-line", line, "")),
    )])
}

//! The Streams tab, apart from its rendering: its sentence, and the records that it marks.

use crate::caption::Caption;
use crate::draw::shorten;
use crate::i18n::{Lang, t};
use crate::playground::{ApplicationView, CellView, SubtopologyView, TaskView, TopicView, View};

/// The latest record to pass between two subtopologies through a topic, as shown in the Streams
/// diagram: its key, and the partitions that it went from and to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Crossing<'a> {
    pub key: &'a str,
    /// The partition of the task that wrote it.
    pub from: usize,
    pub to: usize,
}

/// Finds a topic by name in the playground's view of the cluster.
pub fn topic<'a>(view: &'a View, name: &str) -> Option<&'a TopicView> {
    view.topics.iter().find(|topic| topic.name == name)
}

/// Returns a topic's number of partitions, or 0 if it does not exist.
pub fn partitions(view: &View, name: &str) -> usize {
    topic(view, name).map_or(0, |topic| topic.partitions.len())
}

/// Returns a partition's newest records for display, as its leader's log has them. `name` is the
/// topic.
pub fn cells<'a>(view: &'a View, name: &str, partition: usize) -> &'a [CellView] {
    topic(view, name)
        .and_then(|topic| topic.partitions.get(partition)?.led())
        .map_or(&[], |log| &log.cells)
}

/// Returns a sub-topology's number of tasks: one for each partition of its largest source topic.
pub fn task_count(view: &View, part: &SubtopologyView) -> usize {
    part.sources
        .iter()
        .map(|name| partitions(view, name))
        .max()
        .unwrap_or(0)
}

/// Returns the subtopology's task for this partition, if there is one.
pub fn task(part: &SubtopologyView, partition: usize) -> Option<&TaskView> {
    part.tasks
        .iter()
        .find(|task| task.partition as usize == partition)
}

/// Returns, for each partition of a subtopology, the Streams instance that runs its task, or `None`
/// if the task is unassigned.
pub fn owners(view: &View, part: &SubtopologyView) -> Vec<Option<u8>> {
    (0..task_count(view, part))
        .map(|at| task(part, at).map(|task| task.instance))
        .collect()
}

/// Tells whether the Streams application both writes and reads `topic`.
pub fn is_between(application: &ApplicationView, topic: &String) -> bool {
    let parts = || application.subtopologies.iter();
    parts().any(|subtopology| subtopology.outputs.contains(topic))
        && parts().any(|subtopology| subtopology.sources.contains(topic))
}

/// Traces the newest record in the repartition topic `name`, so that the diagram can show its key
/// moving between partitions. The writing task is guessed from an input record with the same
/// timestamp. Returns `None` if the record has no key, or no single task matches.
pub fn crossing<'a>(view: &'a View, writer: &SubtopologyView, name: &str) -> Option<Crossing<'a>> {
    let last = |to| {
        Some((
            to,
            cells(view, name, to)
                .iter()
                .rfind(|cell| !cell.is_marker())?,
        ))
    };
    let (to, cell) = (0..partitions(view, name))
        .filter_map(last)
        .max_by_key(|(_, cell)| cell.timestamp)?;
    let mut writers = (0..task_count(view, writer)).filter(|from| {
        let mut inputs = writer
            .sources
            .iter()
            .flat_map(|source| cells(view, source, *from));
        inputs.any(|input| input.timestamp == cell.timestamp)
    });

    let from = writers.next()?;
    if writers.next().is_some() {
        return None;
    }
    Some(Crossing {
        key: cell.key.as_ref()?,
        from,
        to,
    })
}

/// Builds the caption that describes the most recently started Streams application, or says that
/// there is none.
pub fn caption(lang: Lang, view: &View) -> Caption {
    let (sentence, numbers) = match view.applications.first() {
        Some(application) => application_caption(lang, view, application),
        None => (
            lang.fill(
                t(
                    "실행 중인 Streams 애플리케이션이 없습니다",
                    "No Streams application is running",
                ),
                &[],
            ),
            String::new(),
        ),
    };
    Caption { sentence, numbers }
}

/// Returns the caption's sentence and detail line for a Streams application.
fn application_caption(lang: Lang, view: &View, it: &ApplicationView) -> (String, String) {
    let parts = || it.subtopologies.iter();
    let mut sources = parts().flat_map(|part| &part.sources);
    if let Some(name) = sources.find(|name| topic(view, name).is_none() && !is_between(it, name)) {
        return (
            lang.fill(
                t("{0} 토픽을 기다립니다", "Waiting for the topic {0}"),
                &[name],
            ),
            String::new(),
        );
    }

    let tasks = parts().flat_map(|part| (0..task_count(view, part)).map(move |at| (part, at)));
    let orphans = tasks.clone().filter(|(part, at)| task(part, *at).is_none());
    let orphans: Vec<_> = orphans
        .map(|(part, at)| format!("{}_{at}", part.id))
        .collect();
    if !orphans.is_empty() {
        return (
            lang.fill(
                t(
                    "태스크가 인스턴스를 기다립니다",
                    "Tasks are waiting for an instance",
                ),
                &[],
            ),
            shorten(&orphans.join(", "), 24),
        );
    }

    // A store's first key seldom changes, so the sentence can be read.
    let gathered = tasks
        .clone()
        .filter(|(part, _)| part.sources.iter().any(|name| is_between(it, name)));
    let mut keys = gathered.filter_map(|(part, at)| {
        let store = task(part, at)?.stores.first()?;
        Some((part.id, at, store.rows.first()?))
    });

    match keys.next() {
        Some((id, at, row)) => (
            lang.fill(
                t(
                    "\"{0}\" 레코드는 모두 {1로} 갑니다",
                    "Every \"{0}\" goes to {1}",
                ),
                &[&shorten(&row.key, 16), &format!("P{at}")],
            ),
            lang.fill(
                t(
                    "그래서 태스크 {0이} 혼자 처리합니다",
                    "so task {0} alone handles it",
                ),
                &[&format!("{id}_{at}")],
            ),
        ),
        None => (
            lang.fill(
                t("{0이} 실행 중입니다", "{0} is running"),
                &[&shorten(&it.id, 28)],
            ),
            lang.fill(
                t("태스크 {0}개 · 인스턴스 {1}개", "{0 task} · {1 instance}"),
                &[&tasks.count(), &it.instances.len()],
            ),
        ),
    }
}

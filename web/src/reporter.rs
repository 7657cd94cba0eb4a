//! [`Reporter`]: sends the page the changes since the last report.

use std::mem::take;

use ottla_playground::Playground;
use wasm_bindgen::JsValue;
use web_sys::DedicatedWorkerGlobalScope;

use crate::infra::scope::wall_ms;
use crate::link::{Look, Looked, Report, encode};
use crate::playground::parts::Boards;
use crate::playground::{
    Annotations, Detail, HistoryView, MessageKind, Subject, TimelineView, View,
};

/// How long a picture is reused, in ms per record in it. Frames in flight still move meanwhile.
const REUSE_MS_PER_RECORD: f64 = 0.15;

/// The sender of reports from the web worker to the page. It remembers the last ones, so that only
/// changes are sent.
#[derive(Debug)]
pub struct Reporter {
    scope: DedicatedWorkerGlobalScope,
    view: Option<View>,
    /// The last view is reused until this time.
    reuse_until_ms: f64,
    /// The revision of the last reported timeline.
    revision: Option<u32>,
    looked: Looked,
    subject: Option<Subject>,
    boards: Boards,
    annotations: Option<Annotations>,
}

impl Reporter {
    /// Creates the reporter that sends the simulation's changes from this web worker to the page.
    pub fn new(scope: DedicatedWorkerGlobalScope) -> Self {
        Self {
            scope,
            view: None,
            reuse_until_ms: 0.0,
            revision: None,
            looked: Looked::default(),
            subject: None,
            boards: Boards::default(),
            annotations: None,
        }
    }

    /// Forgets what the engine last sent to the page, so that the next report is sent in full.
    pub fn forget(&mut self) {
        self.view = None;
        self.revision = None;
        self.looked = Looked::default();
    }

    /// Sends a report from the web worker to the page, ignoring failure.
    pub fn post(&self, report: &Report) {
        let bytes = js_sys::Uint8Array::from(encode(report).as_slice());
        let buffer = bytes.buffer();
        // A refused message means that the worker is being ended.
        let _ = self
            .scope
            .post_message_with_transfer(&buffer, &js_sys::Array::of1(&buffer));
    }

    /// Posts a fatal error's message from the web worker to the page.
    pub fn fail(&self, reason: &str) {
        let _ = self.scope.post_message(&JsValue::from_str(reason));
    }

    /// Sends the simulation's timeline to the page, unless this `revision` of it was the last one
    /// sent.
    pub fn report_timeline(&mut self, revision: u32, timeline: impl FnOnce() -> TimelineView) {
        if self.revision.replace(revision) != Some(revision) {
            self.post(&Report::Timeline(timeline()));
        }
    }

    /// Sends the page the extra details drawn over the cluster view, such as cut links, along with
    /// any file edits to save. Does nothing if there is nothing new. Otherwise the next cluster
    /// view bypasses the rate limit.
    pub fn annotate(&mut self, annotations: Annotations) {
        if self.annotations.as_ref() != Some(&annotations) || !annotations.file_edits.is_empty() {
            self.annotations = Some(annotations.clone());
            self.reuse_until_ms = 0.0;
            self.post(&Report::Annotations(Box::new(annotations)));
        }
    }

    /// Sends the simulated cluster's state to the page for drawing. If the state is unchanged or
    /// was sent very recently, only the clock and the network traffic are sent. `is_awaited` lifts
    /// that rate limit, for when the user waits for an action's result.
    pub fn show(&mut self, mut view: View, is_awaited: bool) {
        let now_us = view.now_us;
        let flights = take(&mut view.flights);
        let edges = take(&mut view.edges);
        let now_ms = wall_ms(&self.scope);
        let is_enough = self.view.as_mut().is_some_and(|known| {
            known.now_us = now_us;
            !is_awaited && now_ms < self.reuse_until_ms || *known == view
        });

        if is_enough {
            self.post(&Report::Traffic {
                now_us,
                flights,
                edges,
            });
        } else {
            self.reuse_until_ms = now_ms + REUSE_MS_PER_RECORD * record_count(&view) as f64;
            self.view = Some(view.clone());
            self.post(&Report::View(Box::new(View {
                flights,
                edges,
                ..view
            })));
        }
    }

    /// Sends `boards`, the content of the Connect and SQL tabs, to the web page if it has changed.
    pub fn draw(&mut self, boards: Boards) {
        if boards != self.boards {
            self.boards = boards.clone();
            self.post(&Report::Boards(Box::new(boards)));
        }
    }

    /// Sends the web page the data for its open panels, if that data or the selected item has
    /// changed. `look` says which are wanted: the event history, the consumer groups' past states,
    /// and the selected item's details.
    pub fn look(&mut self, playground: &Playground, look: &Look) {
        let Look {
            has_history,
            has_groups,
            subject,
        } = look;
        let history = if *has_history {
            playground.history()
        } else {
            Default::default()
        };
        let detail = match subject {
            Some(subject) => playground.inspect(subject),
            None => self.default_frame(playground, &history),
        };
        let looked = Looked {
            history,
            groups: if *has_groups {
                playground.group_pasts()
            } else {
                Vec::new()
            },
            detail,
        };

        // The page drops its detail with each choice, also that of the frame which is open already.
        if looked != self.looked || *subject != self.subject {
            self.looked = looked.clone();
            self.subject = subject.clone();
            self.post(&Report::Looked(Box::new(looked)));
        }
    }

    /// Chooses the network frame to show in detail while the user has selected none. It prefers the
    /// frame already shown, then the latest Produce request, then the latest frame of any kind.
    fn default_frame(&self, playground: &Playground, history: &HistoryView) -> Option<Detail> {
        let flights = history.frames.iter().map(|said| &said.flight);
        let best = flights
            .max_by_key(|flight| flight.kind == MessageKind::Produce && !flight.is_response)?;
        let open = self
            .looked
            .detail
            .clone()
            .filter(|detail| detail.frame.is_some());
        open.or_else(|| playground.inspect(&Subject::Frame(best.number)))
    }
}

/// Counts the records drawn in the playground's view of the cluster, over all replicas of all
/// partitions.
fn record_count(view: &View) -> usize {
    let replicas = view
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .flat_map(|one| &one.replicas);
    replicas.map(|replica| replica.cells.len()).sum()
}

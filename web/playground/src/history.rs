//! [`HistoryView`]: recent frames and broker actions, for the space-time and byte views.

use ottla_base::small_map::SmallMap;
use serde::{Deserialize, Serialize};

use super::moments::DeedView;
use super::shell::Terminal;
use super::view::{self, FlightView, MessageKind, Place};
use super::{Machines, frames};

/// The most frames in a history.
const FRAMES_MAX: usize = 40;

/// The recent requests, responses and broker events that the playground's sequence diagram shows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryView {
    /// The frames that are not routine, the oldest first.
    pub frames: Vec<SaidView>,
    /// The brokers' recent events, the oldest first.
    pub deeds: Vec<DeedView>,
}

/// A request or response in the playground's network history, with a short summary of its contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaidView {
    pub flight: FlightView,
    /// In a few words: `exam-topic-0 @3`.
    pub says: String,
}

/// Builds the playground's timeline of recent requests and responses, without background traffic
/// such as heartbeats. It also includes the broker events in `deeds`, such as leader changes, from
/// the same period.
pub(crate) fn of<'a>(
    world: &Machines,
    terminals: &[Terminal],
    deeds: impl Iterator<Item = &'a DeedView>,
    names: frames::Names<'_>,
) -> HistoryView {
    // A client without a fetch session repeats the same request.
    let mut last: SmallMap<(Place, Place, bool), String> = SmallMap::new();
    let said = world.flights().filter_map(|(number, flight)| {
        let says = frames::news(flight, names)?;
        let flight = view::of_flight(number, flight, terminals)?;
        let is_fetch = flight.kind == MessageKind::Fetch;
        let way = (flight.from, flight.to, flight.is_response);
        let is_again = is_fetch
            && last
                .insert(way, says.clone())
                .is_some_and(|last| last == says);
        (!is_again).then_some(SaidView { flight, says })
    });
    let mut frames: Vec<SaidView> = said.collect();
    frames.drain(..frames.len().saturating_sub(FRAMES_MAX));

    let since = frames.first().map_or(0, |first| first.flight.sent_us);
    HistoryView {
        frames,
        deeds: deeds.filter(|deed| deed.at_us >= since).cloned().collect(),
    }
}

//! The server's verdicts on groups, as several pages show them.

use ottla_lag::{Cause, GroupStatus, Overview, Status};

use crate::prelude::*;

/// The interval at which the server evaluates lag.
pub(crate) const EVERY_MS: u32 = ottla_lag::INTERVAL_MS as u32;

/// Loads the lag overview of all groups that the user may describe, the worst status first.
#[hook]
pub(crate) fn use_groups() -> Load<Overview> {
    use_load((), EVERY_MS, |()| http::fetch_api("groups"))
}

/// Returns the colour style in which a group's lag status is shown.
pub(crate) fn tone(status: Status) -> Tone {
    match status {
        Status::NotFound => Tone::Plain,
        Status::Ok => Tone::Good,
        Status::Warn => Tone::Warn,
        _ => Tone::Bad,
    }
}

/// Renders a lag status as a badge with Burrow's name for it, such as `OK` or `WARN`.
pub(crate) fn status_badge(status: Status) -> Html {
    badge(tone(status), status.name())
}

/// Describes the cause of a consumer group's lag, in the user's language.
pub(crate) fn cause(cause: &Cause) -> String {
    if is_korean() {
        cause.korean()
    } else {
        cause.english()
    }
}

/// Returns the console route to the page of the consumer group `id`.
pub(crate) fn group_route(id: &str) -> Route {
    Route::to("group").with("name", id)
}

/// Explains a group's status in the user's language. For a group in trouble it names the worst
/// partition, since the figures are that partition's.
pub(crate) fn reason(group: &GroupStatus) -> String {
    let worst = if group.status > Status::Ok {
        group.worst.as_ref()
    } else {
        None
    };
    worst
        .map(|partition| format!("{} P{}: ", partition.topic, partition.partition))
        .unwrap_or_default()
        + &cause(&group.cause)
}

/// Makes a change to groups or their topics, and then has the server look at the groups. Its last
/// report may otherwise be older than the change for up to two of its intervals.
pub(crate) async fn with_fresh_lag(change: impl Future<Output = Outcome<()>>) -> Outcome<()> {
    let outcome = change.await;
    // The views say for themselves if they cannot load the groups.
    _ = http::fetch_api_json("groups?fresh").await;
    outcome
}

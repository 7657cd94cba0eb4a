//! The server's verdicts on groups, as several pages show them.

use ottla_lag::{Cause, Overview, Status};

use crate::prelude::*;

/// As often as the server judges.
pub(crate) const EVERY_MS: u32 = ottla_lag::INTERVAL_MS as u32;

/// All groups that the visitor may describe, the worst first.
#[hook]
pub(crate) fn use_groups() -> Load<Overview> {
    use_load((), EVERY_MS, |()| http::own("groups"))
}

pub(crate) fn tone(status: Status) -> Tone {
    match status {
        Status::NotFound => Tone::Plain,
        Status::Ok => Tone::Good,
        Status::Warn => Tone::Warn,
        _ => Tone::Bad,
    }
}

/// With Burrow's word.
pub(crate) fn status_badge(status: Status) -> Html {
    badge(tone(status), status.name())
}

pub(crate) fn cause(cause: &Cause) -> String {
    if is_korean() { cause.korean() } else { cause.english() }
}

pub(crate) fn group_route(id: &str) -> Route {
    Route::to("group").with("name", id)
}

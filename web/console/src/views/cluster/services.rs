//! Whether the services that the cluster is set up with answer.

use std::pin::pin;

use futures_util::future::{Either, select};

use super::findings::Finding;
use crate::prelude::*;

/// A service that takes longer counts as down.
const PATIENCE_MS: u32 = 5_000;

/// Each service, with the page that shows it.
const SERVICES: [(Part, &str); 4] = [
    (Part::Registry, "schemas"),
    (Part::Connect, "connect"),
    (Part::Sql, "sql"),
    (Part::Lake, "tables"),
];

/// Returns a finding for each configured service that is down.
pub(super) async fn findings() -> Outcome<Vec<Finding>> {
    let server = server();
    let configured = SERVICES.into_iter().filter(|(part, _)| server.has(*part));
    let found = join_all(configured.map(|(part, page)| finding(part, page))).await;
    Ok(found.into_iter().flatten().collect())
}

async fn finding(part: Part, page: &str) -> Option<Finding> {
    let name = part.name();
    let silent = t!("{name}: 응답이 없습니다", "{name} does not answer");
    let answer = pin!(http::get(part, "health"));
    let (sentence, detail) = match select(answer, pin!(clock::sleep(PATIENCE_MS))).await {
        Either::Left((Err(off @ Problem::PartOff(_)), _)) => {
            let sentence = off.to_string().trim_end_matches('.').to_owned();
            let url = server().url_of(part).unwrap_or_default().to_owned();
            (sentence, url)
        }
        Either::Left((Err(Problem::Http(500.., message)), _)) => (silent, message),
        // Another maker's service has no such path, and says so.
        Either::Left(_) => return None,
        Either::Right(_) => (silent, String::new()),
    };
    Some(Finding {
        tone: Tone::Bad,
        sentence,
        detail,
        route: Some(Route::to(page)),
    })
}

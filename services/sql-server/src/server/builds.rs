//! Has a query that is building its table take it over, once it has caught up.
//!
//! Every server watches every such query. The first to see it ready writes the command.

use std::sync::Arc;
use std::time::Duration;

use ottla_process::now_ms;
use ottla_sql::BuildWatch;
use ottla_sql::catalog::PersistentQuery;
use ottla_state_topic::Record;
use tokio::task::block_in_place;
use tokio::time::sleep;

use super::Server;
use crate::error::{Error, Result};
use crate::scan::{Offsets, look_up};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns once `query` has taken over its table. Until then `report` gets its progress.
pub(super) async fn switch_when_built(
    server: Arc<Server>,
    query: PersistentQuery,
    report: impl Fn(Option<u8>),
) {
    let mut watch = block_in_place(|| BuildWatch::new(&query, &server.config.service_id, now_ms()));
    while let Some(lookup) = watch.next_lookup(now_ms()) {
        let has_moved = match look_up(&server.clients, &lookup).await {
            Ok(Offsets::Spans(spans)) => {
                watch.set_spans(spans);
                true
            }
            Ok(Offsets::Committed(offsets)) => {
                watch.set_progress(&|partition| Some(offsets.get(partition)?.offset))
            }
            // A new query's group and internal topics take time to appear.
            Err(_) => false,
        };
        report(watch.percent());
        if !has_moved {
            sleep(POLL_INTERVAL).await;
        }
    }

    while let Err(error) = switch(&server, &query.id).await {
        tracing::warn!("{} cannot take over its table yet: {error}", query.id);
        sleep(10 * POLL_INTERVAL).await;
    }
}

async fn switch(server: &Server, id: &str) -> Result {
    let written = server.commands.write(|| async {
        let command = server.commands.read().catalog.switch(id);
        let record = command.map(|it| Record::new(format!("query/`{id}`/switch"), it.to_bytes()));
        Ok::<_, Error>((record.into_iter().collect(), ()))
    });
    written.await
}

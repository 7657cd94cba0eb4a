//! `ottla lake delete`: a second writer of a table, for which the first one waits.
//!
//! The catalog lets only one of two commits win, so the wait is needed for progress alone. It ends
//! by itself if the deleting instance dies.

use std::time::Duration;

use ottla_process::now_ms;

use super::{AdminError, Lake, unknown_table_error};
use crate::catalog::TableName;
use crate::error::Error;
use crate::state::{Entry, Phase, StateValue as _, Tables};
use crate::table::{Deletion, Table};

const HOLD_MS: i64 = 60_000;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(20);

impl Lake {
    /// Fails unless `deletion` suits the table.
    pub(crate) async fn check_deletion(
        &self,
        name: &TableName,
        deletion: &Deletion,
    ) -> Result<(), AdminError> {
        let keeps_latest = {
            let tables = self.state.read();
            tables.status(&name.topic).keeps_latest && tables.names(&name.topic)[0] == *name
        };
        if keeps_latest {
            return Err(AdminError::Invalid(format!(
                "{name} has the current rows of its topic. Delete the row at its source, or send a \
                 tombstone for its key"
            )));
        }
        let checked = self.open_table(name).await?.check_deletion(deletion);
        checked.map_err(|error| AdminError::Invalid(error.to_string()))
    }

    /// Deletes rows of the table, once that has what its topic has now.
    pub(crate) async fn delete_rows(
        &self,
        name: &TableName,
        mut deletion: Deletion,
    ) -> Result<(), AdminError> {
        let topic = &name.topic;
        self.await_backlog(topic).await?;
        self.hold(topic, Some(now_ms() + HOLD_MS)).await?;

        let renew = async {
            loop {
                tokio::time::sleep(RENEWAL_INTERVAL).await;
                self.hold(topic, Some(now_ms() + HOLD_MS)).await?;
            }
        };
        let delete = async {
            loop {
                match self
                    .open_table(name)
                    .await?
                    .delete_rows(&mut deletion)
                    .await
                {
                    Err(Error::Conflict) => {}
                    ended => return Ok(ended?),
                }
            }
        };
        let ended = tokio::select! {
            ended = renew => ended,
            ended = delete => ended,
        };
        ended.and(self.hold(topic, None).await)
    }

    /// Waits until the topic's tables have all its records, unless their writer cannot go on.
    async fn await_backlog(&self, topic: &str) -> Result<(), AdminError> {
        let Ok(described) = self.admin.describe_topic(topic).await else {
            return Ok(());
        };
        let Some(offsets) = self.fetch_topic_offsets(&[described]).await?.remove(topic) else {
            return Ok(());
        };
        let has_ended = |tables: &Tables| {
            let status = tables.status(topic);
            offsets.lag(&status) == 0
                || matches!(status.state, Phase::Waiting | Phase::Stopped)
                || tables.entries.get(topic).is_none_or(|it| it.is_removed)
        };
        if !has_ended(&self.state.read()) {
            // A writer that starts commits as soon as it has caught up.
            self.hold(topic, None).await?;
            self.until(has_ended).await;
        }
        Ok(())
    }

    /// Starts the topic's writer again, which then waits until `held_until_ms`.
    async fn hold(&self, topic: &str, held_until_ms: Option<i64>) -> Result<(), AdminError> {
        let decide = || async {
            let entry = self.state.read().entries.get(topic).cloned();
            let entry = Entry {
                held_until_ms,
                ..entry.ok_or_else(|| unknown_table_error(topic))?
            };
            Ok((vec![entry.record(topic)], ()))
        };
        self.state.write(decide).await
    }

    /// Opens a table as the catalog has it now.
    pub(crate) async fn open_table(&self, name: &TableName) -> Result<Table, AdminError> {
        let version = self.home.catalog.load(name).await?;
        let version = version.ok_or_else(|| unknown_table_error(&name.topic))?;
        Ok(Table::open_version(&self.home, name.clone(), version).await?)
    }
}

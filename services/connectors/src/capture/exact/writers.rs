//! The transactions that have to end before a table is copied.
//!
//! The stream lacks the changes that a transaction made before the table was published. After a
//! restart it also lacks those of a commit that an earlier task has read, and that still waits for
//! a synchronous standby. A snapshot sees neither. So when a task first finds a table in the
//! publication, it notes the table's open writers, and no copy begins until they have ended.

use std::collections::HashMap;

use crate::capture::catalogue;
use crate::capture::structure::Structure;
use crate::database::Result;
use crate::postgres::Connection;

/// The open PostgreSQL transactions that must end before each captured table's snapshot may start.
/// They wrote too early for the replication stream to be sure to carry their changes, so the
/// snapshot has to include those changes.
#[derive(Default)]
pub(super) struct EarlierWriters {
    /// By the OID of each published table that holds rows.
    leaves: HashMap<u32, PublishedTable>,
    /// The stream has decoded no transaction that committed before this.
    pub(super) stream_start_lsn: u64,
}

/// A table or leaf partition in the PostgreSQL publication, with the open transactions that must
/// end before it can be copied. Their earlier changes would otherwise be in neither the copy nor
/// the replication stream.
struct PublishedTable {
    membership_version: String,
    wait: WaitCondition,
}

/// The condition to wait for before a captured table's rows can be copied. First the open
/// transactions that write to the table must end, and then the replication stream must restart from
/// a point after them.
enum WaitCondition {
    Transactions(Vec<u32>),
    /// The writers have ended, and a copy needs a stream that started at this LSN or later.
    StreamFrom(u64),
}

impl EarlierWriters {
    /// Refreshes the list of open transactions that were already writing to a table when it joined
    /// the PostgreSQL publication. The table's snapshot waits for them to end, since their changes
    /// would otherwise be in neither the snapshot nor the stream.
    pub(super) fn update(
        &mut self,
        tables: &[Structure],
        connection: &mut Connection,
    ) -> Result<()> {
        let leaves = tables.iter().flat_map(Structure::leaves);
        let mut versions: HashMap<u32, &String> = leaves
            .filter_map(|leaf| Some((leaf.oid, &leaf.membership.as_ref()?.version)))
            .collect();
        self.leaves
            .retain(|oid, leaf| versions.get(oid) == Some(&&leaf.membership_version));
        versions.retain(|oid, _| {
            self.leaves
                .get(oid)
                .is_none_or(|leaf| matches!(leaf.wait, WaitCondition::Transactions(_)))
        });
        if versions.is_empty() {
            return Ok(());
        }

        let mut writers = catalogue::writing_transactions(connection)?;
        let start_lsn = if has_publication_cache_bug(connection.version()?) {
            connection.query_value("SELECT pg_current_wal_insert_lsn() - '0/0'", &[])?
        } else {
            0
        };
        for (oid, version) in versions {
            let mut open = writers.remove(&oid).unwrap_or_default();
            if let Some(PublishedTable {
                wait: WaitCondition::Transactions(earlier),
                ..
            }) = self.leaves.get(&oid)
            {
                open.retain(|xid| earlier.contains(xid));
            }

            let wait = if open.is_empty() {
                WaitCondition::StreamFrom(start_lsn)
            } else {
                WaitCondition::Transactions(open)
            };
            self.leaves.insert(
                oid,
                PublishedTable {
                    membership_version: version.clone(),
                    wait,
                },
            );
        }
        Ok(())
    }

    /// Tells whether a snapshot of `table` can begin without missing changes. The replication
    /// stream lacks writes made before the table was published, so their transactions must have
    /// ended. The stream must also have started no earlier than the LSN that the table requires.
    pub(super) fn is_ready_to_copy(&self, table: &Structure) -> bool {
        self.wait_conditions(table)
            .all(|wait| matches!(wait, Some(WaitCondition::StreamFrom(lsn)) if *lsn <= self.stream_start_lsn))
    }

    /// Returns the id of an open PostgreSQL transaction that must end before the table's rows can
    /// be copied, if there is one.
    pub(super) fn open_transaction(&self, table: &Structure) -> Option<u32> {
        self.wait_conditions(table)
            .flatten()
            .find_map(|wait| match wait {
                WaitCondition::Transactions(open) => open.first().copied(),
                WaitCondition::StreamFrom(_) => None,
            })
    }

    /// Tells whether restarting PostgreSQL's replication stream at `lsn` would unblock the copying
    /// of a table. Such a table is waiting for a stream that starts later than the current stream
    /// did.
    pub(super) fn need_stream_from(&self, lsn: u64) -> bool {
        let passed = self.stream_start_lsn + 1..=lsn;
        self.leaves.values().any(
            |leaf| matches!(leaf.wait, WaitCondition::StreamFrom(start) if passed.contains(&start)),
        )
    }

    /// Says which open transactions must end before `table` is copied, since both the snapshot and
    /// the change stream would miss their writes. Yields one item for the table, or one for each
    /// leaf partition. `None` means that it was not yet in the publication at the last `update`.
    fn wait_conditions(&self, table: &Structure) -> impl Iterator<Item = Option<&WaitCondition>> {
        table.leaves().iter().map(|leaf| {
            let known = self.leaves.get(&leaf.oid)?;
            (known.membership_version == leaf.membership.as_ref()?.version).then_some(&known.wait)
        })
    }
}

/// Tells whether this PostgreSQL version has a logical replication bug that was fixed in May 2025.
/// After decoding a transaction that wrote to a table before the table was published, such a server
/// omits all later changes to that table too.
fn has_publication_cache_bug(version: u32) -> bool {
    matches!(version, ..140_018 | 150_000..150_013 | 160_000..160_009 | 170_000..170_005)
}

//! The consumer's commits and offset lookups.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_client::consumer::{self, CommitId};
use ottla_protocol::ErrorCode;

use super::{Consumer, not_assigned_error};
use crate::admin::{ListedOffset, OffsetSpec};
use crate::worker::timeout_error;
use crate::{Admin, CommittedOffset, Error, GroupOffsets, TopicPartition};

/// The calls that wait retry for `default.api.timeout.ms`, and then fail with
/// [`Error::Unreachable`].
impl Consumer {
    /// Commits the records returned so far, of the partitions that it still has. If the future is
    /// dropped the commit goes on, with the offsets of the time of its first poll.
    ///
    /// # Errors
    /// [`Error::Invalid`] without `group.id`. [`Error::Refused`] if the group has rebalanced
    /// without this member (`IllegalGeneration`, `UnknownMemberId`, `RebalanceInProgress`), from
    /// which the next poll recovers, or if the commit is not allowed.
    pub async fn commit(&mut self) -> Result<(), Error> {
        let give_up = self.call_deadline();
        self.commit_with(|consumer| consumer.commit_positions(give_up))
            .await
    }

    /// Commits offsets of the application's choice: for each partition the next one to read.
    /// Commits take effect in the order of the calls.
    ///
    /// # Errors
    /// Those of [`commit`](Self::commit). A member that names a partition which is not its own gets
    /// `IllegalGeneration`, and nothing is committed.
    pub async fn commit_offsets(
        &mut self,
        offsets: &[(TopicPartition, CommittedOffset)],
    ) -> Result<(), Error> {
        if let Some((partition, at)) = offsets.iter().find(|(_, at)| at.offset < 0) {
            return Err(Error::Invalid(format!(
                "{partition}: the offset {} is negative",
                at.offset
            )));
        }

        let offsets = offsets
            .iter()
            .map(|(partition, at)| (partition.clone(), at.clone()))
            .collect();
        let give_up = self.call_deadline();
        self.commit_with(|consumer| consumer.commit_offsets(offsets, give_up))
            .await
    }

    /// Starts an offset commit with `commit`, and waits for its outcome.
    async fn commit_with(
        &self,
        commit: impl FnOnce(&mut consumer::Consumer) -> CommitId,
    ) -> Result<(), Error> {
        const LATE: &str = "the commit has had no response within default.api.timeout.ms";
        self.group_id()?;
        let id = self.worker.update_and_wake(|reading, _| {
            reading.commits.clear();
            commit(&mut reading.consumer)
        })?;
        self.within_api_timeout(LATE, |reading| match reading.commits.remove(&id) {
            Some(Err(ErrorCode::RequestTimedOut)) => {
                Some(Err(timeout_error(reading.consumer.session(), LATE)))
            }
            Some(outcome) => Some(outcome.map_err(Error::from)),
            None => reading.fatal.clone().map(Err),
        })
        .await
    }

    /// Returns the positions of all partitions with the member's identity, for
    /// [`Producer::send_offsets`](crate::Producer::send_offsets). Call it once for each
    /// transaction, which has to hold the results of all records returned since the last call.
    ///
    /// # Errors
    /// [`Error::Invalid`] without `group.id`. [`Error::Refused`] with `IllegalGeneration` if a
    /// partition of those records has gone meanwhile: abort the transaction, and
    /// [`seek_to_committed`](Self::seek_to_committed).
    pub fn group_offsets(&mut self) -> Result<GroupOffsets, Error> {
        let offsets = self
            .worker
            .with_client(|reading, _| reading.consumer.take_group_offsets())?;
        let sentence = "a partition has gone to another member since its records were polled";
        offsets
            .ok_or_else(no_group_error)?
            .map_err(|code| Error::Refused(code, sentence.into()))
    }

    /// Returns the offset of the next record of a partition. It waits while that is being looked
    /// up.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the partition is not assigned, or has no offset to begin at.
    pub async fn position(&self, partition: &TopicPartition) -> Result<i64, Error> {
        let place = partition.clone();
        self.within_api_timeout(
            &format!("the position of {partition} is not known"),
            |reading| {
                if let Some(position) = reading.consumer.position(&place) {
                    return Some(Ok(position));
                }
                if !reading.consumer.assignment().any(|own| *own == place) {
                    return Some(Err(not_assigned_error(partition)));
                }

                let failure = reading
                    .failures
                    .iter()
                    .find(|(of, _)| of.as_ref() == Some(&place));
                let failure = reading.fatal.as_ref().or(failure.map(|(_, error)| error));
                failure.cloned().map(Err)
            },
        )
        .await
    }

    /// Returns the number of offsets between a partition's position and its readable end, as of the
    /// last fetch. Returns `None` before the first fetch, or if it is not assigned. Sends no
    /// request.
    pub fn lag(&self, partition: &TopicPartition) -> Option<i64> {
        self.worker
            .with_client(|reading, _| reading.consumer.lag(partition))
            .ok()?
    }

    /// Takes the reports of records that this consumer has missed, because they were deleted or
    /// their topic was recreated. Reporting starts with the first call. Fetching then pauses at
    /// each gap until the next call, so all records polled so far precede the returned gaps.
    #[doc(hidden)]
    pub fn take_gaps(&mut self) -> Vec<crate::Gap> {
        let gaps = self.worker.with_client(|reading, clock| {
            reading.consumer.report_gaps();
            let gaps = reading.consumer.take_gaps();
            if !gaps.is_empty() {
                clock.wake_at(Default::default());
            }
            gaps
        });
        gaps.unwrap_or_default()
    }

    /// Tells whether compaction had removed records from the ranges of a partition that were
    /// fetched since the last call.
    #[doc(hidden)]
    pub fn take_compacted(&mut self, partition: &TopicPartition) -> bool {
        let place = partition.clone();
        matches!(
            self.worker
                .with_client(|reading, _| reading.consumer.take_compacted_end(&place)),
            Ok(Some(_))
        )
    }

    /// Fetches the group's committed offsets of these partitions, which need not be assigned. A
    /// partition without one is left out. Waits while an open transaction holds offsets of them.
    ///
    /// # Errors
    /// [`Error::Invalid`] without `group.id`; [`Error::Refused`] if it is not allowed.
    pub async fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        self.admin()?
            .fetch_offsets(self.group_id()?, Some(partitions), true)
            .await
    }

    /// Returns the first offset of a partition, and the offset after its last readable record: the
    /// high watermark, or the last stable offset with `read_committed`.
    ///
    /// # Errors
    /// [`Error::Refused`] if the partition does not exist, or is not allowed.
    pub async fn watermarks(&self, partition: &TopicPartition) -> Result<Range<i64>, Error> {
        let start = self.list_offset(partition, OffsetSpec::Earliest).await?;
        Ok(start..self.list_offset(partition, OffsetSpec::Latest).await?)
    }

    /// Asks the cluster for the partition's offset that `spec` selects, such as the earliest or
    /// latest.
    async fn list_offset(
        &self,
        partition: &TopicPartition,
        spec: OffsetSpec,
    ) -> Result<i64, Error> {
        let listed = self
            .admin()?
            .list_offsets(&[(partition.clone(), spec)])
            .await?;
        Ok(listed
            .get(partition)
            .ok_or(ErrorCode::OffsetNotAvailable)?
            .offset)
    }

    /// Finds in each partition the first record with this timestamp in ms, or a later one. A
    /// partition without such a record is left out.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a timestamp is negative; [`Error::Refused`] if a partition does not
    /// exist, or is not allowed.
    pub async fn offsets_for_times(
        &self,
        times: &[(TopicPartition, i64)],
    ) -> Result<BTreeMap<TopicPartition, ListedOffset>, Error> {
        let specs: Vec<_> = times
            .iter()
            .map(|(partition, ms)| (partition.clone(), OffsetSpec::Timestamp(*ms)))
            .collect();
        self.admin()?.list_offsets(&specs).await
    }

    /// Returns all partitions of a topic, for [`assign`](Self::assign).
    ///
    /// # Errors
    /// [`Error::Refused`] if the topic does not exist, or is not allowed.
    pub async fn partitions_for(&self, topic: &str) -> Result<Vec<TopicPartition>, Error> {
        let partitions = self.admin()?.describe_topic(topic).await?.partitions;
        Ok(partitions
            .iter()
            .map(|described| TopicPartition::new(topic, described.partition))
            .collect())
    }

    /// Returns the configured `group.id`. Fails if the consumer has no group.
    pub(super) fn group_id(&self) -> Result<&str, Error> {
        match self.config.properties.setting("group.id") {
            Ok(Some(group_id)) if self.has_group => Ok(group_id),
            _ => Err(no_group_error()),
        }
    }

    /// Returns the admin client for offset lookups, starting it on first use.
    fn admin(&self) -> Result<&Admin, Error> {
        if let Some(admin) = self.admin.get() {
            return Ok(admin);
        }
        let admin = Admin::start(&self.config)?;
        Ok(self.admin.get_or_init(|| admin))
    }
}

/// Builds the error for using committed offsets on a consumer that has no `group.id`.
fn no_group_error() -> Error {
    Error::Invalid("committed offsets need a group.id".into())
}

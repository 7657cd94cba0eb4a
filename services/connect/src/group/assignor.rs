//! The leader's choice of a worker for each job.
//!
//! A job moves in two rebalances: the first revokes it, and the second assigns it once its worker
//! has stopped it and joined again. Connectors and tasks are balanced separately.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;

use crate::job::Job;

/// A Connect worker during a rebalance, with the connectors and tasks that it runs, gains and
/// loses.
#[derive(Clone, Debug, Default)]
pub(crate) struct WorkerLoad {
    pub(crate) member_id: String,
    pub(crate) url: String,
    /// The worker's jobs. The assignor updates them in place.
    pub(crate) jobs: BTreeSet<Job>,
    pub(crate) assigned: BTreeSet<Job>,
    pub(crate) revoked: BTreeSet<Job>,
}

/// The incremental cooperative assignor. It remembers the leader's last assignment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Assignor {
    /// The address of each job's worker.
    owners: BTreeMap<Job, String>,
    /// Until when the jobs of departed workers stay reserved for them.
    waits_until: Option<Instant>,
}

impl Assignor {
    /// Returns the URL of the worker that a connector or task was last assigned to.
    pub(crate) fn owner_url(&self, job: &Job) -> Option<&str> {
        self.owners.get(job).map(String::as_str)
    }

    /// Decides which connectors and tasks each worker gains and gives up, and writes that into
    /// `shares`. Returns the delay in ms until the next scheduled rebalance, or 0 for none.
    pub(crate) fn assign(
        &mut self,
        now: Instant,
        delay_max_ms: i64,
        configured: &BTreeSet<Job>,
        shares: &mut [WorkerLoad],
    ) -> i64 {
        let mut free = configured.clone();
        let mut duplicated = BTreeSet::new();
        for job in shares.iter().flat_map(|share| &share.jobs) {
            if !free.remove(job) {
                duplicated.insert(job.clone());
            }
        }

        // `duplicated` also holds the jobs that are no longer configured, which were never free.
        for share in &mut *shares {
            share.revoked = share
                .jobs
                .extract_if(.., |job| duplicated.contains(job))
                .into_set();
        }

        let waiting = self.reserve_for_previous_owners(now, delay_max_ms, &mut free, shares);
        for is_task in [false, true] {
            let is_meant = |job: &Job| job.task.is_some() == is_task;
            let total = configured.iter().filter(|job| is_meant(job)).count();
            // The others keep their jobs while a worker is expected back.
            let quotas = target_job_counts(shares, total, &is_meant);
            if waiting.is_empty() {
                for (share, quota) in shares.iter_mut().zip(&quotas) {
                    share.revoke_excess(*quota, &is_meant);
                }
            }

            distribute(
                free.iter().filter(|job| is_meant(job)),
                shares,
                &quotas,
                &is_meant,
            );
        }

        let owned = shares.iter().flat_map(|share| {
            share
                .jobs
                .iter()
                .map(|job| (job.clone(), share.url.clone()))
        });
        self.owners = owned.chain(waiting).into_map();
        self.waits_until
            .map_or(0, |until| until.ms_since(now).max(1))
    }

    /// Delays reassigning the connectors and tasks of departed workers for up to `delay_max_ms`, in
    /// case those workers return. Such jobs are taken out of `free`, the unassigned set. A worker
    /// that is back in `shares` regains its jobs. Returns the jobs that still wait, each with its
    /// worker's URL.
    fn reserve_for_previous_owners(
        &mut self,
        now: Instant,
        delay_max_ms: i64,
        free: &mut BTreeSet<Job>,
        shares: &mut [WorkerLoad],
    ) -> Vec<(Job, String)> {
        let until = self.waits_until.take().unwrap_or(now.plus_ms(delay_max_ms));
        let mut waiting = Vec::new();
        if until <= now {
            return waiting;
        }

        for (job, url) in std::mem::take(&mut self.owners) {
            if free.remove(&job) {
                match shares.iter_mut().find(|share| share.url == url) {
                    Some(share) => share.take(job),
                    None => waiting.push((job, url)),
                }
            }
        }
        self.waits_until = (!waiting.is_empty()).then_some(until);
        waiting
    }
}

impl WorkerLoad {
    /// Counts this worker's connectors and tasks that match the predicate `is_meant`.
    fn load(&self, is_meant: &impl Fn(&Job) -> bool) -> usize {
        self.jobs.iter().filter(|job| is_meant(job)).count()
    }

    /// Adds `job`, a connector or task, to this worker's load as newly assigned.
    fn take(&mut self, job: Job) {
        self.assigned.insert(job.clone());
        self.jobs.insert(job);
    }

    /// Revokes jobs (connectors or tasks) to bring this worker down to `quota` of them. Only jobs
    /// that pass the filter `is_meant` are considered. It begins with the connector that has the
    /// most tasks on this worker.
    fn revoke_excess(&mut self, quota: usize, is_meant: &impl Fn(&Job) -> bool) {
        let mut ranks = BTreeMap::new();
        let mut ranked: Vec<(usize, Job)> = Vec::new();
        for job in self.jobs.iter().filter(|job| is_meant(job)) {
            let rank = ranks
                .entry(&job.connector)
                .and_modify(|rank| *rank += 1)
                .or_insert(0);
            // A job that was only just given back cannot be revoked in the same assignment.
            ranked.push((
                if self.assigned.contains(job) {
                    0
                } else {
                    *rank + 1
                },
                job.clone(),
            ));
        }

        ranked.sort();
        for (_, job) in ranked.into_iter().skip(quota).filter(|(rank, _)| *rank > 0) {
            self.jobs.remove(&job);
            self.revoked.insert(job);
        }
    }
}

/// Divides `total` connectors or tasks evenly, and returns the count for each worker in `shares`.
/// The remainder goes to the workers that already run the most, so that few jobs move. `is_meant`
/// tells whether a job is of the kind being divided.
fn target_job_counts(
    shares: &[WorkerLoad],
    total: usize,
    is_meant: &impl Fn(&Job) -> bool,
) -> Vec<usize> {
    let count = shares.len().max(1);
    let mut quotas = vec![total / count; shares.len()];
    let mut order: Vec<usize> = (0..shares.len()).collect();
    order.sort_by_cached_key(|index| {
        (
            Reverse(shares[*index].load(is_meant)),
            shares[*index].jobs.len(),
        )
    });
    for index in order.into_iter().take(total % count) {
        quotas[index] += 1;
    }
    quotas
}

/// Assigns each of `jobs` to a worker that is below its quota, spreading a connector's tasks across
/// workers. Connectors and tasks are balanced separately, and `is_meant` selects which of the two
/// kinds counts as load.
fn distribute<'a>(
    jobs: impl Iterator<Item = &'a Job>,
    shares: &mut [WorkerLoad],
    quotas: &[usize],
    is_meant: &impl Fn(&Job) -> bool,
) {
    let mut loads: Vec<usize> = shares.iter().map(|share| share.load(is_meant)).collect();
    let mut connector = None;
    let mut siblings = Vec::new();
    for job in jobs {
        if connector.replace(&job.connector) != Some(&job.connector) {
            let count = |share: &WorkerLoad| {
                share
                    .jobs
                    .range(Job::connector_range(&job.connector))
                    .filter(|other| is_meant(other))
                    .count()
            };
            siblings = shares.iter().map(count).collect();
        }

        let rank = |index: &usize| {
            (
                loads[*index] >= quotas[*index],
                siblings[*index],
                loads[*index],
            )
        };
        let Some(index) = (0..shares.len()).min_by_key(rank) else {
            return;
        };

        shares[index].take(job.clone());
        loads[index] += 1;
        siblings[index] += 1;
    }
}

#[cfg(test)]
mod tests {
    use ottla_base::rng::Rng;

    use super::*;

    fn jobs(connector: &str, tasks: i32) -> BTreeSet<Job> {
        (0..tasks)
            .map(|task| Job::task(connector, task))
            .chain([Job::connector(connector)])
            .collect()
    }

    fn worker(url: &str, jobs: BTreeSet<Job>) -> WorkerLoad {
        WorkerLoad {
            url: url.to_owned(),
            jobs,
            ..WorkerLoad::default()
        }
    }

    fn rejoined(shares: &[WorkerLoad]) -> Vec<WorkerLoad> {
        shares
            .iter()
            .map(|share| worker(&share.url, share.jobs.clone()))
            .collect()
    }

    #[test]
    fn any_state_is_balanced_after_two_rebalances_and_no_job_runs_twice() {
        for seed in 0..500 {
            let mut rng = Rng::from_seed(seed);
            let mut of = |name| jobs(name, rng.below(9) as i32);
            let configured: BTreeSet<Job> = ["a", "b", "c"].into_iter().flat_map(&mut of).collect();
            let known: Vec<Job> = configured.iter().cloned().chain(of("deleted")).collect();
            let mut shares: Vec<WorkerLoad> = (0..=rng.below(5))
                .map(|url| {
                    worker(
                        &url.to_string(),
                        known.iter().filter(|_| rng.chance(1, 3)).cloned().collect(),
                    )
                })
                .collect();

            let mut assignor = Assignor::default();
            for round in 0..3 {
                let running: BTreeSet<Job> =
                    shares.iter().flat_map(|share| share.jobs.clone()).collect();
                assert_eq!(assignor.assign(Instant(0), 0, &configured, &mut shares), 0);
                assert!(
                    shares
                        .iter()
                        .all(|share| share.assigned.is_disjoint(&running)),
                    "seed {seed}"
                );

                let rests = |share: &WorkerLoad| {
                    share.revoked.is_empty() && (round == 1 || share.assigned.is_empty())
                };
                assert!(round == 0 || shares.iter().all(rests), "seed {seed}");
                shares = rejoined(&shares);
            }

            let mut all: Vec<&Job> = shares.iter().flat_map(|share| &share.jobs).collect();
            all.sort();
            assert!(all.into_iter().eq(&configured), "seed {seed}");
            let loads = || {
                shares
                    .iter()
                    .map(|share| share.load(&|job| job.task.is_some()))
            };
            assert!(
                loads().max().unwrap() - loads().min().unwrap() <= 1,
                "seed {seed}"
            );
        }
    }

    #[test]
    fn the_tasks_of_a_connector_are_spread() {
        let configured = &jobs("a", 2) | &jobs("b", 2);
        let mut shares = [worker("1", BTreeSet::new()), worker("2", BTreeSet::new())];
        Assignor::default().assign(Instant(0), 0, &configured, &mut shares);
        for share in shares {
            assert_eq!(
                share.load(&|job| job.connector == "a" && job.task.is_some()),
                1
            );
        }
    }

    #[test]
    fn with_a_delay_the_jobs_of_a_departed_worker_wait_for_it() {
        let configured = jobs("a", 4);
        let at = |ms| Instant(0).plus_ms(ms);
        let mut shares = [worker("1", BTreeSet::new()), worker("2", BTreeSet::new())];
        let mut assignor = Assignor::default();
        assignor.assign(at(0), 1_000, &configured, &mut shares);

        let mut alone = rejoined(&shares[..1]);
        assert_eq!(
            assignor.assign(at(100), 1_000, &configured, &mut alone),
            1_000
        );
        assert!(alone[0].assigned.is_empty());

        let mut returned = [alone[0].clone(), worker("2", BTreeSet::new())];
        assert_eq!(
            assignor
                .clone()
                .assign(at(500), 1_000, &configured, &mut returned),
            0
        );
        assert_eq!(returned[1].jobs, shares[1].jobs);

        assert_eq!(
            assignor.assign(at(1_100), 1_000, &configured, &mut alone),
            0
        );
        assert_eq!(alone[0].jobs, configured);
    }
}

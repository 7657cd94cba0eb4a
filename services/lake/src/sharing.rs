//! The instances share the tables. Each is a member of one group, reads the list of members, and
//! works out the same owner for each table.
//!
//! While two lists differ, a table has two writers or none. That costs time and no rows: the
//! catalog lets only one of two commits win.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ottla_base::tree::IntoTree as _;
use ottla_kafka::{Consumer, ErrorCode};
use ottla_process::warn_once;
use ring::digest::{SHA256, digest};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{interval, sleep, timeout};

use crate::keys::{HEARTBEAT_INTERVAL, SESSION_TIMEOUT};
use crate::lake::{LAST_COMMIT_MAX, Lake};
use crate::state::Entry;
use crate::writer::Writer;

const MEMBERS_INTERVAL: Duration = Duration::from_secs(1);
const LEAVE_MAX: Duration = Duration::from_secs(2);

/// This instance's membership in the group that divides the tables among lake instances, with the
/// writers of its own tables.
#[derive(Debug)]
pub(crate) struct GroupMembership {
    lake: Arc<Lake>,
    /// The member's name. It survives a restart, so that a new process gets its tables at once.
    name: String,
    member: Option<Consumer>,
    runtime: Handle,
    writers: HashMap<String, WriterTask>,
}

/// The writer task of one table on this instance.
#[derive(Debug)]
struct WriterTask {
    entry: Entry,
    /// Dropping it asks the writer to commit and end.
    stop: Option<watch::Sender<()>>,
    task: JoinHandle<()>,
}

impl GroupMembership {
    /// Creates this lake instance's membership of the group that divides the tables among
    /// instances, without joining yet. Its table writers will run on `runtime`.
    pub(crate) fn new(lake: Arc<Lake>, name: String, runtime: Handle) -> Self {
        Self {
            lake,
            name,
            member: None,
            runtime,
            writers: HashMap::new(),
        }
    }

    /// Joins the group in which lake instances divide the Iceberg tables among themselves, and
    /// writes the tables assigned to this instance. Returns only on a fatal error, with its
    /// message.
    pub(crate) async fn run(&mut self) -> String {
        let lake = Arc::clone(&self.lake);
        let work = async {
            // `ottla up` always runs a lake, and one without tables should show no group.
            lake.until(|tables| !tables.entries.is_empty()).await;
            match self.join() {
                Ok(member) => self.run_membership(member).await,
                Err(error) => error.to_string(),
            }
        };
        tokio::select! {
            biased;
            () = lake.until(|tables| tables.is_newer) => {
                format!("a later release of Ottla has written to {}", lake.settings.state_topic.topic)
            }
            error = lake.state.failure() => error.to_string(),
            reason = work => reason,
        }
    }

    /// Starts the consumer that makes this instance a member of the lake's group. It subscribes to
    /// the state topic only because a group needs a subscription.
    fn join(&self) -> Result<Consumer, ottla_kafka::Error> {
        let settings = &self.lake.settings;
        let mut config = settings
            .client_config()
            .set("group.id", &settings.group)
            .set("client.id", &self.name);
        for key in [SESSION_TIMEOUT, HEARTBEAT_INTERVAL]
            .iter()
            .filter(|key| !key.is_set(&settings.keys))
        {
            config = config.set(key.name, &key.kind.0.to_string());
        }

        let config = config
            .set("group.protocol", "classic")
            .set("enable.auto.commit", "true");
        Consumer::subscribe(
            &config.set("auto.offset.reset", "latest"),
            &[&settings.state_topic.topic],
        )
    }

    /// Runs writers for the lake tables that this instance owns. Ownership follows the membership
    /// of a consumer group, which `member` joins. Never returns: the `String` return type only
    /// matches the caller's error messages.
    async fn run_membership(&mut self, member: Consumer) -> String {
        let Self {
            lake,
            name,
            runtime,
            writers,
            ..
        } = self;
        let member = self.member.insert(member);
        let (sender, mut members) = watch::channel(BTreeSet::new());
        let stay = async {
            loop {
                if let Err(error) = member.poll().await {
                    warn_once(&format!(
                        "the group {} cannot be joined: {error}",
                        lake.settings.group
                    ));
                    sleep(MEMBERS_INTERVAL).await;
                }
            }
        };

        let write = async {
            let mut versions = lake.state.versions();
            let mut ticks = interval(MEMBERS_INTERVAL);
            loop {
                let owned = owned_tables(lake, name, &members.borrow_and_update());
                reconcile(lake, runtime, writers, owned);
                let ended = writers
                    .values_mut()
                    .filter(|writer| writer.stop.is_none())
                    .map(|writer| &mut writer.task)
                    .next();
                tokio::select! {
                    _ = versions.changed() => {}
                    _ = members.changed() => {}
                    _ = ticks.tick() => {}
                    Some(_) = futures_util::future::OptionFuture::from(ended) => {}
                }
            }
        };

        tokio::select! {
            never = stay => never,
            never = watch_members(lake, name, sender) => never,
            never = write => never,
        }
    }

    /// Stops this instance's table writers, and waits up to `LAST_COMMIT_MAX` for their last
    /// commits. Then leaves the group, so that the other instances take over the tables.
    pub(crate) async fn leave(self) {
        let tasks: Vec<_> = self
            .writers
            .into_values()
            .map(|running| running.task)
            .collect();
        _ = timeout(LAST_COMMIT_MAX, futures_util::future::join_all(tasks)).await;
        if let Some(member) = self.member {
            _ = timeout(LEAVE_MAX, member.close()).await;
        }
    }
}

/// Keeps `members` up to date with the names of the running lake instances, by polling the client
/// ids in their consumer group. This instance's `name` is always included. It never returns:
/// `String` only matches the caller's error type.
async fn watch_members(
    lake: &Lake,
    name: &str,
    members: watch::Sender<BTreeSet<String>>,
) -> String {
    loop {
        let mut names = match lake.admin.describe_group(&lake.settings.group).await {
            Ok(group) => group
                .members
                .into_iter()
                .map(|member| member.client_id)
                .into_set(),
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => BTreeSet::new(),
            Err(error) => {
                warn_once(&format!(
                    "the group {} cannot be described: {error}",
                    lake.settings.group
                ));
                members.borrow().clone()
            }
        };
        names.insert(name.to_owned());
        members.send_if_modified(|known| std::mem::replace(known, names) != *known);
        sleep(MEMBERS_INTERVAL).await;
    }
}

/// Returns the tables that the instance `name` is to write, given the group's members.
fn owned_tables(lake: &Lake, name: &str, members: &BTreeSet<String>) -> BTreeMap<String, Entry> {
    let tables = lake.state.read();
    let written: Vec<_> = tables
        .entries
        .iter()
        .filter(|(_, entry)| !entry.is_removed)
        .collect();
    let owners = assign_owners(
        &written
            .iter()
            .map(|(topic, _)| topic.as_str())
            .collect::<Vec<_>>(),
        members,
    );
    let own = written
        .into_iter()
        .zip(owners)
        .filter(|(_, owner)| *owner == name);
    own.map(|((topic, entry), _)| (topic.clone(), entry.clone()))
        .into_map()
}

/// Chooses which lake instance in `members` writes each topic's table, and returns the owners in
/// the order of `topics`. No instance gets more than an even share, rounded up. Rendezvous hashing
/// keeps most tables in place when members or topics change.
fn assign_owners<'a>(topics: &[&str], members: &'a BTreeSet<String>) -> Vec<&'a str> {
    let share = topics.len().div_ceil(members.len().max(1));
    let mut loads: Vec<_> = members.iter().map(|member| (member.as_str(), 0)).collect();
    let owner = |topic: &&str| {
        let hash = |member: &str| {
            digest(&SHA256, format!("{member}/{topic}").as_bytes())
                .as_ref()
                .to_vec()
        };
        let (member, load) = loads
            .iter_mut()
            .filter(|(_, load)| *load < share)
            .max_by_key(|(member, _)| hash(member))?;
        *load += 1;
        Some(*member)
    };
    topics.iter().filter_map(owner).collect()
}

/// Starts and stops lake table writers, so that one runs for each topic in `owned`, this instance's
/// assignment. A topic's new writer starts only after its previous writer has ended.
fn reconcile(
    lake: &Arc<Lake>,
    runtime: &Handle,
    writers: &mut HashMap<String, WriterTask>,
    owned: BTreeMap<String, Entry>,
) {
    writers.retain(|topic, running| {
        if owned.get(topic) != Some(&running.entry) {
            running.stop = None;
        }
        running.stop.is_some() || !running.task.is_finished()
    });

    for (topic, entry) in owned {
        writers.entry(topic).or_insert_with_key(|topic| {
            tracing::info!("{topic}: this instance writes its table");
            let (stop, stopped) = watch::channel(());
            let writer = Writer::new(Arc::clone(lake), topic.clone(), entry.clone());
            WriterTask {
                entry,
                stop: Some(stop),
                task: runtime.spawn(writer.run(stopped)),
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_member_has_more_than_its_share_and_most_tables_stay() {
        let names: Vec<String> = (0..60).map(|index| format!("topic-{index}")).collect();
        let topics: Vec<&str> = names.iter().map(String::as_str).collect();
        let [three, four] = [3, 4].map(|count| {
            (0..count)
                .map(|it| format!("lake-{it}"))
                .collect::<BTreeSet<_>>()
        });
        let before = assign_owners(&topics, &three);
        let after = assign_owners(&topics, &four);
        assert!(
            three
                .iter()
                .all(|member| before.iter().filter(|owner| *owner == member).count() == 20)
        );

        assert!(
            before
                .iter()
                .zip(&after)
                .filter(|(before, after)| before == after)
                .count()
                >= 35
        );
        assert!(assign_owners(&topics, &BTreeSet::new()).is_empty());
    }
}

//! `ottla recover`: chooses the recovery that a stopped node needs, explains it and carries it out.

pub(super) mod files;

use std::path::Path;

use ottla_base::rng::Rng;
use ottla_log::journal;
use ottla_node::config::BrokerConfig;
use ottla_node::quorum::{self, FirstVoters, FormatOptions};
use ottla_node::recovery::{Bucket, Plan, Step, Survey};
use ottla_node::remote::{METADATA_TOPIC, RemoteSegment, StoreFailure};

use super::{joining, membership};
use crate::driver::Clock;
use crate::remote::recovery::Inventory;
use crate::remote::{RemoteStore, TOKEN_FILE};
use crate::store::lock::DirectoryLocks;
use crate::store::{Durable as _, FileStore};

/// The command-line options of `ottla recover`.
#[derive(Debug, Default)]
pub struct Options {
    /// The command as the user has typed it, without `--execute`.
    pub command: String,
    pub executes: bool,
    pub lost: Option<Vec<i32>>,
    pub voters: Option<String>,
    pub keeps_voters: bool,
    pub takes_all_topics: bool,
}

/// One run of `ottla recover`, which plans the recovery of a stopped node and may carry it out.
struct Recovery<'a> {
    config: &'a BrokerConfig,
    options: &'a Options,
    say: &'a (dyn Fn(&str) + Sync),
    rng: Rng,
    remote: Option<RemoteStore>,
    inventory: Option<Inventory>,
    /// The keys of the store's markers that this node takes.
    markers: Vec<String>,
    /// How to format the node, if it has no metadata.
    format: Option<FormatOptions>,
    /// The voters that the only possible recovery would give up, if the user has not named any.
    unnamed: Vec<i32>,
}

/// Runs `ottla recover`, and passes its output to `say` line by line.
pub fn run(
    mut config: BrokerConfig,
    options: &Options,
    say: &(dyn Fn(&str) + Sync),
) -> Result<(), String> {
    super::localize(&mut config);
    super::complete_advertised_listeners(&mut config, &[]);
    membership::advertise_implied_listener(&mut config);
    let directories = quorum::log_dirs(&config);
    let existing = directories
        .iter()
        .map(String::as_str)
        .filter(|path| options.executes || Path::new(path).exists());
    let _locks = if options.executes {
        DirectoryLocks::take(existing)
    } else {
        DirectoryLocks::share(existing)
    }?;

    if options.executes {
        config
            .log_dirs
            .iter()
            .try_for_each(|log_dir| replay_journal(log_dir))?;
    }

    let rng = Rng::from_seed(super::seed()?);
    let remote = RemoteStore::open(&config)?;
    let mut recovery = Recovery {
        config: &config,
        options,
        say,
        rng,
        remote,
        inventory: None,
        markers: Vec::new(),
        format: None,
        unnamed: Vec::new(),
    };
    let mut plan = recovery.plan()?;
    recovery.print("Found", &plan.findings);
    if !recovery.unnamed.is_empty() {
        let voters = Vec::from_iter(recovery.unnamed.iter().map(i32::to_string)).join(",");
        let command = &options.command;
        let advice = format!(
            "Nothing was changed. If most voters are intact, just start them. To give up those that are gone for good, name them, on one survivor only:\n  \
             {command} --lost {voters}\nTo keep all voters and recover the rest of this node:\n  {command} --keep-voters"
        );
        if options.executes {
            return Err(advice);
        }
        say(&advice);
        return Ok(());
    } else if plan.actions.is_empty() {
        say("There is nothing to recover.");
        return Ok(());
    }

    if plan.losses.is_empty() {
        plan.losses.push("Nothing.".into());
    }
    recovery.print("Plan", &plan.actions);
    recovery.print("Lost", &plan.losses);
    recovery.print("Afterwards", &plan.afterwards);
    if options.executes {
        return recovery.execute(plan);
    }
    say("Nothing was changed. Add --execute to carry this out.");
    Ok(())
}

impl Recovery<'_> {
    /// Prints a title with the sentences indented below it, or nothing if there are no sentences.
    fn print(&self, title: &str, sentences: &[String]) {
        if !sentences.is_empty() {
            (self.say)(&format!("{title}:\n  {}\n", sentences.join("\n  ")));
        }
    }

    /// Inspects the node's files and peers, and chooses the recovery that it needs.
    fn plan(&mut self) -> Result<Plan, String> {
        let store = &mut FileStore::for_reading();
        let options = self.options;
        let survey = Survey::read(store, self.config)?;
        if !survey.has_metadata() && !quorum::other_controllers(self.config).is_empty() {
            return self.plan_new_disk(&survey);
        }

        let changes_voters =
            options.lost.is_some() || options.voters.is_some() || survey.has_moved();
        let mut addresses = survey.addresses();
        addresses.sort_by_key(|peer| (peer.id, peer.port));
        addresses.dedup();

        if let Some(peer) = addresses
            .iter()
            .find(|peer| joining::accepts_connections(&peer.host, peer.port))
        {
            let plan = survey.give_up_replicas();
            return if plan.gives_up_replicas && !changes_voters && peer.id != self.config.node_id {
                Ok(plan)
            } else {
                Err(format!(
                    "node {} of the old quorum's cluster still responds at {}:{}. If most voters run, just start this node. Otherwise stop all nodes first",
                    peer.id, peer.host, peer.port
                ))
            };
        }

        let changes_voters = changes_voters || !options.keeps_voters && survey.have_others_moved();
        let cluster_id = survey
            .cluster_id()
            .map_or_else(|| self.rng.uuid().to_string(), str::to_owned);
        let marker = self
            .remote
            .as_ref()
            .map(|remote| remote.marker_key(&cluster_id));

        if let Some((remote, key)) = self.remote.as_ref().zip(marker.as_ref()) {
            // New addresses replace the file of an earlier run, so they need its whole plan again.
            let taken = match std::fs::read_to_string(files::path(self.config, TOKEN_FILE)) {
                Ok(token) if !changes_voters => token.parse().ok(),
                _ => None,
            };
            if !remote
                .is_owned(key, survey.image(), taken)
                .map_err(store_failure_message)?
            {
                self.markers = vec![key.clone()];
            }
        }

        let mut plan = if options.keeps_voters || changes_voters && options.lost.is_none() {
            self.plan_all_voters(store, &survey)?
        } else if options.lost.is_none() && !survey.other_voters().is_empty() {
            self.unnamed = survey.other_voters();
            return survey.describe_survivor();
        } else {
            self.plan_survivors(store, &survey, marker)?
        };
        if !self.config.process_roles.broker && survey.image().topic(METADATA_TOPIC).is_some() {
            plan.findings.push("Only brokers use the remote store. To take it, run this command with --keep-voters on a broker.".into());
        }

        if !survey.has_metadata() && (plan.actions.is_empty() || options.keeps_voters) {
            return Err(format!(
                "{} has no metadata. Check log.dirs, and name the other controllers in controller.quorum.bootstrap.servers, or the store in ottla.remote.storage",
                self.config.metadata_log_dir
            ));
        } else if !survey.has_metadata() {
            self.format = Some(format_options(cluster_id, FirstVoters::Standalone));
        }

        for name in self
            .remote
            .iter()
            .flat_map(|remote| self.markers.iter().map(|key| remote.name(key)))
        {
            plan.actions.push(format!(
                "Take the store by its marker {name}. Its former owner can then only read."
            ));
        }
        Ok(plan)
    }

    /// Plans a recovery that keeps all the quorum's voters, at their old addresses or at new ones.
    fn plan_all_voters(
        &mut self,
        store: &mut FileStore,
        survey: &Survey<'_>,
    ) -> Result<Plan, String> {
        let mut plan = if !self.options.keeps_voters {
            survey.move_voters(store, self.options.voters.as_deref())?
        } else if self.markers.is_empty() && self.config.process_roles.broker {
            survey.give_up_replicas()
        } else {
            survey.restore_voters(store)?
        };
        if self.markers.is_empty() {
            return Ok(plan);
        }
        let Some(remote) = self.remote.as_ref() else {
            return Ok(plan);
        };

        if plan.steps.is_empty() {
            return Err(
                "no voter has a new address. To take the store, give --keep-voters instead".into(),
            );
        }

        let inventory = remote.inventory(self.say).map_err(store_failure_message)?;
        let read = |segment: &RemoteSegment, positions| {
            remote
                .read(segment, positions)
                .map_err(store_failure_message)
        };
        let mut bucket = Bucket::new(&inventory.segments, &read);
        bucket.is_newer = true;
        survey.protect_segments(
            store,
            Clock::start().now(),
            &mut self.rng,
            &bucket,
            &mut plan,
        )?;
        Ok(plan)
    }

    /// Plans a recovery by a new snapshot of the metadata, if that is needed, as when voters are
    /// lost. `marker` is the key of the object that records who owns the remote store.
    fn plan_survivors(
        &mut self,
        store: &mut FileStore,
        survey: &Survey<'_>,
        marker: Option<String>,
    ) -> Result<Plan, String> {
        let lost = self.options.lost.clone().unwrap_or_default();
        let is_needed = !lost.is_empty()
            || !self.markers.is_empty()
            || files::path(self.config, files::UNFINISHED).exists();
        let now = Clock::start().now();

        let Some((remote, marker)) = self.remote.as_ref().zip(marker) else {
            let plan = survey.drop_voters(store, now, &mut self.rng, &lost, None)?;
            return Ok(if is_needed || plan.has_found_more {
                plan
            } else {
                survey.give_up_replicas()
            });
        };

        let inventory = self
            .inventory
            .take()
            .map_or_else(|| remote.inventory(self.say), Ok)
            .map_err(store_failure_message)?;
        let inventory = self.inventory.insert(inventory);
        let others = Vec::from_iter(
            inventory
                .markers
                .iter()
                .filter(|key| **key != marker)
                .cloned(),
        );

        let takes_all = self.options.takes_all_topics || !survey.has_metadata();
        let read = |segment: &RemoteSegment, positions| {
            remote
                .read(segment, positions)
                .map_err(store_failure_message)
        };
        let mut bucket = Bucket::new(&inventory.segments, &read);
        bucket.owns_all = takes_all || others.is_empty();
        bucket.is_newer = !remote
            .is_owned(&marker, survey.image(), None)
            .map_err(store_failure_message)?;

        let mut plan = survey.drop_voters(store, now, &mut self.rng, &lost, Some(&bucket))?;
        if is_needed || plan.has_found_more {
            self.markers.clear();
            if takes_all {
                self.markers.extend(others);
            }
            self.markers.push(marker);
        } else {
            let findings = std::mem::replace(&mut plan, survey.give_up_replicas()).findings;
            plan.findings = findings;
        }

        plan.findings.push(format!(
            "Segments in the store: {}.",
            inventory.segments.len()
        ));
        if let Some(first) = inventory.unreadable.first() {
            plan.findings.push(format!(
                "{} more cannot be used, such as that of {first}.",
                inventory.unreadable.len()
            ));
        }
        Ok(plan)
    }

    /// Plans the recovery of a node whose disk was replaced, so that it has no metadata. The node
    /// rejoins its running cluster, and its former replicas are treated as lost.
    fn plan_new_disk(&mut self, survey: &Survey<'_>) -> Result<Plan, String> {
        let (cluster_id, address) = joining::find_running_cluster(self.config).ok_or(
            "this node has no metadata, and its other controllers have no leader. Start them, or recover one of them. \
             If all are gone, take them out of controller.quorum.bootstrap.servers or controller.quorum.voters",
        )?;
        let mut plan = survey.describe();
        let node = self.config.node_id;
        plan.findings.push(format!(
            "The cluster {cluster_id} runs, with a controller at {address}."
        ));
        plan.actions.push(format!(
            "Make this the new disk of node {node}. If its old one is only unmounted, mount that instead."
        ));
        plan.losses.push(format!(
            "The partitions whose only replica was on node {node}; kafka-topics --describe --unavailable-partitions lists them. \
             Tiered ones continue after their tiered end, and the others begin again at offset 0."
        ));
        plan.gives_up_replicas = true;
        self.format = Some(format_options(cluster_id, FirstVoters::Configured));
        Ok(plan)
    }

    /// Carries out the plan of `ottla recover` on the node's files and, if needed, on the remote
    /// store.
    fn execute(&mut self, mut plan: Plan) -> Result<(), String> {
        let config = self.config;
        let backup = Path::new(&quorum::metadata_dir(config))
            .join(format!("before-recovery-{}", Clock::start().now().wall));
        let note = |name, text: String| {
            files::execute_step(
                &Step::Write(files::path(config, name).display().to_string(), text.into()),
                &backup,
            )
        };
        let token = (!self.markers.is_empty()).then(|| self.rng.uuid());

        if let Some((remote, token)) = self.remote.as_ref().zip(token) {
            remote
                .take(&self.markers, token, self.say)
                .map_err(|failure| failure.to_string())?;
            plan.abandoned
                .iter()
                .try_for_each(|segment| remote.abandon(segment))
                .map_err(store_failure_message)?;
        }

        let replaces_files = plan.steps.iter().any(|step| matches!(step, Step::Keep(_)));
        if replaces_files {
            note(files::UNFINISHED, String::new())?;
        }
        if let Some(format) = self.format.take() {
            let mut new_disks = config.clone();
            if format.voters == FirstVoters::Standalone {
                // Formatting refuses partitions without metadata, which the next steps write.
                new_disks
                    .log_dirs
                    .retain(|dir| !Path::new(dir).join("meta.properties").exists());
            }
            super::format::write(&new_disks, &format, self.rng.next_u64())
                .map_err(|error| error.to_string())?;
            // The snapshot names the directory's id, which exists only now.
            plan = self.plan()?;
        }

        if plan.gives_up_replicas {
            note(files::GIVEN_UP, String::new())?;
        }
        plan.steps
            .iter()
            .try_for_each(|step| files::execute_step(step, &backup))?;

        // The token lets the node delete segments, so it follows the steps that protect them.
        if let Some(token) = token {
            note(TOKEN_FILE, token.to_string())?;
        }
        if replaces_files {
            files::execute_step(
                &Step::Remove(files::path(config, files::UNFINISHED).display().to_string()),
                &backup,
            )?;
            (self.say)(&format!(
                "The replaced files are kept in {}.",
                backup.display()
            ));
        }
        (self.say)(&format!("Node {} is recovered.", config.node_id));
        Ok(())
    }
}

/// Restores the appends in a log directory's write-ahead journal to their logs, and syncs them.
/// `ottla recover` needs this to know where the logs really end. The journal is kept until the
/// node's next start.
fn replay_journal(log_dir: &str) -> Result<(), String> {
    let mut store = FileStore::default();
    let replayed =
        journal::replay(&mut store, log_dir).map_err(|error| format!("{log_dir}: {error}"))?;
    for file in replayed.iter().flat_map(|replayed| &replayed.files) {
        store
            .sync_file(file)
            .map_err(|error| format!("{log_dir}: {error}"))?;
    }
    Ok(())
}

/// Builds the options for formatting the node's storage during recovery. Directories that are
/// already formatted are skipped.
fn format_options(cluster_id: String, voters: FirstVoters) -> FormatOptions {
    FormatOptions {
        cluster_id: Some(cluster_id),
        voters,
        ignore_formatted: true,
        ..FormatOptions::default()
    }
}

/// Formats a remote store failure, with advice on recovering without the store.
#[allow(clippy::needless_pass_by_value, reason = "it is for map_err")]
fn store_failure_message(failure: StoreFailure) -> String {
    format!(
        "{failure}. To recover without the store, add --override remote.log.storage.system.enable=false --override ottla.remote.storage="
    )
}

//! A ZooKeeper ensemble of three servers under faults, from one seed. Clients update one znode,
//! each conditionally on the version that it has read, and move between servers with their
//! sessions.

mod client;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;
use ottla_planted::{Mutation, Planted};

use self::client::{Client, Written};
use super::cluster::nodes::Shape;
use super::{ProcessId, SimDisk, Tally, World, WorldConfig};

const SERVERS: i32 = 3;
const CLIENTS: usize = 4;
/// The duration of the faults, in µs. `RECOVERY_US` is the time allowed for recovery afterwards.
const TROUBLED_US: u64 = 25_000_000;
const RECOVERY_US: u64 = 20_000_000;

/// A fault injected into an ensemble. It hits one server at a time, so the others can go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A server's process is killed.
    Crash,
    /// A server loses its power.
    PowerLoss,
    /// A server is cut off from all servers and clients.
    CutOff,
    /// A server is paused.
    Pause,
    /// A connection breaks.
    CutConnection,
    /// A client is paused for longer than its session time-out.
    ClientPause,
}

impl Fault {
    /// All faults.
    pub const ALL: [Self; 6] = [
        Self::Crash,
        Self::PowerLoss,
        Self::CutOff,
        Self::Pause,
        Self::CutConnection,
        Self::ClientPause,
    ];
}

/// A guarantee that the simulation of a ZooKeeper ensemble checks, such as that writes are ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// Each version of a znode has one writer, and reads return that writer's data.
    VersionsAreOnes,
    /// A write that begins after another has ended is ordered after it.
    WritesInOrder,
    /// No client sees a zxid or a version decrease, on any server.
    NothingGoesBack,
    /// A client with a watch is notified of a change before it can read it.
    WatchesFireFirst,
    /// A client that stays in contact keeps its session and its ephemeral znode.
    SessionsGoOn,
    /// The ephemeral znode of an expired session is deleted.
    EphemeralsGo,
    /// After the faults every client is served.
    ServedAgain,
}

impl Promise {
    /// All promises.
    pub const ALL: [Self; 7] = [
        Self::VersionsAreOnes,
        Self::WritesInOrder,
        Self::NothingGoesBack,
        Self::WatchesFireFirst,
        Self::SessionsGoOn,
        Self::EphemeralsGo,
        Self::ServedAgain,
    ];
}

/// How often each promise was checked, and the violations.
pub type Promises = super::checks::Checks<Promise>;

/// The results of one simulation of a ZooKeeper ensemble: the injected faults, the invariant checks
/// and counts of the clients' activity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// A digest of everything that happened.
    pub hash: u64,
    /// How often each fault was injected.
    pub faults: BTreeMap<Fault, u64>,
    pub promises: Promises,
    /// The counts of the faults' effects on messages and disks.
    pub tally: Tally,
    /// Writes that were acknowledged.
    pub writes: u64,
    /// Watches that fired.
    pub events: u64,
    /// Sessions that were resumed, on another server or on the same one.
    pub resumed: u64,
}

/// A simulated ZooKeeper ensemble with its clients.
struct Ensemble {
    world: World<SimDisk, Client>,
    clients: Vec<ProcessId>,
    promises: Promises,
}

impl Ensemble {
    /// Starts a simulated ZooKeeper ensemble and its clients. `planted` selects the deliberate bug
    /// to inject, if any.
    fn start(rng: &mut Rng, planted: Planted) -> Self {
        let ids: Vec<i32> = (1..=SERVERS).collect();
        let shape = Shape {
            brokers: ids.clone(),
            controllers: ids,
            serves_zookeeper: true,
            ..Shape::random(rng)
        };
        let mut world = World::new(WorldConfig {
            seed: rng.next_u64(),
            ..WorldConfig::default()
        });
        world.plant(planted);

        let mut promises = Promises::default();
        for (config, disk) in shape.build(rng, planted) {
            let started = world.add_host(config, disk);
            promises.check(Promise::ServedAgain, started.is_ok(), || {
                format!("the first start: {started:?}")
            });
        }

        let clients: Vec<_> = (0..CLIENTS)
            .map(|number| {
                world.spawn(Client::new(
                    rng.fork(),
                    SERVERS.unsigned_abs().into(),
                    number == 0,
                ))
            })
            .collect();
        Self {
            world,
            clients,
            promises,
        }
    }
}

/// Simulates a ZooKeeper ensemble under the faults of one seed, and returns the results. `mutation`
/// injects a deliberate bug.
pub fn run(seed: u64, mutation: Option<Mutation>) -> Report {
    let mut rng = Rng::from_seed(seed);
    let Ensemble {
        mut world,
        clients,
        mut promises,
    } = Ensemble::start(&mut rng, Planted::new(mutation));
    let mut faults = BTreeMap::new();
    while world.now().monotonic < Instant(TROUBLED_US) {
        let fault = run_random_fault(&mut world, &mut rng, &clients);
        *faults.entry(fault).or_default() += 1;
    }

    let healed = world.now().monotonic;
    world.run_until(Instant(healed.0 + RECOVERY_US));
    for (id, reason) in world.take_halts() {
        promises.check(Promise::ServedAgain, false, || {
            format!("{id} has given up: {reason}")
        });
    }

    let clients: Vec<&Client> = clients.iter().filter_map(|id| world.program(*id)).collect();
    check_invariants(&mut promises, &clients, healed);
    let sum = |of: fn(&Client) -> u64| clients.iter().copied().map(of).sum();
    Report {
        hash: world.trace_hash(),
        faults,
        promises,
        tally: *world.tally(),
        writes: sum(|client| client.written.len() as u64),
        events: sum(|client| client.events),
        resumed: sum(|client| client.resumed),
    }
}

/// Injects a random fault, runs the world through it and the recovery, and returns the fault.
fn run_random_fault(
    world: &mut World<SimDisk, Client>,
    rng: &mut Rng,
    clients: &[ProcessId],
) -> Fault {
    let id = 1 + rng.below(3) as i32;
    let lasts = 300_000 + rng.below(3_000_000);
    let until = Instant(world.now().monotonic.0 + lasts);
    let fault = Fault::ALL[rng.below(Fault::ALL.len() as u64) as usize];
    match fault {
        Fault::Crash => world.crash_host(id),
        Fault::PowerLoss => world.power_loss(id),
        Fault::CutOff => world.cut_off(id),
        Fault::Pause => world.pause_host(id, lasts),
        Fault::CutConnection => _ = world.cut_connection(),
        Fault::ClientPause => {
            let client = clients[rng.below(clients.len() as u64) as usize];
            world.tell(client, until.plus_ms(client::SESSION_MS));
        }
    }

    world.run_until(until);
    world.reconnect(id);
    if world
        .hosts()
        .any(|(other, host)| other == id && host.node().is_none())
    {
        // The reason for a failed start is reported among the halts.
        _ = world.start_host(id);
    }
    world.run_until(Instant(until.0 + 200_000 + rng.below(2_500_000)));
    fault
}

/// Checks the invariants that span all simulated ZooKeeper clients, such as the order of writes.
/// Adds the results, and those of each client's own checks, to `promises`. Each client must have
/// been served after `healed`, the time when the faults ended.
fn check_invariants(promises: &mut Promises, clients: &[&Client], healed: Instant) {
    for client in clients {
        let own = &client.promises;
        own.exercised
            .iter()
            .for_each(|(promise, count)| *promises.exercised.entry(*promise).or_default() += count);
        promises.violations.extend(own.violations.iter().cloned());
        promises.check(Promise::ServedAgain, client.served_at > healed, || {
            format!("a client was served last at {:?}", client.served_at)
        });
    }

    let mut written: Vec<Written> = clients
        .iter()
        .flat_map(|client| client.written.clone())
        .collect();
    written.sort_unstable_by_key(|one| one.version);

    let values: BTreeMap<i32, i64> = written
        .iter()
        .map(|one| (one.version, one.value))
        .into_map();
    promises.check(
        Promise::VersionsAreOnes,
        values.len() == written.len(),
        || format!("a version was given twice: {written:?}"),
    );

    for (version, value) in clients.iter().flat_map(|client| &client.reads) {
        promises.check(
            Promise::VersionsAreOnes,
            values.get(version).is_none_or(|written| written == value),
            || format!("version {version} was not written as it is read"),
        );
    }

    // No write with a lower version may have begun after this one ended.
    let mut latest = Instant(0);
    for one in &written {
        latest = latest.max(one.since);
        promises.check(Promise::WritesInOrder, latest <= one.until, || {
            format!("a write that began at {latest:?} is before {one:?}")
        });
    }
}

//! A stop as the server makes it: the broker hands its partitions over, and serves on for a while.

use ottla_base::ids::TopicPartition;

use super::checkers::unwell;
use super::nemesis::pick;
use super::scenario::{Scenario, shortened_leaders};
use crate::workload::{Order, Task};

/// The topic whose records are deleted, and not compacted.
const TOPIC: &str = "other-topic";
/// The pause after each step, µs at most. All of them together are shorter than a request may take.
const PAUSE_MAX_US: u64 = 700_000;
/// The places of two producers with `acks=all`.
const WAITING: usize = 0;
const OVERTAKING: usize = 1;

impl Scenario {
    /// A leader leaves with a record that its followers may lack. Before it hears from the next
    /// leader, that one has given the offset to another record and deleted it.
    pub(super) fn part_slowly(&mut self) {
        let Some(controller) = self.active_controller() else { return };
        let Some((leaver, name)) = self.leaver_beside(controller) else { return };
        self.note(format_args!("{leaver} leaves, and only {controller} hears it"));
        self.checkers.starts_again();
        for other in self.shape.brokers.iter().filter(|id| ![leaver, controller].contains(id)) {
            self.world.cut(leaver, *other);
        }
        self.send(WAITING, &name);
        self.pause();
        self.world.relieve_host(leaver);
        self.pause();
        // A producer that knew the old leader would go on writing through it.
        self.clients.replace_producer(&mut self.world, OVERTAKING, &mut self.rng);
        (0..=self.rng.below(3)).for_each(|_| self.send(OVERTAKING, &name));
        self.pause();
        let next = shortened_leaders(self.hosts().into_values()).find(|leader| *leader.name() == name);
        if let Some(committed) = next.map(|leader| leader.high_watermark()) {
            self.delete_below(&name, committed);
        }
        self.pause();
        self.world.join();
        self.pause();
        self.begin_stop(leaver, 0);
    }

    /// A broker and a partition that it leads, if all is well.
    fn leaver_beside(&mut self, controller: i32) -> Option<(i32, TopicPartition)> {
        let others = self.world.hosts().filter(|(id, _)| *id != controller && self.may_die(*id, false));
        let led = others.flat_map(|(id, host)| {
            shortened_leaders(std::iter::once(host)).map(move |leader| (id, leader.name().clone()))
        });
        let led: Vec<_> = led.filter(|(_, name)| &*name.topic == TOPIC).collect();
        let is_well = self.stopping.is_empty() && unwell(&self.hosts()).is_none();
        pick(&mut self.rng, &led).filter(|_| is_well).cloned()
    }

    fn send(&mut self, place: usize, to: &TopicPartition) {
        let order = Order { topic: TOPIC, partition: to.partition, key: None, padding: Some(10) };
        self.world.tell(self.clients.producers[place].0, Task::Send(order));
    }

    fn pause(&mut self) {
        let pause_us = self.rng.below(PAUSE_MAX_US);
        self.pass(pause_us);
    }
}

//! Keeps Kafka's benchmarks within the memory of a tab, which holds all simulated disks.

use ottla_log::MemoryStore;

use super::Terminal;
use super::containers::option;
use crate::Machines;

pub(crate) const PRODUCER_PERF_TEST: &str = "kafka-producer-perf-test";
/// The tools that write as fast as they can.
const LOAD_TOOLS: [&str; 3] = [
    PRODUCER_PERF_TEST,
    "kafka-verifiable-producer",
    "kafka-e2e-latency",
];
/// The most that one run of `kafka-producer-perf-test` sends.
const RUN_BYTES_MAX: u64 = 16 << 20;
/// Each record costs the tab as much work as this many bytes do.
const RECORD_BYTES_MIN: u64 = 160;
/// The size of all disks together at which a load is stopped.
const DISKS_BYTES_MAX: u64 = 512 << 20;

impl Terminal {
    /// Lowers the `--num-records` of `kafka-producer-perf-test` to what a tab can take. Tutorials
    /// ask for a gigabyte.
    pub(super) fn shorten_benchmark(&mut self, arguments: &mut [String]) {
        let number = |name| option(arguments, &[name]).and_then(|value| value.parse::<u64>().ok());
        let record_bytes = number("--record-size").unwrap_or(0).max(RECORD_BYTES_MIN);
        let records_max = (RUN_BYTES_MAX / record_bytes).max(1);
        if number("--num-records").is_none_or(|records| records <= records_max) {
            return;
        }

        self.explain(
            &format!("이 탭의 디스크는 메모리에 있으므로 레코드를 {records_max}개만 보냅니다."),
            &format!("This tab keeps its disks in memory, so only {records_max} records are sent."),
        );
        for at in 0..arguments.len() {
            if arguments[at].starts_with("--num-records=") {
                arguments[at] = format!("--num-records={records_max}");
            } else if at > 0 && arguments[at - 1] == "--num-records" {
                arguments[at] = records_max.to_string();
            }
        }
    }

    /// Kills the terminal's load tool once the disks are so large that the tab could crash.
    pub(crate) fn stop_load_at_full_disks(&mut self, world: &mut Machines) {
        let Some(process) = self.process() else {
            return;
        };
        let is_load = self
            .running()
            .is_some_and(|tool| LOAD_TOOLS.contains(&tool));

        if !is_load
            || world
                .hosts()
                .map(|(_, host)| used_bytes(&host.store))
                .sum::<u64>()
                < DISKS_BYTES_MAX
        {
            return;
        }

        self.explain(
            "이 탭의 디스크가 가득 찼습니다. 큰 토픽을 지우거나 빈 클러스터에서 다시 시작하세요.",
            "This tab's disks are full. Delete a large topic, or begin again with an empty cluster.",
        );
        world.reap(process);
    }
}

fn used_bytes(disk: &MemoryStore) -> u64 {
    disk.nodes()
        .filter_map(|(path, _)| Some(disk.content_at(path)?.len()))
        .sum()
}

#[cfg(test)]
mod tests {
    use ottla_log::memory::{Content, Inode, Node};

    use crate::{Input, Playground};

    #[test]
    fn a_load_runs_until_the_disks_are_full() {
        let mut playground = Playground::new(7);
        let text = "kafka-verifiable-producer.sh --bootstrap-server localhost:9092 --topic t --throughput 1";
        playground.input(Input::Line {
            terminal: 0,
            text: text.to_owned(),
        });
        playground.advance(playground.now_us() + 2_000_000);
        assert!(playground.terminals[0].running().is_some());

        // The files share their pages.
        let mebibyte = Content::from_bytes(&vec![0; 1 << 20]);
        let disk = &mut playground.world.host_mut(1).unwrap().store;
        for number in 1_000_000..1_000_512 {
            disk.set_content(Inode(number), mebibyte.clone());
            disk.set_node(&format!("/{number}"), Some(Node::File(Inode(number))));
        }

        playground.advance(playground.now_us() + 2_000_000);
        let terminal = &playground.terminals[0];
        assert!(
            terminal
                .lines()
                .any(|line| line.text.starts_with("This tab's disks are full."))
        );
        assert_eq!(terminal.exit_code(), Some(crate::KILLED));
    }
}

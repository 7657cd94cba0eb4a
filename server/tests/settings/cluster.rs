//! Nodes as processes, and the requests that the tests of settings share.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, SystemTime};

use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::metadata_response::MetadataResponsePartition;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, CreateTopicsRequest, FetchRequest,
    IncrementalAlterConfigsRequest, ListOffsetsRequest, MetadataRequest, ProduceRequest,
};
use ottla_protocol::{ErrorCode, Records, Request};
use ottla_record::{Batch, BatchBuilder, BatchOptions, Compressors, batches};

use super::client::{Client, HANG};
use crate::ports::free_port;
use crate::process::{Server, executable, spawn};
use crate::wait::Wait;

/// Short intervals, so that an effect shows soon.
const FILE: &str = "controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:{controller}
listeners={listeners}
listener.security.protocol.map={protocols}
advertised.listeners=PLAINTEXT://127.0.0.1:{port}
ottla.http.listeners=
ottla.shards=1
ottla.log.flush.idle.ms=3600000
auto.create.topics.enable=false
broker.heartbeat.interval.ms=200
log.cleaner.backoff.ms=20
log.cleaner.dedupe.buffer.size=100000
log.initial.task.delay.ms=0
log.retention.check.interval.ms=20
remote.log.manager.task.interval.ms=20
unclean.leader.election.interval.ms=50
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.num.partitions=1
share.coordinator.state.topic.replication.factor=1
";

/// The timestamps of ListOffsets that name an offset.
pub const END: i64 = -1;
pub const START: i64 = -2;
pub const LOCAL_START: i64 = -4;
pub const LAST_TIERED: i64 = -5;

#[derive(Clone, Copy, Debug)]
pub enum Resource {
    /// The topic `t`.
    Topic,
    /// The group `g`.
    Group,
    Broker(i32),
    AllBrokers,
}

/// Node 1 is a broker and the controller. Further nodes are brokers.
pub struct Cluster {
    nodes: BTreeMap<i32, Node>,
    directory: tempfile::TempDir,
    pub more_lines: String,
    pub controller_port: u16,
    /// Counts the observations, for fresh names and offsets.
    pub round: i64,
    /// A measurement from before the change.
    pub baseline: Option<i64>,
}

struct Node {
    port: u16,
    /// For a second listener.
    extra_port: u16,
    process: Option<Server>,
    client: Option<Client>,
}

impl Cluster {
    /// Starts node 1. Every node gets `more_lines` in its file, after [`Cluster::expand`].
    pub fn new(more_lines: &str) -> Self {
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            directory: tempfile::tempdir().expect("a directory"),
            more_lines: more_lines.to_owned(),
            controller_port: free_port(),
            round: 0,
            baseline: None,
        };
        if more_lines.contains("ssl.") {
            for authority in ["a", "b"] {
                cluster.run(&format!("certs {authority}"), "");
            }
        }

        std::fs::create_dir(cluster.path("remote")).expect("a directory");
        cluster.start(1);
        cluster
    }

    pub fn start(&mut self, id: i32) {
        self.nodes.entry(id).or_insert_with(|| Node {
            port: free_port(),
            extra_port: free_port(),
            process: None,
            client: None,
        });

        let roles = if id == 1 {
            "broker,controller"
        } else {
            "broker"
        };
        let lines = format!(
            "node.id={id}\nprocess.roles={roles}\nlog.dirs={{dir}}/{id}\n{FILE}{}",
            self.more_lines
        );
        let file = format!("{id}.properties");
        std::fs::write(self.path(&file), self.expand(id, &lines)).expect("written");
        self.run(
            &format!("kafka-storage format --ignore-formatted -t MkU3OEVBNTcwNTJENDM2Qk -c {file}"),
            "",
        );

        let process = spawn(
            self.directory.path(),
            &id.to_string(),
            self.command().args(["server", &file]),
        );
        self.node(id).process = Some(process);
        self.until_logged(id, "Kafka Server started");
        self.node(id).client = Client::connect(self.port(id)).ok();
    }

    pub fn kill(&mut self, id: i32) {
        drop(self.node(id).process.take());
    }

    /// Fills in the directory, and a node's ports and first listeners.
    pub fn expand(&self, id: i32, text: &str) -> String {
        let of_controller = if id == 1 {
            ",CONTROLLER://127.0.0.1:{controller}"
        } else {
            ""
        };
        text.replace(
            "{listeners}",
            &format!("PLAINTEXT://127.0.0.1:{{port}}{of_controller}"),
        )
        .replace(
            "{protocols}",
            "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,EXTRA:PLAINTEXT,TLS:SSL,LOGIN:SASL_PLAINTEXT",
        )
        .replace("{port}", &self.port(id).to_string())
        .replace("{extra}", &self.extra_port(id).to_string())
        .replace("{controller}", &self.controller_port.to_string())
        .replace("{dir}", &self.directory.path().display().to_string())
        .replace(
            "{stores}",
            &std::path::absolute("tests/settings/stores")
                .unwrap()
                .display()
                .to_string(),
        )
    }

    pub fn port(&self, id: i32) -> u16 {
        self.nodes[&id].port
    }

    pub fn extra_port(&self, id: i32) -> u16 {
        self.nodes[&id].extra_port
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    #[track_caller]
    pub fn until(&mut self, mut holds: impl FnMut(&mut Self) -> bool) {
        let happened = Wait::up_to(HANG).every_ms(20).until(|| holds(self));
        assert!(
            happened,
            "it never happened:\n{}{}",
            self.read("1.out"),
            self.read("2.out")
        );
    }

    #[track_caller]
    pub fn until_logged(&mut self, id: i32, text: &str) {
        self.until(|cluster| cluster.read(&format!("{id}.out")).contains(text));
    }

    /// Runs one of Kafka's tools against node 1.
    pub fn tool(&self, name: &str, arguments: &str, input: &str) -> Output {
        self.run(
            &format!(
                "{name} --bootstrap-server 127.0.0.1:{} {arguments}",
                self.port(1)
            ),
            input,
        )
    }

    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.client(1).call(version, request)
    }

    /// Sets a key, or deletes it. The error is the broker's sentence.
    pub fn alter(
        &mut self,
        resource: Resource,
        key: &str,
        value: Option<&str>,
    ) -> Result<(), String> {
        let (resource_type, name, id) = match resource {
            Resource::Topic => (2, "t".to_owned(), 1),
            Resource::Group => (32, "g".to_owned(), 1),
            Resource::Broker(id) => (4, id.to_string(), id),
            Resource::AllBrokers => (4, String::new(), 1),
        };
        let value = value.map(|value| self.expand(id, value).into());
        let configs = vec![AlterableConfig {
            name: key.into(),
            config_operation: value.is_none().into(),
            value,
        }];
        let resources = vec![AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs,
        }];

        let request = IncrementalAlterConfigsRequest {
            resources,
            validate_only: false,
        };
        let response = self.client(id).call(1, &request).responses.remove(0);
        if response.error_code == 0 {
            Ok(())
        } else {
            Err(format!("{key}: {:?}", response.error_message))
        }
    }

    #[track_caller]
    pub fn set(&mut self, resource: Resource, key: &str, value: &str) {
        self.alter(resource, key, Some(value))
            .expect("the change is accepted");
    }

    /// Creates a topic with all its partitions on broker 1.
    pub fn create(&mut self, name: &str, partitions: i32) {
        let assignments = (0..partitions).map(|partition_index| CreatableReplicaAssignment {
            partition_index,
            broker_ids: vec![1],
        });
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: assignments.collect(),
            ..Default::default()
        };
        let response = self.call(
            7,
            &CreateTopicsRequest {
                topics: vec![topic],
                timeout_ms: 60_000,
                ..Default::default()
            },
        );
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
        self.until(|cluster| cluster.offset_of(name, 0, END) == 0);
    }

    /// Begins to move `t-0`.
    pub fn reassign(&mut self, replicas: &[i32]) {
        let partitions = vec![ReassignablePartition {
            partition_index: 0,
            replicas: Some(replicas.to_vec()),
        }];
        let topics = vec![ReassignableTopic {
            name: "t".into(),
            partitions,
        }];
        let response = self.call(
            0,
            &AlterPartitionReassignmentsRequest {
                topics,
                ..Default::default()
            },
        );
        assert_eq!(
            response.responses[0].partitions[0].error_code, 0,
            "{response:?}"
        );
    }

    pub fn partitions(&mut self, topic: &str) -> Vec<MetadataResponsePartition> {
        let topics = self
            .call(
                9,
                &MetadataRequest {
                    topics: None,
                    ..Default::default()
                },
            )
            .topics;
        topics
            .into_iter()
            .filter(|found| found.name.as_deref() == Some(topic))
            .flat_map(|found| found.partitions)
            .collect()
    }

    /// Writes a record to `t-0`, with a later timestamp than the one before.
    pub fn produce(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) -> ErrorCode {
        std::thread::sleep(Duration::from_millis(3));
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(now_ms(), key, value, &[]);
        self.produce_batch(0, &batch, None)
    }

    pub fn produce_batch(
        &mut self,
        index: i32,
        batch: &BatchBuilder,
        transactional_id: Option<&str>,
    ) -> ErrorCode {
        let partition_data = vec![PartitionProduceData {
            index,
            records: Records::Bytes(batch.build(&Compressors::default())),
        }];
        let topic_data = vec![TopicProduceData {
            name: "t".into(),
            partition_data,
            ..Default::default()
        }];
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 60_000,
            topic_data,
            transactional_id: transactional_id.map(Into::into),
        };
        ErrorCode::of(self.call(9, &request).responses[0].partition_responses[0].error_code)
    }

    /// Fetches from `t-0` without waiting for new records.
    pub fn fetch(&mut self, fetch_offset: i64) -> Vec<Batch> {
        let partitions = vec![FetchPartition {
            fetch_offset,
            partition_max_bytes: 1,
            ..Default::default()
        }];
        let topics = vec![FetchTopic {
            topic: "t".into(),
            partitions,
            ..Default::default()
        }];
        let response = self.call(
            12,
            &FetchRequest {
                min_bytes: 1,
                topics,
                ..Default::default()
            },
        );

        let bytes = response.responses[0].partitions[0]
            .records
            .bytes()
            .cloned()
            .unwrap_or_default();
        batches(&bytes).map_while(Result::ok).collect()
    }

    pub fn offset(&mut self, timestamp: i64) -> i64 {
        self.offset_of("t", 0, timestamp)
    }

    /// Returns −1 for an error.
    pub fn offset_of(&mut self, topic: &str, partition_index: i32, timestamp: i64) -> i64 {
        let partitions = vec![ListOffsetsPartition {
            partition_index,
            timestamp,
            ..Default::default()
        }];
        let topics = vec![ListOffsetsTopic {
            name: topic.into(),
            partitions,
        }];
        self.call(
            9,
            &ListOffsetsRequest {
                topics,
                replica_id: -1,
                ..Default::default()
            },
        )
        .topics[0]
            .partitions[0]
            .offset
    }

    fn run(&self, arguments: &str, input: &str) -> Output {
        let mut command = self.command();
        command
            .args(arguments.split_whitespace())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());

        let mut child = command.spawn().expect("the binary runs");
        child
            .stdin
            .take()
            .expect("piped")
            .write_all(input.as_bytes())
            .expect("written");

        let output = child.wait_with_output().expect("it ends");
        assert!(output.status.success(), "{arguments}: {output:?}");
        output
    }

    fn command(&self) -> Command {
        let mut command = Command::new(executable());
        command.current_dir(self.directory.path());
        command
    }

    fn node(&mut self, id: i32) -> &mut Node {
        self.nodes.get_mut(&id).expect("a node")
    }

    fn client(&mut self, id: i32) -> &mut Client {
        self.node(id).client.as_mut().expect("a connection")
    }
}

pub fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH
        .elapsed()
        .expect("a clock")
        .as_millis() as i64
}

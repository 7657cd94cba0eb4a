//! `MirrorHeartbeatConnector`: writes the time to the target's topic `heartbeats`.

use ottla_connect_api::{
    Config, ConfigDef, Connector, ConnectorKind, Context, Error, Properties, Result, SourceOffset,
    SourceRecord, SourceTask, Task, json,
};

use super::cluster::{Cluster, Side, missing_servers};
use super::policy::{HEARTBEATS, Policy};
use super::{ByteSchemas, PeriodicJob, keys, records};

const EMIT: &str = "emit.heartbeats";
const FACTOR: &str = "heartbeats.topic.replication.factor";

/// The MirrorMaker 2 connector that emits periodic heartbeat records, which show that a replication
/// flow is alive.
pub(crate) struct MirrorHeartbeatConnector;

impl Connector for MirrorHeartbeatConnector {
    fn class(&self) -> &str {
        "org.apache.kafka.connect.mirror.MirrorHeartbeatConnector"
    }

    fn version(&self) -> &str {
        ottla_connect_api::KAFKA_VERSION
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Source
    }

    fn definition(&self) -> ConfigDef {
        keys::with_periodic_job(keys::common(), EMIT, (true, 1), "a heartbeat is written").define(
            keys::replication_factor_key(FACTOR, 3, "the topic of heartbeats"),
        )
    }

    fn validate(&self, config: &Config, _: &Context) -> Vec<Error> {
        missing_servers(config, &[Side::Target])
    }

    /// Creates the topic and configures one task. Ignores `enabled`, since a flow replicates the
    /// heartbeats that the reverse flow writes.
    fn task_configs(
        &self,
        config: &Config,
        _: usize,
        context: &Context,
    ) -> Result<Vec<Properties>> {
        if PeriodicJob::new(config, EMIT).interval.is_none() {
            return Ok(Vec::new());
        }
        Cluster::new(Side::Target, config, context)?
            .create_compacted(HEARTBEATS, config, FACTOR)?;
        Ok(vec![config.originals().clone()])
    }

    fn alter_offsets(&self, _: &Config, offsets: &[SourceOffset], _: &Context) -> Result<bool> {
        super::check_offsets(offsets, &["sourceClusterAlias", "targetClusterAlias"])
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        let policy = Policy::new(config);
        let emit = PeriodicJob::new(config, EMIT);
        Ok(Task::source(MirrorHeartbeatTask {
            policy,
            emit,
            context: context.clone(),
        }))
    }
}

/// The MirrorMaker source task that periodically emits heartbeat records, by which replication
/// between two clusters can be monitored.
struct MirrorHeartbeatTask {
    policy: Policy,
    emit: PeriodicJob,
    context: Context,
}

impl SourceTask for MirrorHeartbeatTask {
    fn poll(&mut self) -> Result<Vec<SourceRecord>> {
        let now_ms = self.context.now_ms();
        let Policy { source, target, .. } = &self.policy;
        self.emit.run_if_due(now_ms, || {
            let partition = json!({"sourceClusterAlias": source, "targetClusterAlias": target});
            Ok(vec![ByteSchemas::new().internal(
                HEARTBEATS,
                records::encode_heartbeat(source, target, now_ms),
                partition,
                now_ms,
            )])
        })
    }
}

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.metrics.PluginMetrics;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.sink.ErrantRecordReporter;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;
import org.apache.kafka.connect.sink.SinkTaskContext;

/** A sink's task with its steps, and its context. */
final class SinkPipeline implements Session.Calls, SinkTaskContext, ErrantRecordReporter {
    /** Each failed preCommit repeats records, so the task fails after this many in a row. */
    private static final int REWINDS_MAX = 2;

    private final Session session;
    private final Map<String, String> config;
    private final boolean toleratesErrors;
    private final boolean hasReporter;
    private final boolean hasDeadLetters;
    private final PluginMetrics metrics;
    private final Steps<SinkRecord> steps;
    private final SinkTask task;
    private final Set<TopicPartition> assignment = ConcurrentHashMap.newKeySet();
    /** The first offset that the task has not allowed to be committed. */
    private final Map<TopicPartition, Long> uncommitted = new HashMap<>();
    private int rewinds;

    /** A record that keeps what the worker needs for its dead letter, also through copies. */
    private static final class Consumed extends SinkRecord {
        private final byte[] bytes;

        Consumed(SinkRecord it, byte[] bytes) {
            super(it.topic(), it.kafkaPartition(), it.keySchema(), it.key(), it.valueSchema(), it.value(),
                it.kafkaOffset(), it.timestamp(), it.timestampType(), it.headers(),
                it.originalTopic(), it.originalKafkaPartition(), it.originalKafkaOffset());
            this.bytes = bytes;
        }

        @Override
        public SinkRecord newRecord(String topic, Integer partition, Schema keySchema, Object key,
                Schema valueSchema, Object value, Long timestamp, Iterable<Header> headers) {
            SinkRecord copy =
                super.newRecord(topic, partition, keySchema, key, valueSchema, value, timestamp, headers);
            return new Consumed(copy, bytes);
        }
    }

    SinkPipeline(Session session, JsonNode head) throws ClassNotFoundException {
        this.session = session;
        config = Session.properties(head.get("config"));
        JsonNode common = head.get("common");
        toleratesErrors = common.path("errors.tolerance").asText().equals("all");
        hasDeadLetters = !common.path("errors.deadletterqueue.topic.name").asText().isEmpty();
        hasReporter = common.path("errors.log.enable").asBoolean() || hasDeadLetters;
        metrics = session.metrics();
        steps = Steps.ofTask(session, head);
        task = (SinkTask) ConnectorCalls.task(session, config);
        task.initialize(this);
        session.own(task::stop);
        session.own(() -> close(List.copyOf(assignment)));
        task.start(config);
    }

    @Override
    public Object handle(String call, JsonNode head) {
        List<TopicPartition> partitions = new ArrayList<>();
        head.path("partitions").forEach(partition -> partitions.add(partition(partition)));
        switch (call) {
            case "open" -> {
                assignment.addAll(partitions);
                task.open(partitions);
            }
            case "put" -> put();
            case "close" -> close(partitions);
            default -> {
                return preCommit(head.get("offsets"));
            }
        }
        return null;
    }

    /** All records are read first: one that is left unread may define a schema of later ones. */
    private void put() {
        Decoder decoder = session.decoder;
        List<SinkRecord> received = new ArrayList<>();
        for (int count = decoder.body.getInt(); count > 0; count--) {
            SinkRecord record =
                decoder.record().forSink(decoder.text(), decoder.body.getInt(), decoder.body.getLong());
            byte[] consumed = decoder.bytes();
            uncommitted.putIfAbsent(origin(record), record.originalKafkaOffset());
            received.add(consumed == null ? record : new Consumed(record, consumed));
        }
        List<SinkRecord> records = new ArrayList<>(received.size());
        for (SinkRecord record : received) {
            try {
                SinkRecord changed = steps.transform(steps.decode(record));
                if (changed != null) {
                    records.add(record instanceof Consumed it ? new Consumed(changed, it.bytes) : changed);
                } else {
                    session.filtered++;
                }
            } catch (Errors.OfStep error) {
                report(record, error.failure());
                // The report then fails the task, and nothing of this put is committed.
                if (!toleratesErrors || Errors.isRetriable(error.getCause())) {
                    return;
                }
            }
        }
        task.put(records);
    }

    private List<List<Object>> preCommit(JsonNode offsets) {
        Map<TopicPartition, OffsetAndMetadata> current = new HashMap<>();
        offsets.forEach(pair ->
            current.put(partition(pair.get(0)), new OffsetAndMetadata(pair.get(1).asLong())));
        Map<TopicPartition, OffsetAndMetadata> allowed = null;
        try {
            allowed = task.preCommit(new HashMap<>(current));
            rewinds = 0;
        } catch (RuntimeException error) {
            if (!Errors.isOutage(error) && ++rewinds > REWINDS_MAX) {
                throw error;
            }
            System.err.println("preCommit failed, so the task rewinds to its last commit: " + Errors.trace(error));
            current.keySet().forEach(partition -> offset(partition, uncommitted.getOrDefault(partition, -1L)));
        }
        List<List<Object>> pairs = new ArrayList<>();
        if (allowed != null) {
            allowed.forEach((partition, offset) -> {
                if (current.containsKey(partition) && offset.offset() <= current.get(partition).offset()) {
                    pairs.add(List.of(json(partition), offset.offset()));
                    uncommitted.put(partition, offset.offset());
                }
            });
        }
        return pairs;
    }

    private void close(List<TopicPartition> partitions) {
        try {
            if (!partitions.isEmpty()) {
                task.close(partitions);
            }
        } finally {
            partitions.forEach(assignment::remove);
            partitions.forEach(uncommitted::remove);
        }
    }

    private static TopicPartition partition(JsonNode json) {
        return new TopicPartition(json.get("topic").asText(), json.get("partition").asInt());
    }

    private static TopicPartition origin(SinkRecord record) {
        return new TopicPartition(record.originalTopic(), record.originalKafkaPartition());
    }

    private static ObjectNode json(TopicPartition partition) {
        return Session.JSON.createObjectNode()
            .put("topic", partition.topic())
            .put("partition", partition.partition());
    }

    private void report(SinkRecord record, ObjectNode failure) {
        ObjectNode report = Session.JSON.createObjectNode().put("offset", record.originalKafkaOffset());
        report.set("partition", json(origin(record)));
        if (record instanceof Consumed consumed) {
            report.put("consumed", consumed.bytes);
        } else if (hasDeadLetters) {
            Encoder encoder = new Encoder();
            encoder.record(steps.encode(record));
            report.put("copy", Utils.toArray(encoder.take()));
        }
        session.reports.add(report.set("failure", failure));
    }

    /** Done at once: the worker commits no later offset before the dead letter is written. */
    @Override
    public Future<Void> report(SinkRecord record, Throwable error) {
        ObjectNode failure = new Errors.OfStep("TASK_PUT", "", null, error).failure();
        failure.withObjectProperty("error").put("kind", "Record");
        report(record, failure);
        if (!toleratesErrors) {
            throw new ConnectException("Tolerance exceeded in error handler", error);
        }
        return CompletableFuture.completedFuture(null);
    }

    @Override
    public ErrantRecordReporter errantRecordReporter() {
        return hasReporter ? this : null;
    }

    @Override
    public Map<String, String> configs() {
        return config;
    }

    @Override
    public void offset(Map<TopicPartition, Long> offsets) {
        offsets.forEach((partition, offset) -> offset(partition, offset == null ? -1 : offset));
    }

    @Override
    public void offset(TopicPartition partition, long offset) {
        session.requests.add(Map.of("seek", List.of(json(partition), offset)));
    }

    @Override
    public void timeout(long timeoutMs) {
        session.requests.add(Map.of("backoff", timeoutMs));
    }

    @Override
    public Set<TopicPartition> assignment() {
        return Set.copyOf(assignment);
    }

    @Override
    public void pause(TopicPartition... partitions) {
        List.of(partitions).forEach(partition -> session.requests.add(Map.of("pause", json(partition))));
    }

    @Override
    public void resume(TopicPartition... partitions) {
        List.of(partitions).forEach(partition -> session.requests.add(Map.of("resume", json(partition))));
    }

    @Override
    public void requestCommit() {
        session.requests.add("commit");
    }

    @Override
    public PluginMetrics pluginMetrics() {
        return metrics;
    }
}

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.metrics.PluginMetrics;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;
import org.apache.kafka.connect.source.SourceTaskContext;
import org.apache.kafka.connect.source.TransactionContext;
import org.apache.kafka.connect.storage.OffsetStorageReader;

/** A source's task with its steps, and its context. */
final class SourcePipeline implements Session.Calls, SourceTaskContext, TransactionContext {
    /** The pause after a poll that gave nothing. Most tasks have waited within it already. */
    private static final int IDLE_MS = 5;
    private static final byte COMMIT = 1;
    private static final byte ABORT = 2;

    /** A record of the task, and the topic that the steps have given it. */
    private record Sent(SourceRecord record, String topic) {}

    private final Session session;
    private final Map<String, String> config;
    private final boolean hasBoundaries;
    private final PluginMetrics metrics;
    private final Steps<SourceRecord> steps;
    private final SourceTask task;
    /** The worker's credit bounds these. */
    private final Queue<Sent> unacknowledged = new ArrayDeque<>();
    private final Map<SourceRecord, Byte> boundaries = Collections.synchronizedMap(new IdentityHashMap<>());

    SourcePipeline(Session session, JsonNode head) throws ClassNotFoundException {
        this.session = session;
        config = Session.properties(head.get("config"));
        hasBoundaries = head.get("common").path("transaction.boundary").asText().equals("connector")
            && "enabled".equalsIgnoreCase(
                session.worker.getOrDefault("exactly.once.source.support", "").trim());
        metrics = session.metrics();
        steps = Steps.ofTask(session, head);
        task = (SourceTask) ConnectorCalls.task(session, config);
        task.initialize(this);
        session.own(task::stop);
        task.start(config);
    }

    @Override
    public Object handle(String call, JsonNode head) throws Exception {
        if (call.equals("poll")) {
            List<SourceRecord> records = task.poll();
            write(records == null ? List.of() : records);
            return IDLE_MS;
        } else if (call.equals("acknowledged")) {
            acknowledge();
        } else {
            session.store(head.get("offsets"));
            logged("commit", task::commit);
        }
        return null;
    }

    private void write(List<SourceRecord> polled) throws JsonProcessingException {
        SourceRecord[] records = polled.toArray(new SourceRecord[0]);
        boolean[] isLast = lastOfTheirPartitions(records);
        Encoder encoder = session.encoder;
        encoder.count(records.length);
        for (int index = 0; index < records.length; index++) {
            SourceRecord record = records[index];
            SourceRecord encoded = null;
            Errors.OfStep failure = null;
            try {
                SourceRecord changed = steps.transform(record);
                encoded = changed == null ? null : steps.encode(changed);
            } catch (Errors.OfStep error) {
                failure = error;
            }
            encoder.record(encoded != null ? encoded : failure != null ? record : withoutData(record));
            encoder.bytes(isLast[index] || hasBoundaries || failure != null ? offset(record) : null);
            encoder.tag(boundaries.getOrDefault(record, (byte) 0));
            encoder.tag(encoded != null ? 0 : failure == null ? 1 : 2);
            if (failure != null) {
                encoder.bytes(Session.JSON.writeValueAsBytes(failure.failure()));
            }
            boundaries.remove(record);
            unacknowledged.add(new Sent(record, (encoded != null ? encoded : record).topic()));
        }
    }

    /** Only these offsets are saved, and each costs as much as its record. */
    private static boolean[] lastOfTheirPartitions(SourceRecord[] records) {
        boolean[] isLast = new boolean[records.length];
        Set<Map<String, ?>> seen = new HashSet<>();
        for (int index = records.length - 1; index >= 0; index--) {
            isLast[index] = seen.add(records[index].sourcePartition());
        }
        return isLast;
    }

    private static SourceRecord withoutData(SourceRecord record) {
        return new SourceRecord(null, null, record.topic(), null, null);
    }

    private static byte[] offset(SourceRecord record) throws JsonProcessingException {
        if (record.sourcePartition() == null && record.sourceOffset() == null) {
            return null;
        }
        Map<String, Object> both = new HashMap<>();
        both.put("partition", record.sourcePartition() == null ? Map.of() : record.sourcePartition());
        both.put("offset", record.sourceOffset());
        return Session.JSON.writeValueAsBytes(both);
    }

    private void acknowledge() {
        for (int count = session.decoder.body.getInt(); count > 0; count--) {
            Sent sent = unacknowledged.remove();
            int partition = session.decoder.body.getInt();
            long offset = session.decoder.body.getLong();
            long timestamp = sent.record.timestamp() == null ? -1 : sent.record.timestamp();
            RecordMetadata metadata = partition < 0 ? null
                : new RecordMetadata(new TopicPartition(sent.topic, partition), offset, 0, timestamp, -1, -1);
            logged("commitRecord", () -> task.commitRecord(sent.record, metadata));
        }
    }

    private interface Notice {
        void give() throws InterruptedException;
    }

    /** As in Java's worker, a task goes on after it has failed to take note of its progress. */
    private void logged(String name, Notice notice) {
        try {
            notice.give();
        } catch (RuntimeException | InterruptedException error) {
            System.err.println(Thread.currentThread().getName() + ": " + name + " failed: "
                + Errors.trace(error));
        }
    }

    @Override
    public Map<String, String> configs() {
        return config;
    }

    @Override
    public OffsetStorageReader offsetStorageReader() {
        return session;
    }

    @Override
    public PluginMetrics pluginMetrics() {
        return metrics;
    }

    @Override
    public TransactionContext transactionContext() {
        return hasBoundaries ? this : null;
    }

    @Override
    public void commitTransaction() {
        session.requests.add(Map.of("end_transaction", "Commit"));
    }

    @Override
    public void commitTransaction(SourceRecord record) {
        boundaries.put(record, COMMIT);
    }

    @Override
    public void abortTransaction() {
        session.requests.add(Map.of("end_transaction", "Abort"));
    }

    @Override
    public void abortTransaction(SourceRecord record) {
        boundaries.put(record, ABORT);
    }
}

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.metrics.PluginMetrics;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;
import org.apache.kafka.connect.source.SourceTaskContext;
import org.apache.kafka.connect.source.TransactionContext;
import org.apache.kafka.connect.storage.OffsetStorageReader;

/**
 * A source's task with its steps, and its context. As in Java's worker, start, poll and stop share
 * a thread, and commitRecord and commit come from another while a poll waits.
 */
final class SourcePipeline implements Session.Calls, SourceTaskContext, TransactionContext {
    /** The pause after a poll that gave nothing. Most tasks have waited within it already. */
    private static final int IDLE_MS = 5;
    /** The longest that the worker waits for a poll when it has no acknowledgement to bring. */
    private static final int WAIT_MS = 100;
    private static final int STOP_MS = 2_000;
    private static final int FIELD_ORDERS_MAX = 100;
    private static final byte COMMIT = 1;
    private static final byte ABORT = 2;

    /** A record of the task, and what the steps have made of it. */
    private record Sent(SourceRecord record, String topic, long timestamp, int keyBytes, int valueBytes) {}

    private final Session session;
    private final Map<String, String> config;
    private final boolean isExactlyOnce;
    private final boolean hasBoundaries;
    private final long commitIntervalMs;
    private final PluginMetrics metrics;
    private final Steps<SourceRecord> steps;
    private final SourceTask task;
    /** The worker's credit bounds these. */
    private final Queue<Sent> unacknowledged = new ArrayDeque<>();
    private final Map<SourceRecord, Byte> boundaries = Collections.synchronizedMap(new IdentityHashMap<>());
    private final AtomicReference<String> boundaryOfPoll = new AtomicReference<>();
    private final Set<List<String>> fieldOrders = new HashSet<>();
    private final ExecutorService taskThread;
    /** The poll whose outcome the worker has not been given. */
    private Future<List<SourceRecord>> polling;
    /** That poll has returned records, which the task might take a commit to include. */
    private volatile boolean holdsRecords;
    private boolean hasUnsavedOffsets;
    private long commitDueMs;

    SourcePipeline(Session session, JsonNode head) throws Exception {
        this.session = session;
        config = Session.properties(head.get("config"));
        isExactlyOnce =
                session.worker.getOrDefault("exactly.once.source.support", "").trim().equalsIgnoreCase("enabled");
        hasBoundaries = isExactlyOnce && head.get("common").path("transaction.boundary").asText().equals("connector");
        commitIntervalMs = Long.parseLong(session.worker.getOrDefault("offset.flush.interval.ms", "1000").trim());
        commitDueMs = nextCommitMs();
        metrics = session.metrics();
        steps = Steps.ofTask(session, head);
        task = (SourceTask) ConnectorCalls.task(session, config);
        String name = Thread.currentThread().getName();
        taskThread = Executors.newSingleThreadExecutor(work -> new Thread(work, "task-thread-" + name));
        session.own(this::stop);
        try {
            taskThread.submit(() -> {
                task.initialize(this);
                task.start(config);
            }).get();
        } catch (ExecutionException error) {
            throw cause(error);
        }
    }

    @Override
    public Object handle(String call, JsonNode head) throws Exception {
        if (call.equals("poll")) {
            return poll();
        } else if (call.equals("acknowledged")) {
            acknowledge();
        } else {
            session.store(head.get("offsets"));
            hasUnsavedOffsets = false;
        }
        if (!hasUnsavedOffsets && (isExactlyOnce || call.equals("committed"))) {
            commitDueMs = 0;
            commitIfDue();
        }
        return null;
    }

    /** Returns the time to be idle. */
    private int poll() throws Exception {
        commitIfDue();
        if (polling == null) {
            polling = taskThread.submit(() -> {
                List<SourceRecord> polled = Objects.requireNonNullElse(task.poll(), List.of());
                holdsRecords = !polled.isEmpty();
                return polled;
            });
        }
        List<SourceRecord> records;
        try {
            records = polling.get(unacknowledged.isEmpty() ? WAIT_MS : IDLE_MS, TimeUnit.MILLISECONDS);
        } catch (TimeoutException waiting) {
            write(List.of());
            return 0;
        } catch (ExecutionException error) {
            // The task hears of its earlier records first. Those of an open transaction are aborted.
            if (!hasBoundaries && !unacknowledged.isEmpty()) {
                write(List.of());
                return IDLE_MS;
            } else if (!isExactlyOnce && !Errors.isRetriable(error.getCause())) {
                logged("commit", task::commit);
            }
            polling = null;
            throw cause(error);
        }
        polling = null;
        holdsRecords = false;
        write(records);
        String boundary = boundaryOfPoll.getAndSet(null);
        if (boundary != null) {
            session.requests.add(Map.of("end_transaction", boundary));
        }
        return IDLE_MS;
    }

    private static Exception cause(ExecutionException error) {
        return error.getCause() instanceof Exception cause ? cause : error;
    }

    /** After each save of offsets, and at the same interval while there are none to save. */
    private void commitIfDue() {
        if (!holdsRecords && (commitDueMs == 0 || !hasUnsavedOffsets && System.currentTimeMillis() >= commitDueMs)) {
            commitDueMs = nextCommitMs();
            logged("commit", task::commit);
        }
    }

    private long nextCommitMs() {
        return isExactlyOnce ? Long.MAX_VALUE : System.currentTimeMillis() + Math.min(commitIntervalMs, 1L << 40);
    }

    private void stop() throws InterruptedException, ExecutionException, TimeoutException {
        Future<?> stopped = taskThread.submit(task::stop);
        taskThread.shutdown();
        if (!taskThread.awaitTermination(STOP_MS, TimeUnit.MILLISECONDS) && polling != null) {
            polling.cancel(true);
        }
        stopped.get(STOP_MS, TimeUnit.MILLISECONDS);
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
            try {
                encoder.record(encoded != null ? encoded : failure != null ? record : withoutData(record));
            } catch (DataException foreign) {
                encoded = null;
                failure = failure != null ? failure : new Errors.OfStep("VALUE_CONVERTER", "", null, foreign);
                encoder.record(new SourceRecord(null, null, record.topic(), null,
                        Objects.toString(record.key(), null), null, Objects.toString(record.value(), null)));
            }
            encoder.bytes(isLast[index] || hasBoundaries || failure != null ? offset(record) : null);
            encoder.tag(boundaries.getOrDefault(record, (byte) 0));
            encoder.tag(encoded != null ? 0 : failure == null ? 1 : 2);
            if (failure != null) {
                encoder.bytes(Session.JSON.writeValueAsBytes(failure.failure()));
            }
            boundaries.remove(record);
            SourceRecord sent = encoded != null ? encoded : record;
            long timestamp = Objects.requireNonNullElseGet(sent.timestamp(), System::currentTimeMillis);
            unacknowledged.add(new Sent(record, sent.topic(), timestamp, size(sent.key()), size(sent.value())));
        }
    }

    private static int size(Object part) {
        return part instanceof byte[] bytes ? bytes.length : -1;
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

    private byte[] offset(SourceRecord record) throws JsonProcessingException {
        if (record.sourcePartition() == null && record.sourceOffset() == null) {
            return null;
        }
        Map<String, ?> partition = record.sourcePartition() == null ? Map.of() : record.sourcePartition();
        List<String> order = List.copyOf(partition.keySet());
        if (order.size() > 1 && fieldOrders.size() < FIELD_ORDERS_MAX && fieldOrders.add(order)) {
            session.fieldOrders.add(order);
        }
        hasUnsavedOffsets = true;
        Map<String, Object> both = new HashMap<>();
        both.put("partition", partition);
        both.put("offset", record.sourceOffset());
        return Session.JSON.writeValueAsBytes(both);
    }

    private void acknowledge() {
        for (int count = session.decoder.body.getInt(); count > 0; count--) {
            Sent sent = unacknowledged.remove();
            int partition = session.decoder.body.getInt();
            long offset = session.decoder.body.getLong();
            RecordMetadata metadata = partition < 0 ? null : new RecordMetadata(
                    new TopicPartition(sent.topic, partition), offset, 0, sent.timestamp, sent.keyBytes, sent.valueBytes);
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
        boundaryOfPoll.set("Commit");
    }

    @Override
    public void commitTransaction(SourceRecord record) {
        boundaries.put(record, COMMIT);
    }

    @Override
    public void abortTransaction() {
        boundaryOfPoll.set("Abort");
    }

    @Override
    public void abortTransaction(SourceRecord record) {
        boundaries.put(record, ABORT);
    }
}

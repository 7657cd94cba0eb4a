import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.EOFException;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;
import java.util.ArrayDeque;
import java.util.Collection;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.PluginMetrics;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.connect.runtime.isolation.PluginDesc;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.storage.OffsetStorageReader;

/**
 * One connection of the worker, with its thread. The frames are those of src/remote/frame.rs, and
 * the calls those of src/remote/calls.rs.
 */
final class Session implements Runnable, OffsetStorageReader {
    /** Java's worker gives each integer of an offset as a Long. */
    static final ObjectMapper JSON = new ObjectMapper().enable(DeserializationFeature.USE_LONG_FOR_INTS);
    private static final byte VERSION = 1;
    private static final int PREFIX_BYTES = 9;

    /** What a session becomes once it has started something. */
    interface Calls {
        /** Returns the result, or null. */
        Object handle(String call, JsonNode head) throws Exception;
    }

    final Classes classes;
    final Encoder encoder = new Encoder();
    final Decoder decoder = new Decoder();
    /** A plugin may use its context on any thread. These go out with the next reply. */
    final Queue<Object> requests = new ConcurrentLinkedQueue<>();
    final Queue<ObjectNode> reports = new ConcurrentLinkedQueue<>();
    final Queue<List<String>> fieldOrders = new ArrayDeque<>();
    int filtered;
    PluginDesc<?> plugin;
    Map<String, String> worker;

    private final SocketChannel socket;
    private final Map<String, Map<String, Object>> offsets = new ConcurrentHashMap<>();
    private final Deque<AutoCloseable> resources = new ArrayDeque<>();
    private Calls calls;

    Session(SocketChannel socket, Classes classes) {
        this.socket = socket;
        this.classes = classes;
    }

    @Override
    public void run() {
        resources.push(socket);
        try {
            while (true) {
                ByteBuffer prefix = read(PREFIX_BYTES);
                JsonNode head = JSON.readTree(read(prefix.getInt(1)).array());
                decoder.body = read(prefix.getInt(5));
                write(reply(head));
            }
        } catch (IOException ended) {
            // The worker stops a plugin by closing the connection, and waits for this end to close.
            Thread.interrupted();
        } finally {
            resources.forEach(resource ->
                Utils.closeQuietly(resource, "a plugin of " + Thread.currentThread().getName()));
        }
    }

    /** Closed when the session ends, the last one first. */
    void own(AutoCloseable resource) {
        resources.push(resource);
    }

    PluginMetrics metrics() {
        Metrics metrics = new Metrics();
        own(metrics);
        return new PluginMetricsImpl(metrics, Map.of());
    }

    private ObjectNode reply(JsonNode head) {
        String call = head.get("call").asText();
        ObjectNode reply = JSON.createObjectNode();
        try {
            reply.set("result",
                JSON.valueToTree(calls == null ? start(call, head) : calls.handle(call, head)));
        } catch (Exception | LinkageError | AssertionError | StackOverflowError error) {
            encoder.discard();
            decoder.forget();
            reply.set("error", Errors.of(error, call.startsWith("start_")));
        }
        drain(requests, reply, "requests");
        drain(reports, reply, "reports");
        drain(fieldOrders, reply, "field_orders");
        reply.put("filtered", filtered);
        filtered = 0;
        return reply;
    }

    private Object start(String call, JsonNode head) throws Exception {
        switch (call) {
            case "describe" -> {
                return classes.describe();
            }
            case "provide" -> {
                return classes.provide(head);
            }
            case "set_levels" -> Loggers.set(head.get("levels"));
            case "begin" -> {
                Loggers.set(head.get("levels"));
                Thread.currentThread().setName(head.get("connector").asText() + "-"
                    + head.get("task").asInt());
                plugin = classes.find(head.get("class"), null);
                worker = properties(head.get("worker"));
                store(head.get("offsets"));
            }
            case "start_task" -> calls = SinkConnector.class.isAssignableFrom(plugin.pluginClass())
                ? new SinkPipeline(this, head) : new SourcePipeline(this, head);
            case "start_step" -> calls = Steps.single(this, head);
            default -> {
                calls = new ConnectorCalls(this);
                return calls.handle(call, head);
            }
        }
        return null;
    }

    private static void drain(Queue<?> queue, ObjectNode reply, String name) {
        for (Object item = queue.poll(); item != null; item = queue.poll()) {
            reply.withArray(name).add(JSON.<JsonNode>valueToTree(item));
        }
    }

    private ByteBuffer read(int bytes) throws IOException {
        ByteBuffer buffer = ByteBuffer.allocate(bytes);
        while (buffer.hasRemaining()) {
            if (socket.read(buffer) < 0) {
                throw new EOFException();
            }
        }
        return buffer.flip();
    }

    private void write(ObjectNode reply) throws IOException {
        // A plugin may leave the thread interrupted, which would close the channel.
        Thread.interrupted();
        byte[] head = JSON.writeValueAsBytes(reply);
        ByteBuffer body = encoder.take();
        ByteBuffer start = ByteBuffer.allocate(PREFIX_BYTES + head.length);
        start.put(VERSION).putInt(head.length).putInt(body.remaining()).put(head).flip();
        while (start.hasRemaining() || body.hasRemaining()) {
            socket.write(new ByteBuffer[] {start, body});
        }
    }

    static Map<String, String> properties(JsonNode object) {
        return JSON.convertValue(object, new TypeReference<HashMap<String, String>>() {});
    }

    /** A source's partition or offset; null for null. */
    static Map<String, Object> fields(JsonNode object) {
        return JSON.convertValue(object, new TypeReference<HashMap<String, Object>>() {});
    }

    void store(JsonNode saved) {
        for (JsonNode entry : saved) {
            offsets.compute(key(fields(entry.get("partition"))), (key, old) -> fields(entry.get("offset")));
        }
    }

    @Override
    public <T> Map<String, Object> offset(Map<String, T> partition) {
        Map<String, Object> offset = offsets.get(key(partition));
        return offset == null ? null : new HashMap<>(offset);
    }

    @Override
    public <T> Map<Map<String, T>, Map<String, Object>> offsets(Collection<Map<String, T>> partitions) {
        Map<Map<String, T>, Map<String, Object>> found = new HashMap<>();
        partitions.forEach(partition -> found.put(partition, offset(partition)));
        return found;
    }

    /** The same text for a partition whatever its order, and for an Integer as for a Long. */
    private static String key(Map<String, ?> partition) {
        return JSON.valueToTree(partition == null ? Map.of() : new TreeMap<>(partition)).toString();
    }
}

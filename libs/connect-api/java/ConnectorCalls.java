import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigValue;
import org.apache.kafka.common.metrics.PluginMetrics;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.connect.connector.Connector;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkConnectorContext;
import org.apache.kafka.connect.source.ConnectorTransactionBoundaries;
import org.apache.kafka.connect.source.ExactlyOnceSupport;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceConnectorContext;
import org.apache.kafka.connect.storage.OffsetStorageReader;

/** The calls of a connector, and its context. */
final class ConnectorCalls implements Session.Calls, SourceConnectorContext, SinkConnectorContext {
    private final Session session;
    private final Connector connector;
    private final PluginMetrics metrics;
    private final AtomicBoolean wantsReconfiguration = new AtomicBoolean(true);
    private volatile Exception raised;
    private List<Map<String, String>> taskConfigs;

    ConnectorCalls(Session session) {
        this.session = session;
        connector = (Connector) Classes.instantiate(session.plugin);
        metrics = session.metrics();
    }

    /** Makes the task that a configuration names, in its connector's class loader. */
    static Task task(Session session, Map<String, String> config) throws ClassNotFoundException {
        Classes.enter(session.plugin.loader());
        return Utils.newInstance(
            Class.forName(config.get("task.class"), true, session.plugin.loader()).asSubclass(Task.class));
    }

    @Override
    public Object handle(String call, JsonNode head) throws Exception {
        Map<String, String> config = Session.properties(head.get("config"));
        return switch (call) {
            case "validate" -> validate(config);
            case "supports_exactly_once" ->
                ((SourceConnector) connector).exactlyOnceSupport(config) == ExactlyOnceSupport.SUPPORTED;
            case "defines_transactions" ->
                ((SourceConnector) connector).canDefineTransactionBoundaries(config)
                == ConnectorTransactionBoundaries.SUPPORTED;
            case "alter_offsets" -> alterOffsets(config, head.get("offsets"));
            case "start_connector" -> {
                connector.initialize(this);
                session.own(connector::stop);
                connector.start(config);
                yield null;
            }
            case "task_configs" -> {
                session.store(head.get("offsets"));
                yield taskConfigs(head.get("tasks_max").asInt());
            }
            default -> throw new IllegalStateException("A connector has no call " + call);
        };
    }

    private ArrayNode validate(Map<String, String> config) {
        ArrayNode values = Session.JSON.createArrayNode();
        Map<String, ConfigDef.ConfigKey> keys = connector.config().configKeys();
        for (ConfigValue value : connector.validate(config).configValues()) {
            if (value == null) {
                continue;
            }
            ConfigDef.Type type = keys.containsKey(value.name()) ? keys.get(value.name()).type : null;
            ObjectNode json = values.addObject().put("name", value.name()).put("visible", value.visible());
            json.put("value", Classes.text(value.value(), type));
            ArrayNode recommended = json.putArray("recommended_values");
            value.recommendedValues().forEach(item ->
                recommended.add(item instanceof Class<?> c ? c.getName() : String.valueOf(item)));
            ArrayNode errors = json.putArray("errors");
            value.errorMessages().forEach(message -> errors.add(String.valueOf(message)));
        }
        return values;
    }

    private boolean alterOffsets(Map<String, String> config, JsonNode offsets) {
        if (connector instanceof SinkConnector sink) {
            Map<TopicPartition, Long> wanted = new HashMap<>();
            for (JsonNode entry : offsets) {
                JsonNode partition = entry.get("partition");
                wanted.put(
                    new TopicPartition(partition.path("kafka_topic").asText(),
                        partition.path("kafka_partition").asInt()),
                    entry.hasNonNull("offset") ? entry.get("offset").path("kafka_offset").asLong() : null);
            }
            return sink.alterOffsets(config, wanted);
        }
        Map<Map<String, ?>, Map<String, ?>> wanted = new HashMap<>();
        offsets.forEach(entry ->
            wanted.put(Session.fields(entry.get("partition")), Session.fields(entry.get("offset"))));
        return ((SourceConnector) connector).alterOffsets(config, wanted);
    }

    private List<Map<String, String>> taskConfigs(int tasksMax) {
        if (raised != null) {
            throw new ConnectException("The connector has raised an error", raised);
        }
        if (wantsReconfiguration.getAndSet(false)) {
            try {
                taskConfigs = connector.taskConfigs(tasksMax).stream().map(this::withTaskClass).toList();
            } catch (RuntimeException error) {
                wantsReconfiguration.set(true);
                throw error;
            }
        }
        return taskConfigs;
    }

    private Map<String, String> withTaskClass(Map<String, String> config) {
        Map<String, String> copy = new HashMap<>(config);
        copy.values().removeIf(Objects::isNull);
        copy.put("task.class", connector.taskClass().getName());
        return copy;
    }

    @Override
    public void requestTaskReconfiguration() {
        wantsReconfiguration.set(true);
    }

    @Override
    public void raiseError(Exception error) {
        raised = error;
    }

    @Override
    public OffsetStorageReader offsetStorageReader() {
        return session;
    }

    @Override
    public PluginMetrics pluginMetrics() {
        return metrics;
    }
}

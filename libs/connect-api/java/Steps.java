import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.function.Function;
import org.apache.kafka.common.Configurable;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.metrics.Monitorable;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.header.ConnectHeaders;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.runtime.isolation.PluginDesc;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.storage.Converter;
import org.apache.kafka.connect.storage.HeaderConverter;
import org.apache.kafka.connect.transforms.Transformation;
import org.apache.kafka.connect.transforms.predicates.Predicate;

/**
 * The transforms and converters that run beside a task. A part of a record whose converter is not
 * here crosses the socket with its schema; the others cross it as bytes.
 */
final class Steps<R extends ConnectRecord<R>> {
    private static final long RETRY_DELAY_MIN_MS = 300;

    /** A plugin at work, and what its errors name. */
    private record Step<T>(T plugin, ClassLoader loader, String stage, String key) {}

    private record Conditional<R extends ConnectRecord<R>>(
        Step<Transformation<R>> transform, Step<Predicate<R>> predicate, boolean negate) {}

    private final Session session;
    private final List<Conditional<R>> transforms = new ArrayList<>();
    private final long retryTimeoutMs;
    private final long retryDelayMaxMs;
    private Step<Converter> key;
    private Step<Converter> value;
    private Step<HeaderConverter> header;

    private Steps(Session session, JsonNode common) {
        this.session = session;
        retryTimeoutMs = common.path("errors.retry.timeout").asLong(0);
        retryDelayMaxMs = Math.max(1, common.path("errors.retry.delay.max.ms").asLong(60_000));
    }

    /** From the call start_task. */
    static <R extends ConnectRecord<R>> Steps<R> ofTask(Session session, JsonNode head) {
        Steps<R> steps = new Steps<>(session, head.get("common"));
        for (JsonNode entry : head.get("steps").get("transforms")) {
            steps.transforms.add(new Conditional<R>(
                steps.start(entry.get("transform"), null),
                steps.start(entry.get("predicate"), null),
                entry.get("negate").asBoolean()));
        }
        JsonNode converters = head.get("steps").get("converters");
        steps.key = steps.start(converters.get(0), "key");
        steps.value = steps.start(converters.get(1), "value");
        steps.header = steps.start(converters.get(2), "header");
        return steps;
    }

    private <T> Step<T> start(JsonNode hosted, String role) {
        if (hosted.isNull()) {
            return null;
        }
        PluginDesc<?> plugin = session.classes.find(hosted.get("class"), session.plugin.loader());
        return start(plugin, role, hosted.get("key").asText(), Session.properties(hosted.get("settings")));
    }

    /** The role is null for a transform or a predicate. */
    @SuppressWarnings("unchecked")
    private <T> Step<T> start(
            PluginDesc<?> plugin, String role, String classKey, Map<String, String> settings) {
        String stage = role == null ? "TRANSFORMATION" : role.toUpperCase(Locale.ROOT) + "_CONVERTER";
        Step<T> step = new Step<>((T) Classes.instantiate(plugin), plugin.loader(), stage, classKey);
        if (step.plugin instanceof AutoCloseable resource) {
            session.own(resource);
        }
        return run(step, instance -> {
            if (role == null) {
                ((Configurable) instance).configure(settings);
            } else if (role.equals("header")) {
                settings.put("converter.type", role);
                ((HeaderConverter) instance).configure(settings);
            } else {
                ((Converter) instance).configure(settings, role.equals("key"));
            }
            if (instance instanceof Monitorable monitorable) {
                monitorable.withPluginMetrics(session.metrics());
            }
            return step;
        });
    }

    /** Null if a transform has dropped the record. */
    R transform(R record) {
        for (Conditional<R> conditional : transforms) {
            R current = record;
            if (conditional.predicate == null
                    || run(conditional.predicate, it -> it.test(current)) != conditional.negate) {
                record = run(conditional.transform, it -> it.apply(current));
            }
            if (record == null) {
                break;
            }
        }
        return record;
    }

    /** A source's record, in which each part that has its converter here is bytes. */
    R encode(R record) {
        if (header == null) {
            return record;
        }
        String topic = record.topic();
        RecordHeaders raw = new RecordHeaders();
        for (Header it : record.headers()) {
            String name = it.key();
            raw.add(name, run(header, c -> c.fromConnectHeader(topic, name, it.schema(), it.value())));
        }
        Object newKey = key == null ? record.key()
            : run(key, converter -> converter.fromConnectData(topic, raw, record.keySchema(), record.key()));
        Object newValue = value == null ? record.value()
            : run(value, converter ->
                converter.fromConnectData(topic, raw, record.valueSchema(), record.value()));
        // A converter may have added headers of its own.
        ConnectHeaders headers = new ConnectHeaders();
        raw.forEach(it -> headers.add(it.key(), it.value(), null));
        return record.newRecord(topic, record.kafkaPartition(),
            key == null ? record.keySchema() : null, newKey,
            value == null ? record.valueSchema() : null, newValue,
                // The producer would set it, and commitRecord has to be told the same.
                record.timestamp() == null ? System.currentTimeMillis() : record.timestamp(), headers);
    }

    /** The reverse, for a sink. */
    R decode(R record) {
        if (header == null) {
            return record;
        }
        String topic = record.topic();
        RecordHeaders raw = new RecordHeaders();
        record.headers().forEach(it -> raw.add(it.key(), (byte[]) it.value()));
        SchemaAndValue newKey = key == null ? new SchemaAndValue(record.keySchema(), record.key())
            : run(key, converter -> converter.toConnectData(topic, raw, (byte[]) record.key()));
        SchemaAndValue newValue = value == null ? new SchemaAndValue(record.valueSchema(), record.value())
            : run(value, converter -> converter.toConnectData(topic, raw, (byte[]) record.value()));
        ConnectHeaders headers = new ConnectHeaders();
        raw.forEach(it -> headers.add(it.key(),
            run(header, converter -> converter.toConnectHeader(topic, it.key(), it.value()))));
        return record.newRecord(topic, record.kafkaPartition(), newKey.schema(), newKey.value(),
            newValue.schema(), newValue.value(), record.timestamp(), headers);
    }

    /** Calls a step in its class loader, and again for as long as errors.retry.timeout allows. */
    private <T, V> V run(Step<T> step, Function<T, V> call) {
        Classes.enter(step.loader);
        try {
            for (long waitedMs = 0, delayMs = RETRY_DELAY_MIN_MS; ; waitedMs += delayMs, delayMs *= 2) {
                try {
                    return call.apply(step.plugin);
                } catch (RuntimeException error) {
                    if (!Errors.isRetriable(error) || retryTimeoutMs >= 0 && waitedMs >= retryTimeoutMs) {
                        throw new Errors.OfStep(step.stage, step.plugin.getClass().getName(), step.key,
                            error);
                    }
                }
                delayMs = Math.min(delayMs, retryDelayMaxMs);
                Utils.sleep(delayMs);
            }
        } finally {
            Classes.enter(session.plugin.loader());
        }
    }

    /** From the call start_step: one step of a pipeline in the worker, which retries itself. */
    static Session.Calls single(Session session, JsonNode start) {
        Steps<?> steps = new Steps<SinkRecord>(session, Session.JSON.createObjectNode());
        String role = start.hasNonNull("role") ? start.get("role").asText().toLowerCase(Locale.ROOT) : null;
        Step<Object> step =
            steps.start(session.plugin, role, null, Session.properties(start.get("settings")));
        return (call, head) -> steps.run(step, plugin -> switch (call) {
            case "apply", "test" -> callWithRecord(session, plugin, head);
            default -> convert(session, plugin, "header".equals(role), head);
        });
    }

    @SuppressWarnings("unchecked")
    private static <R extends ConnectRecord<R>> Object callWithRecord(
            Session session, Object plugin, JsonNode head) {
        JsonNode source = head.get("source");
        JsonNode original = head.get("original");
        Decoder.Parts parts = session.decoder.record();
        R record = (R) (parts.offset() != null
            ? parts.forSink(original.path("topic").asText(parts.topic()),
                original.isNull() ? parts.partition() : original.get("partition").asInt(), parts.offset())
            : new SourceRecord(
                        Session.fields(source.get("partition")), Session.fields(source.get("offset")),
                        parts.topic(), parts.partition(),
                parts.key().schema(), parts.key().value(), parts.value().schema(), parts.value().value(),
                parts.timestamp(), parts.headers()));
        if (!(plugin instanceof Transformation)) {
            return ((Predicate<R>) plugin).test(record);
        }
        R changed = ((Transformation<R>) plugin).apply(record);
        if (changed != null) {
            session.encoder.record(changed);
        }
        return changed != null;
    }

    private static Object convert(Session session, Object plugin, boolean isHeader, JsonNode head) {
        String topic = head.get("topic").asText();
        String name = head.get("header").asText();
        if (head.get("call").asText().equals("encode")) {
            SchemaAndValue data = session.decoder.data();
            RecordHeaders headers = session.decoder.rawHeaders();
            session.encoder.bytes(isHeader
                ? ((HeaderConverter) plugin).fromConnectHeader(topic, name, data.schema(), data.value())
                : ((Converter) plugin).fromConnectData(topic, headers, data.schema(), data.value()));
            session.encoder.rawHeaders(headers);
            return null;
        }
        byte[] bytes = session.decoder.bytes();
        SchemaAndValue data = isHeader ? ((HeaderConverter) plugin).toConnectHeader(topic, name, bytes)
            : ((Converter) plugin).toConnectData(topic, session.decoder.rawHeaders(), bytes);
        session.encoder.data(data.schema(), data.value());
        return null;
    }
}

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.UnaryOperator;
import org.apache.kafka.common.Configurable;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.header.ConnectHeaders;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.storage.SimpleHeaderConverter;
import org.apache.kafka.connect.transforms.Transformation;
import org.apache.kafka.connect.transforms.predicates.Predicate;

/** Reads cases of cases.rs, and prints what Java's classes make of each one's records. */
public final class Transforms {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final SimpleHeaderConverter HEADERS = new SimpleHeaderConverter();

    private Transforms() {}

    public static void main(String[] arguments) throws IOException {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        PrintStream output = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        // Debezium logs the payloads that it cannot expand.
        System.setOut(System.err);
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            output.println(JSON.writeValueAsString(Transforms.<SinkRecord>answers(JSON.readTree(line))));
        }
        output.flush();
    }

    private static <R extends ConnectRecord<R>> List<Object> answers(JsonNode asked) {
        List<UnaryOperator<R>> chain = new ArrayList<>();
        try {
            for (String alias : asked.get("config").get("transforms").asText().split(",")) {
                chain.add(stage(asked.get("config"), "transforms." + alias + "."));
            }
        } catch (ReflectiveOperationException | RuntimeException error) {
            return List.of(Map.of("refused", error.getClass().getSimpleName()));
        }
        JsonConverter converter = new JsonConverter();
        converter.configure(Map.of("schemas.enable", asked.get("schemas").asText()), false);
        List<Object> answers = new ArrayList<>();
        for (JsonNode json : asked.get("records")) {
            try {
                // Debezium's router leaves the partition open, as only a source's record may.
                @SuppressWarnings("unchecked")
                R first = (R) read(json, converter, asked.get("config").toString().contains("EventRouter"));
                R record = first;
                for (UnaryOperator<R> stage : chain) {
                    record = record == null ? null : stage.apply(record);
                }
                answers.add(record == null ? "dropped" : write(record, converter));
            } catch (RuntimeException error) {
                answers.add(Map.of("error",
                    error.getClass().getSimpleName() + " in " + Arrays.stream(error.getStackTrace())
                    .map(StackTraceElement::getFileName).distinct().limit(3).toList()));
            }
        }
        return answers;
    }

    @SuppressWarnings("unchecked")
    private static <R extends ConnectRecord<R>> UnaryOperator<R> stage(JsonNode config, String prefix)
            throws ReflectiveOperationException {
        Transformation<R> transform = (Transformation<R>) plugin(config, prefix);
        if (!config.has(prefix + "predicate")) {
            return transform::apply;
        }
        Predicate<R> predicate = (Predicate<R>) plugin(config, "predicates.p.");
        boolean negate = config.get(prefix + "negate").asBoolean();
        return record -> predicate.test(record) != negate ? transform.apply(record) : record;
    }

    private static Configurable plugin(JsonNode config, String prefix) throws ReflectiveOperationException {
        Map<String, String> settings = new HashMap<>();
        for (Map.Entry<String, JsonNode> entry : config.properties()) {
            if (entry.getKey().startsWith(prefix)) {
                settings.put(entry.getKey().substring(prefix.length()), entry.getValue().asText());
            }
        }
        Configurable plugin =
            (Configurable) Class.forName(settings.get("type")).getConstructor().newInstance();
        plugin.configure(settings);
        return plugin;
    }

    private static ConnectRecord<?> read(JsonNode json, JsonConverter converter, boolean isSource) {
        String topic = json.get("topic").asText();
        SchemaAndValue key = converter.toConnectData(topic, bytes(json.get("key")));
        SchemaAndValue value = converter.toConnectData(topic, bytes(json.get("value")));
        ConnectHeaders headers = new ConnectHeaders();
        json.get("headers").forEach(pair ->
            headers.add(pair.get(0).asText(), HEADERS.toConnectHeader(topic, "", bytes(pair.get(1)))));
        Long timestamp = json.hasNonNull("timestamp") ? json.get("timestamp").asLong() : null;
        if (isSource) {
            return new SourceRecord(null, null, topic, 3, key.schema(), key.value(), value.schema(),
                value.value(),
                timestamp, headers);
        }
        return new SinkRecord(topic, 3, key.schema(), key.value(), value.schema(), value.value(), 41,
            timestamp,
            TimestampType.CREATE_TIME, headers);
    }

    private static List<Object> write(ConnectRecord<?> record, JsonConverter converter) {
        List<Object> headers = new ArrayList<>();
        record.headers().forEach(header -> headers.add(
            Arrays.asList(header.key(),
                text(HEADERS.fromConnectHeader("", "", header.schema(), header.value())))));
        return Arrays.asList(record.topic(), record.kafkaPartition(), record.timestamp(),
            text(converter.fromConnectData("", record.keySchema(), record.key())),
            text(converter.fromConnectData("", record.valueSchema(), record.value())), headers);
    }

    private static byte[] bytes(JsonNode text) {
        return text.isNull() ? null : text.asText().getBytes(StandardCharsets.UTF_8);
    }

    private static String text(byte[] bytes) {
        return bytes == null ? null : new String(bytes, StandardCharsets.UTF_8);
    }
}

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Date;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TimeZone;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.data.ConnectSchema;
import org.apache.kafka.connect.data.Field;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.storage.HeaderConverter;

/** Answers each line of `java.rs` with what one of Kafka's converters does. */
public final class Converters {
    private static final ObjectMapper MAPPER = new ObjectMapper();
    private static final JsonNodeFactory NODES = JsonNodeFactory.instance;
    private static final JsonConverter SCHEMAS = new JsonConverter();

    private Converters() {}

    public static void main(String[] arguments) throws Exception {
        TimeZone.setDefault(TimeZone.getTimeZone("UTC"));
        SCHEMAS.configure(Map.of("schemas.cache.size", "0"), false);
        Map<String, HeaderConverter> converters = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            JsonNode question = MAPPER.readTree(line);
            String key = question.get("class").asText() + question.get("settings");
            if (!converters.containsKey(key)) {
                converters.put(key, converter(question.get("class").asText(), question.get("settings")));
            }
            System.out.write(MAPPER.writeValueAsBytes(answer(converters.get(key), question)));
            System.out.println();
        }
    }

    /** Each of these converters treats a header as it treats a value. */
    private static HeaderConverter converter(String name, JsonNode settings) throws Exception {
        String folder = name.startsWith("Json") ? "json" : name.matches("S(tring|imple).*") ? "storage" : "converters";
        Class<?> found = Class.forName("org.apache.kafka.connect." + folder + "." + name);
        HeaderConverter converter = (HeaderConverter) found.getConstructor().newInstance();
        Map<String, String> config = new HashMap<>(Map.of("converter.type", "value"));
        settings.properties().forEach(entry -> config.put(entry.getKey(), entry.getValue().asText()));
        converter.configure(config);
        return converter;
    }

    private static JsonNode answer(HeaderConverter converter, JsonNode question) throws Exception {
        if (question.has("keys")) {
            ObjectNode keys = NODES.objectNode();
            for (ConfigDef.ConfigKey key : converter.config().configKeys().values()) {
                String value = key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
                keys.putArray(key.name).add(key.type.name()).add(value).add(key.importance.name());
            }
            return keys;
        }
        JsonNode data = question.path("encode");
        Schema schema = data.isObject() ? SCHEMAS.asConnectSchema(data.get("schema")) : null;
        Object value = data.isObject() ? untagged(schema, data.get("value")) : null;
        SchemaAndValue read;
        try {
            if (data.isObject()) {
                return NODES.binaryNode(converter.fromConnectHeader("t", "h", schema, value));
            }
            read = converter.toConnectHeader("t", "h", question.get("decode").binaryValue());
        } catch (RuntimeException refusal) {
            return NODES.textNode("refused");
        }
        ObjectNode answer = NODES.objectNode();
        answer.set("schema", read == null ? null : SCHEMAS.asJsonSchema(read.schema()));
        answer.set("value", read == null ? null : tagged(read.value()));
        return answer;
    }

    private static Object untagged(Schema schema, JsonNode node) throws Exception {
        if (node.isNull()) {
            return null;
        }
        JsonNode content = node.get(1);
        switch (node.get(0).asText()) {
            case "BOOLEAN": return Boolean.valueOf(content.asText());
            case "INT8": return Byte.valueOf(content.asText());
            case "INT16": return Short.valueOf(content.asText());
            case "INT32": return Integer.valueOf(content.asText());
            case "INT64": return Long.valueOf(content.asText());
            case "FLOAT32": return Float.intBitsToFloat(content.intValue());
            case "FLOAT64": return Double.longBitsToDouble(content.longValue());
            case "STRING": return content.asText();
            case "BYTES": return content.binaryValue();
            case "Decimal": return new BigDecimal(content.asText());
            case "Date": return new Date(content.longValue());
            case "ARRAY":
                List<Object> list = new ArrayList<>();
                for (JsonNode element : content) {
                    list.add(untagged(schema == null ? null : schema.valueSchema(), element));
                }
                return list;
            case "MAP":
                Map<Object, Object> map = new LinkedHashMap<>();
                for (JsonNode entry : content) {
                    map.put(untagged(null, entry.get(0)), untagged(schema == null ? null : schema.valueSchema(), entry.get(1)));
                }
                return map;
            default:
                Struct struct = new Struct(schema);
                for (Field field : schema.fields()) {
                    struct.put(field, untagged(field.schema(), content.get(field.index())));
                }
                return struct;
        }
    }

    private static JsonNode tagged(Object value) {
        ArrayNode node = NODES.arrayNode();
        if (value == null) {
            return NODES.nullNode();
        } else if (value instanceof Float number) {
            node.add("FLOAT32").add(Float.floatToRawIntBits(number));
        } else if (value instanceof Double number) {
            node.add("FLOAT64").add(Double.doubleToRawLongBits(number));
        } else if (value instanceof Date date) {
            node.add("Date").add(date.getTime());
        } else if (value instanceof BigDecimal) {
            node.add("Decimal").add(value.toString());
        } else if (value instanceof byte[] bytes) {
            node.add("BYTES").add(Base64.getEncoder().encodeToString(bytes));
        } else if (value instanceof List<?> list) {
            ArrayNode elements = node.add("ARRAY").addArray();
            list.forEach(element -> elements.add(tagged(element)));
        } else if (value instanceof Map<?, ?> map) {
            ArrayNode entries = node.add("MAP").addArray();
            map.forEach((key, element) -> entries.addArray().add(tagged(key)).add(tagged(element)));
        } else if (value instanceof Struct struct) {
            ArrayNode fields = node.add("STRUCT").addArray();
            struct.schema().fields().forEach(field -> fields.add(tagged(struct.getWithoutDefault(field.name()))));
        } else {
            node.add(ConnectSchema.schemaType(value.getClass()).name()).add(value.toString());
        }
        return node;
    }
}

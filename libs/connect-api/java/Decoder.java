import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Date;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.connect.data.ConnectSchema;
import org.apache.kafka.connect.data.Field;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.header.ConnectHeaders;
import org.apache.kafka.connect.sink.SinkRecord;

/** Reads the bodies of one connection, as src/remote/codec.rs describes them. */
final class Decoder {
    ByteBuffer body;
    private final List<Schema> schemas = new ArrayList<>();

    /** A record of either direction. Only a sink's has an offset. */
    record Parts(String topic, Integer partition, Long offset, Long timestamp,
            SchemaAndValue key, SchemaAndValue value, ConnectHeaders headers) {

        SinkRecord forSink(String originalTopic, int originalPartition, long originalOffset) {
            TimestampType type =
                timestamp == null ? TimestampType.NO_TIMESTAMP_TYPE : TimestampType.CREATE_TIME;
            return new SinkRecord(topic, partition == null ? originalPartition : partition,
                key.schema(), key.value(), value.schema(), value.value(), originalOffset, timestamp, type,
                headers, originalTopic, originalPartition, originalOffset);
        }
    }

    /** After a call that has failed, whose body may be half read. The worker does the same. */
    void forget() {
        schemas.clear();
    }

    Parts record() {
        Parts parts = new Parts(text(), integer(), number(), number(), data(), data(), new ConnectHeaders());
        for (int count = body.getInt(); count > 0; count--) {
            parts.headers.add(text(), data());
        }
        return parts;
    }

    RecordHeaders rawHeaders() {
        RecordHeaders headers = new RecordHeaders();
        for (int count = body.getInt(); count > 0; count--) {
            headers.add(text(), bytes());
        }
        return headers;
    }

    SchemaAndValue data() {
        int number = body.getInt();
        Schema schema = number < 0 ? null : schemas.get(number);
        if (number == Encoder.NEW_SCHEMA) {
            schema = schema();
            if (schemas.size() == Encoder.SCHEMAS_MAX) {
                schemas.clear();
            }
            schemas.add(schema);
        }
        return new SchemaAndValue(schema, value(schema));
    }

    private Schema schema() {
        Schema.Type type = Schema.Type.values()[body.get()];
        boolean isOptional = body.get() != 0;
        String name = text();
        Integer version = integer();
        String doc = text();
        Map<String, String> parameters = new LinkedHashMap<>();
        for (int count = body.getInt(); count > 0; count--) {
            parameters.put(text(), text());
        }
        List<Field> inner = new ArrayList<>();
        for (int count = body.getInt(); count > 0; count--) {
            inner.add(new Field(text(), inner.size(), schema()));
        }
        boolean hasElements = type != Schema.Type.STRUCT && !inner.isEmpty();
        Function<Object, Schema> withDefault = value -> new ConnectSchema(
            type, isOptional, value, name, version, doc,
            parameters.isEmpty() ? null : parameters,
            type == Schema.Type.STRUCT ? inner : null,
            hasElements && type == Schema.Type.MAP ? inner.get(0).schema() : null,
            hasElements ? inner.get(inner.size() - 1).schema() : null);
        return withDefault.apply(value(withDefault.apply(null)));
    }

    private Object value(Schema schema) {
        byte tag = body.get();
        return switch (tag) {
            case 0 -> null;
            case 1 -> body.get() != 0;
            case 2 -> body.get();
            case 3 -> body.getShort();
            case 4 -> body.getInt();
            case 5 -> body.getLong();
            case 6 -> body.getFloat();
            case 7 -> body.getDouble();
            case 8 -> text();
            case 9 -> bytes();
            case 10 -> {
                int scale = body.getInt();
                yield new BigDecimal(new BigInteger(bytes()), scale);
            }
            case 11 -> new Date(body.getInt() * Encoder.DAY_MS);
            case 12 -> new Date(body.getInt());
            case 13 -> new Date(body.getLong());
            case 14 -> list(schema, body.getInt());
            case 15 -> map(schema, body.getInt());
            default -> struct(schema, body.getInt());
        };
    }

    private List<Object> list(Schema schema, int count) {
        List<Object> items = new ArrayList<>(count);
        while (items.size() < count) {
            items.add(value(schema == null ? null : schema.valueSchema()));
        }
        return items;
    }

    private Map<Object, Object> map(Schema schema, int count) {
        Map<Object, Object> entries = new LinkedHashMap<>();
        for (; count > 0; count--) {
            entries.put(value(schema == null ? null : schema.keySchema()),
                value(schema == null ? null : schema.valueSchema()));
        }
        return entries;
    }

    private Struct struct(Schema schema, int count) {
        Struct struct = new Struct(schema);
        for (Field field : schema.fields().subList(0, count)) {
            Object value = value(field.schema());
            // A required field may be null where it has a default, but cannot be set to null.
            if (value != null) {
                struct.put(field, value);
            }
        }
        return struct;
    }

    byte[] bytes() {
        int length = body.getInt();
        byte[] bytes = length < 0 ? null : new byte[length];
        if (bytes != null) {
            body.get(bytes);
        }
        return bytes;
    }

    String text() {
        byte[] bytes = bytes();
        return bytes == null ? null : new String(bytes, StandardCharsets.UTF_8);
    }

    private Long number() {
        long number = body.getLong();
        return number == Encoder.ABSENT ? null : number;
    }

    private Integer integer() {
        Long number = number();
        return number == null ? null : number.intValue();
    }
}

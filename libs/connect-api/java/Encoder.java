import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Collection;
import java.util.Date;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.Field;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.data.Time;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.sink.SinkRecord;

/** Writes the bodies of one connection, as src/remote/codec.rs describes them. */
final class Encoder {
    static final int SCHEMAS_MAX = 1024;
    static final int NO_SCHEMA = -1;
    static final int NEW_SCHEMA = -2;
    static final long ABSENT = Long.MIN_VALUE;
    static final long DAY_MS = 86_400_000;
    private static final int DEPTH_MAX = 250;
    private static final int BODY_BYTES_MAX = 1 << 30;

    private ByteBuffer body = ByteBuffer.allocate(1 << 16);
    private final Map<Schema, Integer> schemas = new IdentityHashMap<>();
    /** How many schemas the worker holds: now, and before this body. */
    private int count;
    private int countBefore;

    /** Valid until the next write. */
    ByteBuffer take() {
        ByteBuffer written = body.duplicate().flip();
        body.clear();
        countBefore = count;
        return written;
    }

    /** The worker never sees this body, and so none of the schemas that it defines. */
    void discard() {
        body.clear();
        schemas.clear();
        count = countBefore;
    }

    /** Writes nothing if it fails. */
    void record(ConnectRecord<?> record) {
        int position = body.position();
        int known = count;
        try {
            parts(record);
        } catch (DataException error) {
            body.position(position);
            schemas.clear();
            count = known;
            throw error;
        }
    }

    void rawHeaders(Headers headers) {
        count(headers.toArray().length);
        headers.forEach(header -> {
            text(header.key());
            bytes(header.value());
        });
    }

    private void parts(ConnectRecord<?> record) {
        text(record.topic());
        number(record.kafkaPartition());
        number(record instanceof SinkRecord sink ? (Long) sink.kafkaOffset() : null);
        number(record.timestamp());
        data(record.keySchema(), record.key());
        data(record.valueSchema(), record.value());
        count(record.headers().size());
        for (Header header : record.headers()) {
            text(header.key());
            data(header.schema(), header.value());
        }
    }

    void data(Schema declared, Object value) {
        Schema schema = declared == null && value instanceof Struct struct ? struct.schema() : declared;
        Integer number = schema == null ? (Integer) NO_SCHEMA : schemas.get(schema);
        count(number == null ? NEW_SCHEMA : number);
        if (number == null) {
            if (count == SCHEMAS_MAX) {
                schemas.clear();
                count = 0;
            }
            schemas.put(schema, count++);
            schema(schema, 0);
        }
        value(schema, value, 0);
    }

    private void schema(Schema schema, int depth) {
        tag(schema.type().ordinal());
        tag(schema.isOptional() ? 1 : 0);
        text(schema.name());
        number(schema.version());
        text(schema.doc());
        Map<String, String> parameters = schema.parameters() == null ? Map.of() : schema.parameters();
        count(parameters.size());
        parameters.forEach((key, value) -> {
            text(key);
            text(value);
        });
        List<Field> inner = switch (schema.type()) {
            case STRUCT -> schema.fields();
            case ARRAY -> List.of(new Field("", 0, schema.valueSchema()));
            case MAP -> List.of(new Field("", 0, schema.keySchema()), new Field("", 1, schema.valueSchema()));
            default -> List.of();
        };
        count(inner.size());
        for (Field field : inner) {
            text(field.name());
            schema(field.schema(), deeper(depth));
        }
        value(schema, schema.defaultValue(), depth);
    }

    private void value(Schema schema, Object value, int depth) {
        if (value == null) {
            tag(0);
        } else if (value instanceof byte[] bytes) {
            tag(9).bytes(bytes);
        } else if (value instanceof String text) {
            tag(8).text(text);
        } else if (value instanceof Boolean flag) {
            tag(1).tag(flag ? 1 : 0);
        } else if (value instanceof Number number) {
            numeric(number);
        } else if (value instanceof ByteBuffer buffer) {
            tag(9).bytes(Utils.toArray(buffer));
        } else if (value instanceof Date date) {
            time(schema == null ? null : schema.name(), date.getTime());
        } else {
            nested(schema, value, deeper(depth));
        }
    }

    private void numeric(Number value) {
        if (value instanceof Integer number) {
            tag(4).count(number);
        } else if (value instanceof Long number) {
            tag(5).room(8).putLong(number);
        } else if (value instanceof Double number) {
            tag(7).room(8).putDouble(number);
        } else if (value instanceof Float number) {
            tag(6).room(4).putFloat(number);
        } else if (value instanceof Short number) {
            tag(3).room(2).putShort(number);
        } else if (value instanceof Byte number) {
            tag(2).tag(number);
        } else if (value instanceof BigDecimal number) {
            tag(10).count(number.scale());
            bytes(number.unscaledValue().toByteArray());
        } else {
            throw foreign(value);
        }
    }

    private void time(String logicalName, long ms) {
        if (org.apache.kafka.connect.data.Date.LOGICAL_NAME.equals(logicalName)) {
            tag(11).count((int) Math.floorDiv(ms, DAY_MS));
        } else if (Time.LOGICAL_NAME.equals(logicalName)) {
            tag(12).count((int) ms);
        } else {
            tag(13).room(8).putLong(ms);
        }
    }

    private void nested(Schema schema, Object value, int depth) {
        Schema.Type type = schema == null ? null : schema.type();
        if (value instanceof Struct struct) {
            tag(16).count(struct.schema().fields().size());
            for (Field field : struct.schema().fields()) {
                value(field.schema(), struct.getWithoutDefault(field.name()), depth);
            }
        } else if (value instanceof Collection<?> items) {
            tag(14).count(items.size());
            items.forEach(item ->
                value(type == Schema.Type.ARRAY ? schema.valueSchema() : null, item, depth));
        } else if (value instanceof Map<?, ?> entries) {
            tag(15).count(entries.size());
            entries.forEach((key, item) -> {
                value(type == Schema.Type.MAP ? schema.keySchema() : null, key, depth);
                value(type == Schema.Type.MAP ? schema.valueSchema() : null, item, depth);
            });
        } else {
            throw foreign(value);
        }
    }

    private static DataException foreign(Object value) {
        return new DataException(value.getClass() + " is not of Connect's data model");
    }

    private static int deeper(int depth) {
        if (depth == DEPTH_MAX) {
            throw new DataException("A value or its schema nests deeper than " + DEPTH_MAX
                + ", or contains itself");
        }
        return depth + 1;
    }

    void bytes(byte[] bytes) {
        count(bytes == null ? -1 : bytes.length);
        if (bytes != null) {
            room(bytes.length).put(bytes);
        }
    }

    private void text(String text) {
        bytes(text == null ? null : text.getBytes(StandardCharsets.UTF_8));
    }

    private void number(Number number) {
        room(8).putLong(number == null ? ABSENT : number.longValue());
    }

    void count(int number) {
        room(4).putInt(number);
    }

    Encoder tag(int tag) {
        room(1).put((byte) tag);
        return this;
    }

    private ByteBuffer room(int bytes) {
        if (body.remaining() < bytes) {
            long needed = (long) body.position() + bytes;
            if (needed > BODY_BYTES_MAX) {
                throw new DataException("A poll has more than " + BODY_BYTES_MAX + " bytes");
            }
            body = ByteBuffer.allocate((int) Math.min(2 * needed, BODY_BYTES_MAX)).put(body.flip());
        }
        return body;
    }
}

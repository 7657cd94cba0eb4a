import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.errors.RetriableException;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;
import org.apache.kafka.connect.storage.Converter;
import org.apache.kafka.connect.transforms.Transformation;

/** Plugins as a user would write them. */
public final class Probe {
    private Probe() {}

    /** Writes a line for each record from offset 1 on, fails once, and reports "bad". */
    public static final class Sink extends SinkConnector {
        private Map<String, String> config;

        @Override public String version() { return "1.0"; }
        @Override public void start(Map<String, String> config) { this.config = config; }
        @Override public Class<? extends Task> taskClass() { return Lines.class; }
        @Override public List<Map<String, String>> taskConfigs(int count) { return List.of(config); }
        @Override public void stop() {}

        @Override
        public ConfigDef config() {
            return new ConfigDef()
                .define("file", ConfigDef.Type.STRING, ConfigDef.Importance.HIGH, "The file.")
                .define("token", ConfigDef.Type.PASSWORD, "", ConfigDef.Importance.LOW, "Not used.");
        }
    }

    public static final class Lines extends SinkTask {
        private Path file;
        private boolean hasFailed;

        @Override public String version() { return "1.0"; }
        @Override public void start(Map<String, String> config) { file = Path.of(config.get("file")); }

        @Override
        public void open(Collection<TopicPartition> partitions) {
            partitions.forEach(it -> context.offset(it, 1));
        }

        @Override public void stop() { write("stopped"); }

        @Override
        public void put(Collection<SinkRecord> records) {
            if (!records.isEmpty() && !hasFailed) {
                hasFailed = true;
                throw new RetriableException("Not yet");
            }
            for (SinkRecord record : records) {
                if (record.value().toString().equalsIgnoreCase("bad")) {
                    context.errantRecordReporter().report(record,
                        new IllegalArgumentException("A bad value"));
                } else {
                    write(record.topic() + " " + record.originalTopic() + " " + record.kafkaOffset() + " "
                        + record.value());
                }
            }
        }

        private void write(String line) {
            try {
                Files.writeString(file, line + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }
    }

    /** Puts a text into upper case, and fails on "boom". */
    public static final class Upper<R extends ConnectRecord<R>> implements Transformation<R> {
        @Override public void configure(Map<String, ?> config) {}
        @Override public ConfigDef config() { return new ConfigDef(); }
        @Override public void close() {}

        @Override
        public R apply(R it) {
            if ("boom".equals(it.value())) {
                throw new DataException("It went boom");
            }
            Object value = it.value() instanceof String text ? text.toUpperCase(java.util.Locale.ROOT)
                : it.value();
            return it.newRecord(it.topic(), it.kafkaPartition(), it.keySchema(), it.key(), it.valueSchema(),
                value, it.timestamp());
        }
    }

    /** A text from its end to its start. */
    public static final class Reversed implements Converter {
        @Override public void configure(Map<String, ?> config, boolean isKey) {}

        @Override
        public byte[] fromConnectData(String topic, Schema schema, Object value) {
            return new StringBuilder(value.toString()).reverse().toString().getBytes(StandardCharsets.UTF_8);
        }

        @Override
        public SchemaAndValue toConnectData(String topic, byte[] bytes) {
            String text = new StringBuilder(new String(bytes, StandardCharsets.UTF_8)).reverse().toString();
            return new SchemaAndValue(Schema.STRING_SCHEMA, text);
        }
    }
}

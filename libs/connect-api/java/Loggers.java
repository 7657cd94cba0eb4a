import com.fasterxml.jackson.databind.JsonNode;

/** The levels of Log4j's loggers. Kafka's JARs may come without Log4j, so it is not imported. */
final class Loggers {
    private Loggers() {}

    /** Kafka's scanner would print a line for each class. */
    static void start() {
        if (System.getenv("KAFKA_LOG4J_OPTS") == null) {
            set("org.apache.kafka", "WARN");
        }
    }

    static synchronized void set(JsonNode levels) {
        levels.forEach(pair -> set(pair.get(0).asText(), pair.get(1).asText()));
    }

    private static void set(String logger, String name) {
        try {
            Class<?> level = Class.forName("org.apache.logging.log4j.Level");
            Class.forName("org.apache.logging.log4j.core.config.Configurator")
                    .getMethod("setAllLevels", String.class, level)
                    .invoke(null, logger, level.getField(name).get(null));
        } catch (ReflectiveOperationException error) {
            System.err.println("Cannot set the level of the logger " + logger + ": " + error);
        }
    }
}

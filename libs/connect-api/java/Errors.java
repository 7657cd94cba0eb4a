import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.sql.SQLException;
import java.sql.SQLRecoverableException;
import java.sql.SQLTransientException;
import java.util.concurrent.TimeoutException;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.errors.RetriableException;

/** Exceptions as the errors of src/error.rs. */
final class Errors {
    /** A trace goes into a record of the status topic. */
    private static final int TRACE_CHARACTERS_MAX = 16_000;
    private static final int CAUSES_MAX = 8;

    private Errors() {}

    /** The failure of one step on one record, or at its start. */
    static final class OfStep extends RuntimeException {
        private static final long serialVersionUID = 1;
        private final String stage;
        private final String className;
        private final String key;

        OfStep(String stage, String className, String key, Throwable cause) {
            super(cause);
            this.stage = stage;
            this.className = className;
            this.key = key;
        }

        /** As in Java's worker, any exception is the record's fault, unless it may pass. */
        ObjectNode failure() {
            ObjectNode failure = Session.JSON.createObjectNode().put("stage", stage).put("class", className);
            failure.put("exception", getCause().getClass().getName());
            return failure.set("error", error("Record"));
        }

        ObjectNode error(String kind) {
            return Errors.error(isRetriable(getCause()) ? "Retriable" : kind, causes(getCause()), key);
        }
    }

    static boolean isRetriable(Throwable error) {
        return error instanceof RetriableException
            || error instanceof org.apache.kafka.common.errors.RetriableException;
    }

    /** Whether a cause is the network or a server. The errors of parsers are IOExceptions too. */
    static boolean isOutage(Throwable error) {
        for (int count = 0; error != null && count < CAUSES_MAX; count++, error = error.getCause()) {
            boolean isOfDatabase = error instanceof SQLTransientException
                    || error instanceof SQLRecoverableException
                    || error instanceof SQLException sql && ("" + sql.getSQLState()).matches("(08|53|57).*");
            boolean isOfNetwork = error instanceof IOException && isOfNetwork(error.getClass());
            if (isOfDatabase || isOfNetwork || isRetriable(error) || error instanceof TimeoutException) {
                return true;
            }
        }
        return false;
    }

    private static boolean isOfNetwork(Class<?> type) {
        String names = "(javax?.net|java.nio.channels)[.].*|java.io.(EOF|InterruptedIO)Exception";
        return type != null && (type.getName().matches(names) || isOfNetwork(type.getSuperclass()));
    }

    static ObjectNode of(Throwable error, boolean isStarting) {
        if (error instanceof OfStep step) {
            return step.error(isStarting ? "Setting" : "Record");
        } else if (isRetriable(error)) {
            return error("Retriable", causes(error), null);
        } else if (error instanceof ConfigException) {
            return error("Setting", causes(error), null);
        }
        String kind = error instanceof DataException ? "Record" : isOutage(error) ? "Outage" : "Exception";
        return error(kind, causes(error) + "\n" + trace(error), null);
    }

    private static ObjectNode error(String kind, String message, String key) {
        return Session.JSON.createObjectNode().put("kind", kind).put("message", message).put("key", key);
    }

    /** The messages of an exception and its causes, on one line. */
    private static String causes(Throwable error) {
        StringBuilder text = new StringBuilder();
        for (int count = 0; error != null && count < CAUSES_MAX; count++, error = error.getCause()) {
            String message = error.getMessage() == null ? error.toString() : error.getMessage();
            if (text.indexOf(message) < 0) {
                text.append(text.isEmpty() ? "" : ": ").append(message);
            }
        }
        return shortened(text.toString());
    }

    static String trace(Throwable error) {
        StringWriter text = new StringWriter();
        error.printStackTrace(new PrintWriter(text));
        return shortened(text.toString());
    }

    private static String shortened(String text) {
        int[] start = text.codePoints().limit(TRACE_CHARACTERS_MAX).toArray();
        return new String(start, 0, start.length);
    }
}

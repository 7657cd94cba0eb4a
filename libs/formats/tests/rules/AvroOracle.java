import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.List;

/**
 * Reads pairs of lines, a reader's schema and a writer's. Prints three lines for each: the two
 * texts or REFUSED, and the rules that the pair breaks.
 *
 * <p>It uses reflection, so that it compiles without Avro's jars.
 */
public final class AvroOracle {
    private AvroOracle() {}

    public static void main(String[] arguments) throws Exception {
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        for (String line; (line = in.readLine()) != null; ) {
            Object reader = parse(line);
            Object writer = parse(in.readLine());
            out.println(reader == null ? "REFUSED" : reader);
            out.println(writer == null ? "REFUSED" : writer);
            out.println(reader == null || writer == null ? "" : rules(reader, writer));
        }
        out.flush();
    }

    private static Object parse(String text) throws ReflectiveOperationException {
        Class<?> parser = Class.forName("org.apache.avro.Schema$Parser");
        try {
            return parser.getMethod("parse", String.class).invoke(parser.getConstructor().newInstance(), text);
        } catch (InvocationTargetException refused) {
            return null;
        }
    }

    private static String rules(Object reader, Object writer) throws ReflectiveOperationException {
        Class<?> schema = Class.forName("org.apache.avro.Schema");
        Object pair;
        try {
            pair = Class.forName("org.apache.avro.SchemaCompatibility")
                    .getMethod("checkReaderWriterCompatibility", schema, schema)
                    .invoke(null, reader, writer);
        } catch (InvocationTargetException ambiguous) {
            return "THROWN";
        }
        var rules = new StringBuilder();
        for (Object found : (List<?>) call(call(pair, "getResult"), "getIncompatibilities")) {
            rules.append(call(found, "getType")).append(' ');
        }
        return rules.toString();
    }

    private static Object call(Object on, String method) throws ReflectiveOperationException {
        return on.getClass().getMethod(method).invoke(on);
    }
}

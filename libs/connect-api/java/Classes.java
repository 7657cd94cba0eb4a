import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.config.provider.ConfigProvider;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.connect.connector.Connector;
import org.apache.kafka.connect.runtime.isolation.PluginDesc;
import org.apache.kafka.connect.runtime.isolation.Plugins;
import org.apache.kafka.connect.storage.Converter;
import org.apache.kafka.connect.storage.HeaderConverter;
import org.apache.kafka.connect.transforms.Transformation;
import org.apache.kafka.connect.transforms.predicates.Predicate;

/** The plugins that Kafka's own scanner finds, each in its class loader. */
final class Classes {
    /** By the kinds of src/remote/calls.rs; the latest version of a class comes first. */
    private final Map<String, List<PluginDesc<?>>> kinds = new LinkedHashMap<>();
    private final Map<String, ConfigProvider> providers = new HashMap<>();
    private final Plugins plugins;

    Classes(String pluginPath, String discovery) {
        // An empty path would mean the working directory.
        plugins = new Plugins(pluginPath.isEmpty() ? Map.of("plugin.discovery", discovery)
            : Map.of("plugin.path", pluginPath, "plugin.discovery", discovery));
        kinds.put("source", new ArrayList<>(plugins.sourceConnectors()));
        kinds.put("sink", new ArrayList<>(plugins.sinkConnectors()));
        kinds.put("transformation", new ArrayList<>(plugins.transformations()));
        kinds.put("predicate", new ArrayList<>(plugins.predicates()));
        kinds.put("converter", new ArrayList<>(plugins.converters()));
        kinds.put("header_converter", new ArrayList<>(plugins.headerConverters()));
        kinds.values().forEach(found -> found.sort(Comparator.reverseOrder()));
    }

    /** Prefers the version that is asked for, and then the copy that lies beside the connector. */
    PluginDesc<?> find(JsonNode wanted, ClassLoader near) {
        String name = wanted.get("name").asText();
        String version = wanted.get("version").asText();
        Comparator<PluginDesc<?>> distance = Comparator
            .<PluginDesc<?>, Boolean>comparing(found -> !found.version().equals(version))
            .thenComparing(found -> found.loader() != near);
        return kinds.values().stream()
            .flatMap(List::stream)
            .filter(found -> found.className().equals(name))
            .min(distance)
            .orElseThrow(() -> new ConfigException("plugin.path no longer has the class " + name));
    }

    /** Leaves the plugin's loader as the thread's, where its libraries look for their parts. */
    static Object instantiate(PluginDesc<?> plugin) {
        enter(plugin.loader());
        return Utils.newInstance(plugin.pluginClass());
    }

    static void enter(ClassLoader loader) {
        Thread.currentThread().setContextClassLoader(loader);
    }

    /** The value of a config provider that the worker's file names, or null. */
    synchronized String provide(JsonNode head) throws ClassNotFoundException {
        String prefix = "config.providers." + head.get("provider").asText();
        ConfigProvider provider = providers.get(prefix);
        if (provider == null) {
            Map<String, String> worker = Session.properties(head.get("worker"));
            Class<?> found = plugins.pluginClass(worker.get(prefix + ".class").trim());
            enter(found.getClassLoader());
            provider = (ConfigProvider) Utils.newInstance(found);
            provider.configure(Utils.entriesWithPrefix(worker, prefix + ".param."));
            providers.put(prefix, provider);
        }
        enter(provider.getClass().getClassLoader());
        String key = head.get("key").asText();
        return provider.get(head.get("path").asText(), Set.of(key)).data().get(key);
    }

    ArrayNode describe() {
        ArrayNode all = Session.JSON.createArrayNode();
        kinds.forEach((kind, found) -> found.forEach(plugin -> {
            ObjectNode described = all.addObject().put("kind", kind);
            described.putObject("class").put("name", plugin.className()).put("version", plugin.version());
            described.putArray("paths");
            ArrayNode keys = described.putArray("keys");
            definition(plugin).configKeys().values().stream()
                .filter(key -> !key.internalConfig)
                .forEach(key -> describe(key, keys.addObject()));
        }));
        return all;
    }

    /** A class that cannot say its keys is listed without any, and fails when it is used. */
    private static ConfigDef definition(PluginDesc<?> plugin) {
        try {
            Object instance = instantiate(plugin);
            ConfigDef definition = instance instanceof Connector connector ? connector.config()
                : instance instanceof Transformation<?> transformation ? transformation.config()
                : instance instanceof Predicate<?> predicate ? predicate.config()
                : instance instanceof Converter converter ? converter.config()
                : ((HeaderConverter) instance).config();
            return definition == null ? new ConfigDef() : definition;
        } catch (RuntimeException | LinkageError error) {
            System.err.println("Cannot list the keys of " + plugin.className() + ": " + error);
            return new ConfigDef();
        }
    }

    private static void describe(ConfigDef.ConfigKey key, ObjectNode into) {
        into.put("name", key.name)
            .put("type", key.type.name())
            // The worker sets converter.type itself.
            .put("required", !key.hasDefault() && !key.name.equals("converter.type"))
            .put("default_value", key.hasDefault() ? text(key.defaultValue, key.type) : null)
            .put("importance", key.importance == null ? "LOW" : key.importance.name())
            .put("documentation", key.documentation)
            .put("group", key.group)
            .put("width", key.width == null ? "NONE" : key.width.name())
            .put("display_name", key.displayName == null ? key.name : key.displayName)
            .put("order_in_group", key.orderInGroup)
            .set("dependents", Session.JSON.valueToTree(key.dependents == null ? List.of() : key.dependents));
    }

    /** A value as REST shows it. Some connectors give a text whatever the type says. */
    static String text(Object value, ConfigDef.Type type) {
        if (value != null && type == ConfigDef.Type.PASSWORD) {
            return "[hidden]";
        }
        return value instanceof String text ? text : ConfigDef.convertToString(value, type);
    }
}

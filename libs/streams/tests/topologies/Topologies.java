import java.io.*;
import java.nio.file.*;
import java.time.*;
import java.util.*;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.PunctuationType;
import org.apache.kafka.streams.processor.StateStore;
import org.apache.kafka.streams.processor.api.*;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.*;
import org.apache.kafka.streams.test.TestRecord;

/** Plays the cases on standard input in a TopologyTestDriver; interpreter.rs is its twin. */
public class Topologies {
    static final Serde<String> TEXT = Serdes.String();
    static final Initializer<String> INITIAL = () -> "i";
    static final Aggregator<String, String, String> ADD = (key, value, soFar) -> pair(soFar, value);
    static final Aggregator<String, String, String> SUBTRACT = (key, value, soFar) -> pair(value, soFar);
    static final Merger<String, String> MERGE = (key, a, b) -> pair(a, b);
    static final ValueJoiner<String, String, String> PAIR = Topologies::pair;

    final StreamsBuilder builder = new StreamsBuilder();
    final Map<Integer, KStream<String, String>> streams = new HashMap<>();
    final Map<Integer, KTable<String, String>> tables = new HashMap<>();
    final Map<Integer, GlobalKTable<String, String>> globals = new HashMap<>();
    // The line that is being built.
    int number = -1, left, right, variant;
    String what, name, store;
    Named named;
    Duration a, b, c;

    public static void main(String[] arguments) throws IOException {
        // RocksDB syncs often, which costs nothing in memory.
        var memory = Path.of("/dev/shm");
        var state = Files.isWritable(memory) ? Files.createTempDirectory(memory, "streams") : Files.createTempDirectory("streams");
        for (var text : new String(System.in.readAllBytes()).split("end\n")) {
            var lines = text.lines().map(line -> line.split(" ")).toList();
            try {
                System.out.print(new Topologies().play(lines, state));
            } catch (RuntimeException failure) {
                System.out.println(failure + "\n" + failure.getCause());
            }
            System.out.println("end");
        }
        Files.walk(state).sorted(Comparator.reverseOrder()).forEach(path -> path.toFile().delete());
    }

    StringBuilder play(List<String[]> lines, Path state) {
        lines.stream().skip(1).filter(words -> !words[0].equals("pipe")).forEach(this::add);
        var topology = builder.build();
        var text = new StringBuilder(topology.describe().toString());
        var config = new Properties();
        config.put("application.id", "app");
        config.put("state.dir", state.toString());
        config.put("statestore.cache.max.bytes", lines.get(0)[1]);
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        config.put("__emit.interval.ms.kstreams.outer.join.spurious.results.fix__", 0L);
        try (var driver = new TopologyTestDriver(topology, config, Instant.EPOCH)) {
            for (var words : lines.subList(number + 2, lines.size())) {
                var headers = new RecordHeaders().add("h", words[5].getBytes());
                var record = new TestRecord<>(nullable(words[2]), nullable(words[3]), headers, Long.valueOf(words[4]));
                driver.createInputTopic(words[1], TEXT.serializer(), TEXT.serializer()).pipeInput(record);
                driver.advanceWallClockTime(Duration.ofMillis(1));
                text.append(String.join(" ", words)).append('\n');
                new TreeSet<>(driver.producedTopicNames()).forEach(topic -> read(driver, topic).forEach(text::append));
            }
        }
        return text;
    }

    static List<String> read(TopologyTestDriver driver, String topic) {
        var isBuffer = topic.endsWith("-changelog") && topic.toLowerCase().contains("suppress");
        var lines = new ArrayList<String>();
        var bytes = new ByteArrayDeserializer();
        for (var it : driver.createOutputTopic(topic, bytes, bytes).readRecordsToList()) {
            var line = "> " + topic + " " + shown(it.key()) + " " + shown(it.value()) + " " + (isBuffer ? 0 : it.timestamp());
            for (var header : it.headers()) line += " " + header.key() + "=" + shown(header.value());
            lines.add(line + "\n");
        }
        if (isBuffer) Collections.sort(lines);
        return lines;
    }

    void add(String[] words) {
        number++;
        what = words[0];
        name = nullable(words[1]);
        named = org.apache.kafka.streams.kstream.internals.NamedInternal.with(name);
        store = nullable(words[2]);
        left = Integer.parseInt(words[3]);
        right = Integer.parseInt(words[4]);
        variant = Integer.parseInt(words[5]);
        a = Duration.ofMillis(Long.parseLong(words[6]));
        b = Duration.ofMillis(Long.parseLong(words[7]));
        c = Duration.ofMillis(Long.parseLong(words[8]));
        var input = "in" + number;
        var consumed = Consumed.with(TEXT, TEXT).withName(name);
        switch (what) {
            case "stream" -> streams.put(number, builder.stream(input, consumed));
            case "table" -> tables.put(number, builder.table(input, consumed, stored()));
            case "global" -> globals.put(number, store == null ? builder.globalTable(input, consumed) : builder.globalTable(input, consumed, stored()));
            default -> {
                tables.put(number, table());
                streams.put(number, tables.get(number) == null ? stream() : tables.get(number).toStream());
                streams.get(number).to("out" + number);
            }
        }
    }

    KStream<String, String> stream() {
        var it = streams.get(left);
        var other = streams.get(right);
        var near = JoinWindows.ofTimeDifferenceAndGrace(a, c).after(b);
        var joined = StreamJoined.with(TEXT, TEXT, TEXT).withName(name).withStoreName(store);
        int kind = variant % 3;
        return switch (what) {
            case "toStream" -> tables.get(left).toStream(named).mapValues(value -> value);
            case "filter" -> kind == 0 ? it.filterNot((k, v) -> !keeps(v), named) : it.filter((k, v) -> keeps(v), named);
            case "map" -> it.map((k, v) -> KeyValue.pair(keyOf(v), pair(k, v)), named);
            case "mapValues" -> it.mapValues(Topologies::mapped, named);
            case "selectKey" -> it.selectKey((k, v) -> keyOf(v), named);
            case "flatMap" -> it.flatMap((k, v) -> List.of(KeyValue.pair(keyOf(v), k), KeyValue.pair(k, v)), named);
            case "flatMapValues" -> it.flatMapValues(v -> Collections.nCopies(hash(v) % 3, v), named);
            case "peek" -> it.peek((k, v) -> {}, named);
            case "merge" -> it.merge(other, named);
            case "repartition" -> it.repartition(Repartitioned.as(name));
            case "split" -> it.split(named)
                .branch((k, v) -> !keeps(v), Branched.withConsumer(few -> few.to("few"), "-few"))
                .branch((k, v) -> hash(v) % 5 == 1, Branched.withConsumer(some -> some.foreach((k, v) -> {})))
                .defaultBranch().values().iterator().next();
            case "process" -> collected(it, "own" + number, a, kind == 0 ? PunctuationType.WALL_CLOCK_TIME : PunctuationType.STREAM_TIME);
            case "tumbling", "hopping", "sliding" -> unwindowed(timeWindowed());
            case "session" -> unwindowed(sessions());
            case "joinStream" -> kind == 0 ? it.join(other, PAIR, near, joined)
                : kind == 1 ? it.leftJoin(other, PAIR, near, joined) : it.outerJoin(other, PAIR, near, joined);
            case "joinTable" -> kind == 0 ? it.join(tables.get(right), PAIR, Joined.as(name))
                : it.leftJoin(tables.get(right), PAIR, Joined.as(name));
            case "joinGlobal" -> kind == 0 ? it.join(globals.get(right), (k, v) -> keyOf(v), PAIR, named)
                : it.leftJoin(globals.get(right), (k, v) -> keyOf(v), PAIR, named);
            default -> throw new IllegalArgumentException(what);
        };
    }

    KTable<String, String> table() {
        var it = tables.get(left);
        var other = tables.get(right);
        int kind = variant % 3;
        return switch (what) {
            case "toTable" -> streams.get(left).toTable(named, stored());
            case "aggregate" -> kind == 0 ? counted(store == null ? grouped().count(named) : grouped().count(named, stored()))
                : kind == 1 ? grouped().reduce(Topologies::mapped, named, stored()) : grouped().aggregate(INITIAL, ADD, named, stored());
            case "cogroup" -> cogrouped().aggregate(INITIAL, named, stored());
            case "tableFilter" -> store == null ? it.filter((k, v) -> keeps(v), named) : it.filter((k, v) -> keeps(v), named, stored());
            case "tableMap" -> store == null ? it.mapValues(Topologies::mapped, named) : it.mapValues(Topologies::mapped, named, stored());
            case "tableJoin" -> switch (kind) {
                case 0 -> store == null ? it.join(other, PAIR, named) : it.join(other, PAIR, named, stored());
                case 1 -> store == null ? it.leftJoin(other, PAIR, named) : it.leftJoin(other, PAIR, named, stored());
                default -> store == null ? it.outerJoin(other, PAIR, named) : it.outerJoin(other, PAIR, named, stored());
            };
            case "foreignJoin" -> kind == 0 ? it.leftJoin(other, Topologies::keyOf, PAIR, TableJoined.as(name), stored())
                : it.join(other, Topologies::keyOf, PAIR, TableJoined.as(name), stored());
            case "regroup" -> {
                KGroupedTable<String, String> rows = it.groupBy((k, v) -> KeyValue.pair(keyOf(v), pair(k, v)));
                yield kind == 0 ? counted(rows.count(named, stored()))
                    : kind == 1 ? rows.reduce(Topologies::pair, (x, y) -> pair(y, x), named, stored())
                    : rows.aggregate(INITIAL, ADD, SUBTRACT, named, stored());
            }
            case "suppress" -> it.suppress(Suppressed.<String>untilTimeLimit(a,
                kind == 0 ? Suppressed.BufferConfig.maxRecords(1) : Suppressed.BufferConfig.unbounded()).withName(name));
            default -> null;
        };
    }

    KTable<Windowed<String>, String> timeWindowed() {
        var fixed = TimeWindows.ofSizeAndGrace(what.equals("hopping") ? a.plus(b) : a, c).advanceBy(a);
        var sliding = what.equals("sliding") ? SlidingWindows.ofTimeDifferenceAndGrace(a, c) : null;
        if (variant % 4 == 3) {
            return (sliding == null ? cogrouped().windowedBy(fixed) : cogrouped().windowedBy(sliding)).aggregate(INITIAL, named, stored());
        }
        var it = sliding == null ? grouped().windowedBy(fixed) : grouped().windowedBy(sliding);
        return variant % 4 == 0 ? counted(store == null ? it.count(named) : it.count(named, stored()))
            : variant % 4 == 1 ? it.reduce(Topologies::pair, named, stored()) : it.aggregate(INITIAL, ADD, named, stored());
    }

    KTable<Windowed<String>, String> sessions() {
        var windows = SessionWindows.ofInactivityGapAndGrace(a, c);
        if (variant % 4 == 3) return cogrouped().windowedBy(windows).aggregate(INITIAL, MERGE, named, stored());
        var it = grouped().windowedBy(windows);
        return variant % 4 == 0 ? counted(store == null ? it.count(named) : it.count(named, stored()))
            : variant % 4 == 1 ? it.reduce(Topologies::pair, named, stored()) : it.aggregate(INITIAL, ADD, MERGE, named, stored());
    }

    KStream<String, String> unwindowed(KTable<Windowed<String>, String> table) {
        if (variant % 5 < 2) table = table.suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()));
        var keys = what.equals("session") ? WindowedSerdes.sessionWindowedSerdeFrom(String.class)
            : WindowedSerdes.timeWindowedSerdeFrom(String.class, (what.equals("hopping") ? a.plus(b) : a).toMillis());
        var kept = Materialized.<Windowed<String>, String>as(Stores.inMemoryKeyValueStore("kept" + number));
        if (variant % 5 == 2) table = table.filter((k, v) -> keeps(v), kept.withKeySerde(keys));
        var changes = table.toStream();
        changes.to("windows" + number);
        return changes.map((it, v) -> KeyValue.pair(it.key(), pair(it.window().start() + "~" + it.window().end(), v)));
    }

    KStream<String, String> collected(KStream<String, String> it, String own, Duration interval, PunctuationType clock) {
        builder.addStateStore(Stores.keyValueStoreBuilder(Stores.inMemoryKeyValueStore(own), TEXT, TEXT));
        ProcessorSupplier<String, String, String, String> collector = () -> new ContextualProcessor<>() {
            KeyValueStore<String, String> values;

            public void init(ProcessorContext<String, String> context) {
                super.init(context);
                values = context.getStateStore(own);
                context.schedule(interval, clock, timestamp -> {
                    try (var all = values.all()) {
                        all.forEachRemaining(entry -> {
                            values.delete(entry.key);
                            context.forward(new Record<>(entry.key, entry.value, timestamp), own + "-sink");
                        });
                    }
                });
            }

            public void process(Record<String, String> record) {
                if (record.key() != null) values.put(record.key(), pair(values.get(record.key()), record.value()));
                var seen = context().recordMetadata().get().offset() + "@" + context().currentStreamTimeMs();
                context().forward(record.withHeaders(new RecordHeaders(record.headers().toArray()).add("seen", seen.getBytes())));
            }
        };
        var collected = name == null ? it.process(collector, own) : it.process(collector, named, own);
        collected.to(own, Produced.as(own + "-sink"));
        return collected;
    }

    KGroupedStream<String, String> grouped() {
        var serdes = Grouped.with(TEXT, TEXT);
        return variant < 80 ? streams.get(left).groupByKey(serdes) : streams.get(left).groupBy((k, v) -> keyOf(v), serdes);
    }

    CogroupedKStream<String, String> cogrouped() {
        return grouped().cogroup(ADD).cogroup(streams.get(right).groupByKey(Grouped.as("second" + number)), SUBTRACT);
    }

    <V, S extends StateStore> Materialized<String, V, S> stored() {
        if (store == null) return Materialized.with(TEXT, null);
        var it = Materialized.<String, V, S>as(store).withKeySerde(TEXT);
        return store.startsWith("u") ? it.withCachingDisabled() : store.startsWith("l") ? it.withRetention(Duration.ofDays(1)) : it;
    }

    static <K> KTable<K, String> counted(KTable<K, Long> counts) {
        return counts.mapValues(count -> count.toString());
    }

    static int hash(String text) {
        return String.valueOf(text).chars().reduce(0, (hash, letter) -> (hash * 31 + letter) % 1_000_003);
    }

    static boolean keeps(String value) {
        return hash(value) % 4 != 1;
    }

    static String keyOf(String value) {
        return nullable("" + "aabbcc-".charAt(hash(value) % 7));
    }

    static String mapped(String key, String value) {
        return hash(value) % 9 != 1 ? pair(key, value) : null;
    }

    static String pair(String a, String b) {
        var both = "(" + a + "," + b + ")";
        return both.length() > 70 ? "" + hash(both) : both;
    }

    static String nullable(String word) {
        return word.equals("-") ? null : word;
    }

    static String shown(byte[] bytes) {
        if (bytes == null) return "-";
        var text = new StringBuilder();
        for (byte it : bytes) text.append(it > 32 && it < 127 ? "" + (char) it : "%" + Integer.toHexString(it & 255) + ";");
        return text.toString();
    }
}

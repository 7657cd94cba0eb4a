import java.nio.file.Files;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.Materialized;

/** Groups in which the coordinator assigns: java Groups BOOTSTRAP SCENARIO */
public class Groups {
    static final Duration WAIT = Duration.ofSeconds(90);
    static String bootstrap;
    static Admin admin;
    static Producer<String, String> producer;
    static final List<Consumer<String, String>> members = new ArrayList<>();
    static final Set<String> read = new HashSet<>();
    static int sent;

    public static void main(String[] arguments) {
        bootstrap = arguments[0];
        try {
            admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
            producer = new KafkaProducer<>(Map.of("bootstrap.servers", bootstrap), new StringSerializer(), new StringSerializer());
            switch (arguments[1]) {
                case "migration" -> migration();
                case "regex" -> regex();
                case "streams" -> streams();
                default -> throw new IllegalArgumentException(arguments[1]);
            }
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    /** A group goes to the consumer protocol and back, and reads every record once meanwhile. */
    static void migration() throws Exception {
        for (Class<?> assignor : List.of(RangeAssignor.class, CooperativeStickyAssignor.class)) {
            String name = "migration-" + assignor.getSimpleName();
            Map<String, Object> classic = Map.of("partition.assignment.strategy", assignor.getName(), "heartbeat.interval.ms", 100);
            create(name, 6);
            member(name, classic).subscribe(List.of(name));
            settled(name, GroupType.CLASSIC);
            member(name, Map.of("group.protocol", "consumer")).subscribe(List.of(name));
            settled(name, GroupType.CONSUMER);
            member(name, classic).subscribe(List.of(name));
            settled(name, GroupType.CONSUMER);
            members.remove(1).close();
            settled(name, GroupType.CLASSIC);
            while (!members.isEmpty()) members.remove(0).close();
        }
    }

    /** A static member finds a topic that is created later, and comes back without a rebalance. */
    static void regex() throws Exception {
        Map<String, Object> settings = Map.of("group.protocol", "consumer", "group.instance.id", "one", "group.remote.assignor", "range");
        create("regex-other", 1);
        member("regex", settings).subscribe(new SubscriptionPattern("re.ex"));
        until("a member", () -> poll() && members.get(0).groupMetadata().generationId() > 0);
        create("regex", 6);
        ConsumerGroupDescription before = settled("regex", GroupType.CONSUMER);
        same("range", before.partitionAssignor());
        members.remove(0).close();
        member("regex", settings).subscribe(new SubscriptionPattern("re.ex"));
        same(before.groupEpoch(), settled("regex", GroupType.CONSUMER).groupEpoch());
    }

    /** Two instances count with standbys and know each other's keys; then one goes on alone. */
    static void streams() throws Exception {
        create("words", 6);
        Map<String, Long> counts = new ConcurrentHashMap<>();
        KafkaStreams first = counter(7001, counts), second = counter(7002, counts);
        until("an active and a standby host", () -> {
            if (first.state() != KafkaStreams.State.RUNNING || second.state() != KafkaStreams.State.RUNNING) return false;
            StreamsGroupDescription group = admin.describeStreamsGroups(List.of("counter")).all().get().get("counter");
            KeyQueryMetadata key = first.queryMetadataForKey("counts", "all", new StringSerializer());
            return group.groupState() == GroupState.STABLE && group.members().size() == 2
                && key != null && key.standbyHosts().size() == 1 && !key.standbyHosts().contains(key.activeHost());
        });
        TopicDescription changelog = admin.describeTopics(List.of("counter-counts-changelog")).allTopicNames().get().get("counter-counts-changelog");
        same(6, changelog.partitions().size());
        send("words");
        until("the first count", () -> counts.equals(Map.of("all", 60L)));
        boolean isFirstActive = first.queryMetadataForKey("counts", "all", new StringSerializer()).activeHost().port() == 7001;
        (isFirstActive ? first : second).close();
        send("words");
        until("the count goes on", () -> counts.equals(Map.of("all", 120L)));
        (isFirstActive ? second : first).close();
    }

    static KafkaStreams counter(int port, Map<String, Long> counts) throws Exception {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("words").groupBy((key, value) -> "all").count(Materialized.as("counts")).toStream().foreach(counts::put);
        Properties settings = new Properties();
        settings.putAll(Map.of(
            "bootstrap.servers", bootstrap, "application.id", "counter", "group.protocol", "streams",
            "application.server", "localhost:" + port, "commit.interval.ms", 100,
            "state.dir", Files.createTempDirectory("counter").toString(),
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.start();
        return streams;
    }

    static Consumer<String, String> member(String group, Map<String, Object> more) {
        Map<String, Object> settings = new HashMap<>(more);
        settings.putAll(Map.of("bootstrap.servers", bootstrap, "group.id", group, "auto.offset.reset", "earliest", "fetch.max.wait.ms", 50));
        members.add(new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer()));
        return members.get(members.size() - 1);
    }

    /** The members share the topic of the group's name evenly, read more of it, and commit. */
    static ConsumerGroupDescription settled(String name, GroupType type) throws Exception {
        until("even shares", () -> poll() && members.stream().allMatch(it -> it.assignment().size() == 6 / members.size()));
        send(name);
        until("all records", () -> poll() && read.size() == sent);
        members.forEach(Consumer::commitSync);
        ConsumerGroupDescription group = admin.describeConsumerGroups(List.of(name)).all().get().get(name);
        same(List.of(type, members.size()), List.of(group.type(), group.members().size()));
        return group;
    }

    static boolean poll() {
        for (Consumer<String, String> member : members)
            for (ConsumerRecord<String, String> record : member.poll(Duration.ofMillis(20)))
                if (!read.add(record.value())) throw new AssertionError("read twice: " + record);
        return true;
    }

    static void create(String topic, int partitions) throws Exception {
        admin.createTopics(List.of(new NewTopic(topic, partitions, (short) 1))).all().get();
    }

    static void send(String topic) {
        for (int n = 0; n < 60; n++) producer.send(new ProducerRecord<>(topic, n % 6, null, "record " + sent++));
        producer.flush();
    }

    static void until(String what, Callable<Boolean> condition) throws Exception {
        for (long end = System.nanoTime() + WAIT.toNanos(); !condition.call(); Thread.sleep(20))
            if (System.nanoTime() > end) throw new AssertionError("not in time: " + what);
    }

    static void same(Object expected, Object found) {
        if (!expected.equals(found)) throw new AssertionError("expected " + expected + ", found " + found);
    }
}

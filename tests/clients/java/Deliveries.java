import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

/** The scenarios of transactions and share groups. */
class Deliveries extends Clients {
    static void transactions() throws Exception {
        String topic = "java-transactions";
        create(topic, 1);
        TopicPartition partition = new TopicPartition(topic, 0);
        Producer<String, String> first = transactional("java-one", 60_000);
        try (var reader = consumer("java-transactions", Map.of("isolation.level", "read_committed"))) {
            reader.subscribe(List.of(topic));
            open(first, topic, "aborted").abortTransaction();
            open(first, topic, "committed").commitTransaction();
            same("committed", read(reader, 1).get(0).value());

            open(first, topic, "of a zombie");
            first.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(99)), reader.groupMetadata());
            Producer<String, String> second = transactional("java-one", 60_000);
            fenced(first);
            same(null, reader.committed(Set.of(partition)).get(partition));

            Producer<String, String> slow = open(transactional("java-slow", 1_000), topic, "timed out");
            open(second, topic, "behind it");
            second.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(3)), reader.groupMetadata());
            second.commitTransaction();
            same("behind it", read(reader, 1).get(0).value());
            same(3L, reader.committed(Set.of(partition)).get(partition).offset());
            fenced(slow);
        }
    }

    static Producer<String, String> transactional(String id, int timeoutMs) {
        Producer<String, String> producer = producer(Map.of("transactional.id", id, "transaction.timeout.ms", timeoutMs));
        producer.initTransactions();
        return producer;
    }

    static Producer<String, String> open(Producer<String, String> producer, String topic, String value) throws Exception {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(topic, value)).get();
        return producer;
    }

    static void fenced(Producer<String, String> producer) {
        try {
            producer.commitTransaction();
        } catch (ProducerFencedException | InvalidProducerEpochException | InvalidTxnStateException expected) {
            return;
        }
        check(false, "a transaction that was aborted is committed");
    }

    /** Of each three records one is accepted, one rejected, and one released until it is given up. */
    static void shareGroup() throws Exception {
        String name = "java-share";
        create(name, 2);
        fill(name, 2, 30);
        Admin admin = admin();
        var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, name), List.of(earliest))).all().get();
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "group.id", name, "share.acknowledgement.mode", "explicit", "fetch.max.wait.ms", 100);
        List<ShareConsumer<String, String>> members = new ArrayList<>();
        for (int n = 0; n < 3; n++) members.add(new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer()));
        members.forEach(member -> member.subscribe(List.of(name)));
        AcknowledgeType[] verdicts = {AcknowledgeType.ACCEPT, AcknowledgeType.REJECT, AcknowledgeType.RELEASE};
        int[] deliveries = new int[30];
        for (int seen = 0; seen < 70; seen = Arrays.stream(deliveries).sum()) {
            int before = seen;
            until("another delivery after " + Arrays.toString(deliveries), () -> {
                for (var member : members) {
                    for (var record : member.poll(Duration.ofMillis(50))) {
                        int n = Integer.parseInt(record.value().substring(1));
                        same((short) ++deliveries[n], record.deliveryCount().get());
                        member.acknowledge(record, verdicts[n % 3]);
                    }
                    member.commitSync().values().forEach(error -> check(error.isEmpty(), error));
                }
                return Arrays.stream(deliveries).sum() > before;
            });
        }
        for (int n = 0; n < 30; n++) same(n % 3 == 2 ? 5 : 1, deliveries[n]);
        refused(GroupNotEmptyException.class, admin.deleteShareGroups(List.of(name)).all());
        members.forEach(ShareConsumer::close);
        var offsets = admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec())).all().get().get(name);
        same(List.of(0L, 0L), offsets.values().stream().map(offset -> offset.lag().get()).toList());
        admin.deleteShareGroups(List.of(name)).all().get();
    }
}

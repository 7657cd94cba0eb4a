// The life of a topic, with the AdminClient of 0.11 and later: java Administer.java BOOTSTRAP TOPIC

import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.config.ConfigResource;

public class Administer {
    public static void main(String[] words) throws Exception {
        try (var admin = AdminClient.create(Map.<String, Object>of("bootstrap.servers", words[0]))) {
            var name = words[1];
            for (short replicas : new short[] {2, 1, 1}) {
                try {
                    admin.createTopics(List.of(new NewTopic(name, 3, replicas))).all().get();
                } catch (ExecutionException refused) {
                    System.out.println(refused.getCause().getClass());
                }
            }
            while (!admin.listTopics().names().get().contains(name)) Thread.sleep(20);
            System.out.println(admin.describeTopics(List.of(name)).all().get().get(name).partitions().size());
            var topic = new ConfigResource(ConfigResource.Type.TOPIC, name);
            admin.alterConfigs(Map.of(topic, new Config(List.of(new ConfigEntry("segment.ms", "77777"))))).all().get();
            ConfigEntry entry;
            do entry = admin.describeConfigs(List.of(topic)).all().get().get(topic).get("segment.ms");
            while (entry.isDefault());
            System.out.println(entry);
            admin.deleteTopics(List.of(name)).all().get();
            while (admin.listTopics().names().get().contains(name)) Thread.sleep(20);
            System.out.println("deleted");
        }
    }
}

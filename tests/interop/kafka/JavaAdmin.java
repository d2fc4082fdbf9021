import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.CreatePartitionsOptions;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionInfo;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;

/**
 * Kafka's own admin client, as the tests in Python use it: `SERVERS VERB ARGUMENT…`. What is listed has a line each, with tabs between.
 * `connect` and `streams` ask what Kafka Connect and Kafka Streams ask when they begin, and end with an error where those would.
 */
public final class JavaAdmin {
    public static void main(String[] arguments) throws Exception {
        List<String> rest = Arrays.asList(arguments).subList(2, arguments.length);
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            switch (arguments[1]) {
                case "create" -> create(admin, rest);
                case "delete" -> done(admin.deleteTopics(rest).all());
                case "settings" -> settings(admin, new ConfigResource(type(rest.get(0)), rest.get(1)));
                case "change" -> change(admin, rest);
                case "partitions" -> partitions(admin, rest.get(0));
                case "add-partitions" -> addPartitions(admin, rest);
                case "delete-records" -> deleteRecords(admin, rest);
                case "nodes" -> nodes(admin);
                case "connect" -> connect(admin);
                case "streams" -> streams(admin);
                default -> throw new IllegalArgumentException(arguments[1]);
            }
        } catch (ExecutionException error) {
            System.err.println(error.getCause());
            System.exit(1);
        }
    }

    private static <T> T done(KafkaFuture<T> future) throws Exception {
        return future.get(60, TimeUnit.SECONDS);
    }

    private static ConfigResource.Type type(String name) {
        return ConfigResource.Type.valueOf(name.toUpperCase());
    }

    /** NAME PARTITIONS REPLICAS, and SETTING=VALUE of any number. */
    private static void create(Admin admin, List<String> rest) throws Exception {
        Map<String, String> settings = new java.util.HashMap<>();
        for (String setting : rest.subList(3, rest.size())) {
            String[] parts = setting.split("=", 2);
            settings.put(parts[0], parts[1]);
        }
        NewTopic topic = new NewTopic(rest.get(0), Integer.parseInt(rest.get(1)), Short.parseShort(rest.get(2)));
        done(admin.createTopics(List.of(topic.configs(settings))).all());
    }

    private static void settings(Admin admin, ConfigResource resource) throws Exception {
        var options = new org.apache.kafka.clients.admin.DescribeConfigsOptions().includeSynonyms(true);
        for (ConfigEntry entry : done(admin.describeConfigs(List.of(resource), options).all()).get(resource).entries()) {
            List<String> line = new ArrayList<>(List.of(entry.name(), entry.value(), entry.source().name()));
            entry.synonyms().forEach(synonym -> line.add(synonym.name() + "=" + synonym.value()));
            System.out.println(String.join("\t", line));
        }
    }

    /** NAME, and OPERATION SETTING VALUE of any number. */
    private static void change(Admin admin, List<String> rest) throws Exception {
        Collection<AlterConfigOp> changes = new ArrayList<>();
        for (int at = 1; at < rest.size(); at += 3) {
            ConfigEntry entry = new ConfigEntry(rest.get(at + 1), rest.get(at + 2));
            changes.add(new AlterConfigOp(entry, AlterConfigOp.OpType.valueOf(rest.get(at))));
        }
        ConfigResource topic = new ConfigResource(ConfigResource.Type.TOPIC, rest.get(0));
        done(admin.incrementalAlterConfigs(Map.of(topic, changes)).all());
    }

    /** NAME COUNT DRY_RUN. */
    private static void addPartitions(Admin admin, List<String> rest) throws Exception {
        var more = Map.of(rest.get(0), NewPartitions.increaseTo(Integer.parseInt(rest.get(1))));
        var options = new CreatePartitionsOptions().validateOnly(Boolean.parseBoolean(rest.get(2)));
        done(admin.createPartitions(more, options).all());
    }

    /** NAME PARTITION OFFSET: prints where the partition begins then. */
    private static void deleteRecords(Admin admin, List<String> rest) throws Exception {
        TopicPartition place = new TopicPartition(rest.get(0), Integer.parseInt(rest.get(1)));
        RecordsToDelete records = RecordsToDelete.beforeOffset(Long.parseLong(rest.get(2)));
        System.out.println(done(admin.deleteRecords(Map.of(place, records)).lowWatermarks().get(place)).lowWatermark());
    }

    private static void partitions(Admin admin, String name) throws Exception {
        for (TopicPartitionInfo partition : described(admin, name).partitions()) {
            System.out.println(String.join("\t", partition.replicas().stream().map(Node::idString).toList()));
        }
    }

    private static TopicDescription described(Admin admin, String name) throws Exception {
        return done(admin.describeTopics(List.of(name)).allTopicNames()).get(name);
    }

    private static void nodes(Admin admin) throws Exception {
        for (Node node : done(admin.describeCluster().nodes())) {
            System.out.println(node.id() + "\t" + node.host() + ":" + node.port());
        }
    }

    private static String setting(Admin admin, String topic, String name) throws Exception {
        ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        return done(admin.describeConfigs(List.of(resource)).all()).get(resource).get(name).value();
    }

    private static void check(boolean holds, String what) {
        if (!holds) {
            throw new IllegalStateException(what);
        }
    }

    /** Connect keeps its state in compacted topics, and refuses any other. */
    private static void connect(Admin admin) throws Exception {
        for (Map.Entry<String, Integer> topic : Map.of("connect-configs", 1, "connect-offsets", 25, "connect-status", 5).entrySet()) {
            String name = topic.getKey();
            NewTopic made = new NewTopic(name, Optional.of(topic.getValue()), Optional.empty());
            made.configs(Map.of("cleanup.policy", "compact"));
            var created = admin.createTopics(List.of(made));
            done(created.all());
            check(done(created.config(name)).get("cleanup.policy").value().equals("compact"), name + " is made otherwise");
            try {
                done(admin.createTopics(List.of(made)).all());
                check(false, name + " is made twice");
            } catch (ExecutionException error) {
                check(error.getCause() instanceof TopicExistsException, error.getCause().toString());
            }
            check(described(admin, name).partitions().size() == topic.getValue(), name + " has other partitions");
            check(setting(admin, name, "cleanup.policy").equals("compact"), name + " is not compacted");
            TopicPartition first = new TopicPartition(name, 0);
            check(done(admin.listOffsets(Map.of(first, OffsetSpec.latest())).all()).get(first).offset() == 0, "it is not empty");
        }
    }

    /** Streams makes topics for what it keeps, and checks them when it comes again. */
    private static void streams(Admin admin) throws Exception {
        Map<String, Map<String, String>> topics = Map.of(
                "app-table-changelog", Map.of("cleanup.policy", "compact", "message.timestamp.type", "CreateTime"),
                "app-window-changelog", Map.of("cleanup.policy", "compact,delete", "retention.ms", "172800000"),
                "app-versioned-changelog", Map.of("cleanup.policy", "compact", "min.compaction.lag.ms", "86460000"),
                "app-repartition", Map.of("cleanup.policy", "delete", "segment.bytes", "52428800", "retention.ms", "-1"));
        for (Map.Entry<String, Map<String, String>> topic : topics.entrySet()) {
            NewTopic made = new NewTopic(topic.getKey(), Optional.of(3), Optional.of((short) -1)).configs(topic.getValue());
            done(admin.createTopics(List.of(made)).all());
            for (Map.Entry<String, String> setting : topic.getValue().entrySet()) {
                String value = setting(admin, topic.getKey(), setting.getKey());
                check(value.equals(setting.getValue()), topic.getKey() + " has " + setting.getKey() + "=" + value);
            }
        }
        done(admin.deleteTopics(topics.keySet()).all());
    }
}

import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.ConsumerPartitionAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.Cluster;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Two members share a topic's partitions by an assignor of their own, which sends bytes of its own both ways. Kafka
 * Streams does the same. Arguments: servers, topic, group.
 */
public final class JavaOwnAssignor {
    private static final int BYTES = 100_000;
    private static int checked;

    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", arguments[0],
                "group.id", arguments[2],
                "partition.assignment.strategy", List.of(Assignor.class));
        var bytes = new ByteArrayDeserializer();
        try (var one = new KafkaConsumer<>(settings, bytes, bytes);
                var other = new KafkaConsumer<>(settings, bytes, bytes)) {
            var both = List.of(one, other);
            both.forEach(consumer -> consumer.subscribe(List.of(arguments[1])));
            long deadline = System.nanoTime() + Duration.ofSeconds(60).toNanos();
            while (one.assignment().isEmpty() || other.assignment().isEmpty()) {
                if (System.nanoTime() > deadline) {
                    throw new IllegalStateException("the members don't share the topic");
                }
                both.forEach(consumer -> consumer.poll(Duration.ofMillis(50)));
            }
        }
        System.out.println("checked " + checked);
    }

    /** Bytes that show whether they are whole. */
    private static ByteBuffer make() {
        long seed = System.nanoTime();
        byte[] random = new byte[BYTES];
        new Random(seed).nextBytes(random);
        return ByteBuffer.allocate(8 + BYTES).putLong(seed).put(random).flip();
    }

    private static void check(ByteBuffer data) {
        ByteBuffer read = data.duplicate();
        byte[] expected = new byte[BYTES];
        new Random(read.getLong()).nextBytes(expected);
        if (!read.equals(ByteBuffer.wrap(expected))) {
            throw new IllegalStateException("other bytes than were sent");
        }
        checked++;
    }

    /** Gives each member every second partition. */
    public static final class Assignor implements ConsumerPartitionAssignor {
        @Override
        public String name() {
            return "stream";
        }

        @Override
        public ByteBuffer subscriptionUserData(Set<String> topics) {
            return make();
        }

        @Override
        public GroupAssignment assign(Cluster cluster, GroupSubscription group) {
            var members = new ArrayList<>(group.groupSubscription().keySet());
            Map<String, Assignment> assigned = new HashMap<>();
            for (int place = 0; place < members.size(); place++) {
                var subscription = group.groupSubscription().get(members.get(place));
                check(subscription.userData());
                List<TopicPartition> partitions = new ArrayList<>();
                for (String topic : subscription.topics()) {
                    for (int number = place; number < cluster.partitionCountForTopic(topic); number += members.size()) {
                        partitions.add(new TopicPartition(topic, number));
                    }
                }
                assigned.put(members.get(place), new Assignment(partitions, make()));
            }
            return new GroupAssignment(assigned);
        }

        @Override
        public void onAssignment(Assignment assignment, ConsumerGroupMetadata metadata) {
            check(assignment.userData());
        }
    }
}

import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;

/**
 * Members of consumer groups by Kafka's own client, as kafka_members.py has them: `TOPIC GROUP,GROUP… NAME=VALUE…` starts one in each group.
 * They print what they have handled, then commit it, until the process is killed; `members.py` says what the lines are.
 */
public final class JavaMembers {
    private static final PrintStream OUT = new PrintStream(System.out, false, StandardCharsets.UTF_8);

    public static void main(String[] arguments) {
        for (String group : arguments[1].split(",")) {
            Properties properties = new Properties();
            String deserializer = "org.apache.kafka.common.serialization.ByteArrayDeserializer";
            properties.put("key.deserializer", deserializer);
            properties.put("value.deserializer", deserializer);
            properties.put("group.id", group);
            properties.put("client.id", group + "-java");
            properties.put("enable.auto.commit", "false");
            properties.put("auto.offset.reset", "earliest");
            for (String setting : Arrays.asList(arguments).subList(2, arguments.length)) {
                String[] parts = setting.split("=", 2);
                properties.put(parts[0], parts[1]);
            }
            new Thread(() -> read(arguments[0], group, properties)).start();
        }
    }

    private static void say(List<String> lines) {
        synchronized (OUT) {
            lines.forEach(line -> OUT.print(line + "\n"));
            OUT.flush();
        }
    }

    private static ConsumerRebalanceListener listener(String group, String client) {
        return new ConsumerRebalanceListener() {
            private void tell(String what, Collection<TopicPartition> partitions) {
                String numbers = partitions.stream().map(one -> "" + one.partition()).sorted().collect(Collectors.joining(","));
                say(List.of(what + " " + group + " " + client + " " + numbers));
            }

            @Override
            public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                tell("assigned", partitions);
            }

            @Override
            public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                tell("revoked", partitions);
            }

            @Override
            public void onPartitionsLost(Collection<TopicPartition> partitions) {
                tell("lost", partitions);
            }
        };
    }

    private static void read(String topic, String group, Properties properties) {
        String client = properties.getProperty("client.id");
        try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(properties)) {
            consumer.subscribe(List.of(topic), listener(group, client));
            while (true) {
                ConsumerRecords<byte[], byte[]> records = consumer.poll(Duration.ofMillis(200));
                if (records.isEmpty()) {
                    continue;
                }
                long now = System.currentTimeMillis();
                List<String> lines = new java.util.ArrayList<>();
                for (ConsumerRecord<byte[], byte[]> record : records) {
                    lines.add("read " + group + " " + record.partition() + " " + record.offset() + " " + now);
                }
                say(lines);
                try {
                    consumer.commitSync(Duration.ofSeconds(10));
                } catch (KafkaException error) {
                    // Whoever reads the partition next reads this again.
                    say(List.of("uncommitted " + group + " " + client + " " + error.getClass().getSimpleName()));
                }
            }
        } catch (RuntimeException error) {
            say(List.of("ended " + group + " " + client + " " + error));
        }
    }
}

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A worker of a queue, with the rules and lines of long_queues.py: `TOPIC QUEUE SERVERS RENEW_MS`.
 * It renews its first jobs for so long. Only Kafka 4.2 and later can compile it.
 */
public final class ShareWorker {
    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> settings = Map.of("group.id", arguments[1], "bootstrap.servers", arguments[2],
                "share.acknowledgement.mode", "explicit", "max.poll.records", "5");
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(arguments[0]));
        long first = 0;
        while (true) {
            ConsumerRecords<String, String> jobs = consumer.poll(Duration.ofMillis(200));
            if (jobs.isEmpty()) {
                continue;
            }
            long got = System.currentTimeMillis();
            first = first == 0 ? got : first;
            boolean renews = got < first + Long.parseLong(arguments[3]);
            Thread.sleep(20);
            StringBuilder lines = new StringBuilder();
            for (ConsumerRecord<String, String> job : jobs) {
                int wanted = job.value().charAt(0) - '0';
                int delivery = job.deliveryCount().orElseThrow();
                AcknowledgeType verdict = renews ? AcknowledgeType.RENEW
                        : wanted == 0 ? AcknowledgeType.REJECT
                        : delivery >= wanted ? AcknowledgeType.ACCEPT : AcknowledgeType.RELEASE;
                if (!renews) {
                    String line = "%d %d %d %d %d%n".formatted(
                            job.partition(), job.offset(), delivery, got, System.currentTimeMillis());
                    System.out.print("held " + line);
                    lines.append("settled ").append(line);
                }
                consumer.acknowledge(job, verdict);
            }
            var results = consumer.commitSync(Duration.ofSeconds(10)).values();
            if (!results.isEmpty() && results.stream().allMatch(Optional::isEmpty)) {
                System.out.print(lines);
            }
        }
    }
}

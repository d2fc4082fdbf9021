import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Supplier;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The clients of long_refusals.py, which describes the arguments and the lines. Only Kafka 4.2 and later can compile it. */
public final class CountedClients {
    private static final Duration SECOND = Duration.ofSeconds(1);

    public static void main(String[] arguments) {
        List<Supplier<Map<MetricName, ? extends Metric>>> clients = new ArrayList<>();
        for (String client : List.of(arguments).subList(2, arguments.length)) {
            clients.add(start(arguments[0], arguments[1], client.split(":")));
        }
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); input.nextLine()) {
            clients.forEach(client -> System.out.print(requests(client.get()) + " "));
            System.out.println();
        }
    }

    private static long requests(Map<MetricName, ? extends Metric> metrics) {
        return (long) metrics.values().stream()
                .filter(it -> it.metricName().name().equals("request-total") && !it.metricName().tags().containsKey("node-id"))
                .mapToDouble(it -> (double) it.metricValue())
                .sum();
    }

    @SuppressWarnings("removal")
    private static Supplier<Map<MetricName, ? extends Metric>> start(String servers, String topic, String[] words) {
        String role = words[0];
        String group = words[1];
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", servers));
        if (role.equals("producer")) {
            var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
            repeat(() -> producer.send(new ProducerRecord<>(topic, "x")), SECOND);
            return producer::metrics;
        }
        if (role.equals("transactional")) {
            settings.put("transactional.id", group);
            var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
            new Thread(() -> {
                producer.initTransactions();
                repeat(() -> {
                    producer.beginTransaction();
                    producer.send(new ProducerRecord<>(topic, "x"));
                    var offsets = Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(0));
                    producer.sendOffsetsToTransaction(offsets, new ConsumerGroupMetadata(group));
                    producer.commitTransaction();
                }, SECOND);
            }).start();
            return producer::metrics;
        }
        settings.put("group.id", group);
        if (role.equals("share")) {
            var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(topic));
            repeat(() -> consumer.poll(SECOND), Duration.ZERO);
            return consumer::metrics;
        }
        settings.putAll(Map.of("group.protocol", role, "auto.offset.reset", "earliest"));
        if (words.length > 2) {
            settings.put("group.instance.id", words[2]);
        }
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        repeat(() -> consumer.poll(SECOND), Duration.ZERO);
        return consumer::metrics;
    }

    private static void repeat(Runnable step, Duration pause) {
        new Thread(() -> {
            while (true) {
                try {
                    step.run();
                    sleep(pause);
                } catch (RuntimeException error) {
                    sleep(SECOND);
                }
            }
        }).start();
    }

    private static void sleep(Duration pause) {
        LockSupport.parkNanos(pause.toNanos());
    }
}

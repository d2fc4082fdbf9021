import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** `faults TOPIC CLIENT PARTITIONS NAME=VALUE…`, as fault_client.py describes it. Other commands go to JavaClient. */
public final class JavaFaults {
    private static final long WRITE_EVERY_MS = 100;
    private static final Duration POLL_FOR = Duration.ofMillis(200);

    private final String topic;
    private final String name;
    private final int partitions;
    private final Map<String, Object> settings = new HashMap<>();

    public static void main(String[] arguments) throws Exception {
        if (!arguments[0].equals("faults")) {
            JavaClient.main(arguments);
            return;
        }
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        JavaFaults client = new JavaFaults(arguments);
        new Thread(client::consume).start();
        new Thread(client::copy).start();
        client.produce();
    }

    private JavaFaults(String[] arguments) {
        topic = arguments[1];
        name = arguments[2];
        partitions = Integer.parseInt(arguments[3]);
        for (String setting : List.of(arguments).subList(4, arguments.length)) {
            settings.put(setting.split("=", 2)[0], setting.split("=", 2)[1]);
        }
        // The login comes with librdkafka's names.
        if (settings.containsKey("ssl.ca.location")) {
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", settings.remove("ssl.ca.location"));
            String module = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\";";
            settings.put("sasl.jaas.config", module.formatted(settings.remove("sasl.username"), settings.remove("sasl.password")));
        }
    }

    private KafkaProducer<String, String> producer(Map<String, Object> more) {
        Map<String, Object> all = new HashMap<>(settings);
        all.putAll(more);
        return new KafkaProducer<>(all, new StringSerializer(), new StringSerializer());
    }

    private KafkaConsumer<String, String> consumer(String group) {
        Map<String, Object> all = new HashMap<>(settings);
        all.putAll(Map.of("group.id", group, "enable.auto.commit", false, "auto.offset.reset", "earliest"));
        return new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
    }

    private void produce() throws InterruptedException {
        Thread waiting = new Thread(() -> new java.util.Scanner(System.in).hasNext());
        waiting.start();
        try (var producer = producer(Map.of())) {
            for (int next = 0; waiting.isAlive(); next++) {
                int number = next;
                producer.send(new ProducerRecord<>(topic, number % partitions, null, name + " " + number), (place, error) -> {
                    String acked = "acked " + place.partition() + " " + place.offset() + " " + number;
                    System.out.println(error == null ? acked : "failed " + number + " " + error);
                });
                Thread.sleep(WRITE_EVERY_MS);
            }
        }
        System.out.println("flushed");
    }

    private static Map<TopicPartition, OffsetAndMetadata> nextOffsets(ConsumerRecords<String, String> records) {
        Map<TopicPartition, OffsetAndMetadata> next = new HashMap<>();
        records.forEach(record -> next.put(
                new TopicPartition(record.topic(), record.partition()),
                new OffsetAndMetadata(record.offset() + 1, record.leaderEpoch(), "")));
        return next;
    }

    private void consume() {
        var consumer = consumer(name + "-readers");
        consumer.subscribe(List.of(topic));
        while (true) {
            var records = consumer.poll(POLL_FOR);
            records.forEach(record -> System.out.println("read " + record.partition() + " " + record.offset()));
            try {
                var next = nextOffsets(records);
                consumer.commitSync(next);
                next.forEach((place, it) -> System.out.println("committed " + place.partition() + " " + it.offset()));
            } catch (KafkaException error) {
                System.err.println(error);
            }
        }
    }

    /** A call that has timed out may only be repeated. */
    private static void retrying(Runnable call) {
        while (true) {
            try {
                call.run();
                return;
            } catch (TimeoutException error) {
                System.err.println(error);
            }
        }
    }

    private void copy() {
        var consumer = consumer(name + "-copiers");
        var producer = producer(Map.of("transactional.id", name, "transaction.timeout.ms", "300000"));
        retrying(producer::initTransactions);
        var places = IntStream.range(0, partitions).mapToObj(partition -> new TopicPartition(topic, partition)).toList();
        consumer.assign(places);
        while (true) {
            var records = consumer.poll(POLL_FOR);
            if (records.isEmpty()) {
                continue;
            }
            try {
                producer.beginTransaction();
                records.forEach(it -> producer.send(new ProducerRecord<>("copies-" + name, it.partition(), null, it.value())));
                producer.sendOffsetsToTransaction(nextOffsets(records), consumer.groupMetadata());
                retrying(producer::commitTransaction);
                records.partitions().forEach(place -> System.out.println("copied " + place.partition()));
            } catch (KafkaException error) {
                System.err.println(error);
                // After a fatal error this throws too, and ends the process.
                retrying(producer::abortTransaction);
                records.partitions().forEach(place -> consumer.seek(place, records.records(place).get(0).offset()));
            }
        }
    }
}

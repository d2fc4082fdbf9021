import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * `Traffic FIRST` writes the numbers from FIRST on to `orders`, and reads them in a group, with the clients' defaults.
 * It prints what traffic.py reads. Once the file STOP exists, it ends when it has read its last record.
 */
public final class Traffic {
    private static final Path STOP = Path.of("/dev/shm/stop");
    private static final long WRITE_EVERY_MS = 40;
    private static final int PARTITIONS = 6;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        Map<String, Object> settings = new HashMap<>(Map.of(
                "bootstrap.servers", "dlog.dlog.svc.cluster.local:7411",
                "security.protocol", "SASL_SSL",
                "ssl.truststore.type", "PEM",
                "ssl.truststore.certificates", System.getenv("CA"),
                "sasl.mechanism", "SCRAM-SHA-512",
                "sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required "
                        + "username=\"shop\" password=\"" + System.getenv("PASSWORD") + "\";"));
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        settings.putAll(Map.of("group.id", "shop", "auto.offset.reset", "earliest"));
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());

        int first = Integer.parseInt(arguments[0]);
        AtomicInteger acked = new AtomicInteger();
        Thread writer = new Thread(() -> produce(producer, first, acked));
        writer.start();
        var read = new java.util.HashSet<Integer>();
        consumer.subscribe(List.of("orders"));
        while (writer.isAlive() || read.size() < acked.get()) {
            for (var record : consumer.poll(Duration.ofMillis(200))) {
                System.out.println("read " + record.partition() + " " + record.offset() + " " + record.value());
                if (Integer.parseInt(record.value()) >= first) {
                    read.add(Integer.parseInt(record.value()));
                }
            }
        }
        consumer.close();
    }

    private static void produce(KafkaProducer<String, String> producer, int first, AtomicInteger acked) {
        for (int next = first; !Files.exists(STOP); next++) {
            int number = next;
            long sent = System.currentTimeMillis();
            producer.send(new ProducerRecord<>("orders", number % PARTITIONS, null, "" + number), (place, error) -> {
                if (error != null) {
                    System.out.println("failed " + number + " " + error);
                    return;
                }
                acked.incrementAndGet();
                String times = sent + " " + (System.currentTimeMillis() - sent);
                System.out.println("acked " + place.partition() + " " + place.offset() + " " + number + " " + times);
            });
            java.util.concurrent.locks.LockSupport.parkNanos(WRITE_EVERY_MS * 1_000_000);
        }
        producer.close();
    }
}

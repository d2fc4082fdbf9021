import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Reads lines `SERVERS TOPIC PRODUCERS SECONDS`. For each, it commits transactions of 10 records to 3 partitions, and
 * prints a line with the microseconds of each. One process serves all lines, so that it stays warmed up.
 */
public final class JavaTransactions {
    public static void main(String[] arguments) throws Exception {
        var threads = Executors.newCachedThreadPool();
        for (var lines = new java.util.Scanner(System.in); lines.hasNext(); ) {
            String servers = lines.next(), topic = lines.next();
            int count = lines.nextInt();
            long nanos = lines.nextLong() * 1_000_000_000;
            List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
            for (int number = 0; number < count; number++) {
                Map<String, Object> settings = Map.of("bootstrap.servers", servers, "transactional.id", "java-" + number);
                var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
                producer.initTransactions();
                transact(producer, topic);
                producers.add(producer);
            }
            long end = System.nanoTime() + nanos;
            List<Callable<String>> loops = new ArrayList<>();
            producers.forEach(producer -> loops.add(() -> {
                StringBuilder times = new StringBuilder();
                for (long began = System.nanoTime(); began < end; began = System.nanoTime()) {
                    transact(producer, topic);
                    times.append((System.nanoTime() - began) / 1000).append(' ');
                }
                return times.toString();
            }));
            for (var times : threads.invokeAll(loops)) {
                System.out.print(times.get());
            }
            producers.forEach(KafkaProducer::close);
            System.out.println();
        }
        threads.shutdown();
    }

    private static void transact(KafkaProducer<byte[], byte[]> producer, String topic) {
        producer.beginTransaction();
        for (int number = 0; number < 10; number++) {
            producer.send(new ProducerRecord<>(topic, number % 3, null, new byte[100]));
        }
        producer.commitTransaction();
    }
}

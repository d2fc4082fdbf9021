import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A worker with the client's defaults and the lines of measure_queue_clients.py: `TOPIC QUEUE SERVERS`. */
public final class DefaultWorker {
    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> settings = Map.of("group.id", arguments[1], "bootstrap.servers", arguments[2]);
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(arguments[0]));
        while (true) {
            for (var job : consumer.poll(Duration.ofSeconds(1))) {
                System.out.println(System.currentTimeMillis() + " " + job.value());
                Thread.sleep(Long.parseLong(job.value().split(" ")[0]));
            }
        }
    }
}

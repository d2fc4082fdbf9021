import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Members of a group that are restarted one by one. Each line of input, `PLACE NAME=VALUE…`, closes the member in that place
 * and starts another. They read the topic `t` with their defaults, and print `PLACE PARTITION OFFSET`.
 */
public final class JavaRoll extends Thread {
    private final String place;
    private final Map<String, Object> settings = new HashMap<>(Map.of("auto.offset.reset", "earliest"));
    private volatile boolean stops;

    public static void main(String[] arguments) throws InterruptedException {
        Map<String, JavaRoll> members = new HashMap<>();
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
            JavaRoll member = new JavaRoll(List.of(input.nextLine().split(" ")));
            JavaRoll before = members.put(member.place, member);
            if (before != null) {
                before.stops = true;
                before.join();
            }
            member.start();
        }
    }

    private JavaRoll(List<String> words) {
        place = words.get(0);
        words.stream().skip(1).forEach(word -> settings.put(word.split("=")[0], word.split("=")[1]));
    }

    @Override
    public void run() {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("t"));
            while (!stops) {
                consumer.poll(Duration.ofMillis(100)).forEach(it -> System.out.println(place + " " + it.partition() + " " + it.offset()));
            }
        }
    }
}

import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * `SERVERS STATE_DIRECTORY GUARANTEE` counts the keys of `clicks` and writes each new count to `counts`, until standard
 * input ends.
 */
public final class StreamsCounts {
    public static void main(String[] arguments) throws Exception {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", arguments[0]);
        properties.put("state.dir", arguments[1]);
        properties.put("processing.guarantee", arguments[2]);
        properties.put("application.id", "counter");
        properties.put("default.key.serde", Serdes.StringSerde.class);
        properties.put("default.value.serde", Serdes.StringSerde.class);
        properties.put("commit.interval.ms", 200);
        // Streams doesn't leave its group, so the next run waits for this.
        properties.put("session.timeout.ms", 10_000);

        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("clicks")
                .groupByKey()
                // Without a cache, every update reaches the changelog.
                .count(Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("totals")).withCachingDisabled())
                .toStream()
                .mapValues(count -> count.toString())
                .to("counts");
        try (KafkaStreams streams = new KafkaStreams(builder.build(), properties)) {
            streams.setUncaughtExceptionHandler(error -> {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
                return null;
            });
            streams.start();
            System.in.readAllBytes();
        }
    }
}

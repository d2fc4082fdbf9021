import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.Header;

/**
 * Kafka's own client, as the tests in Python use it: `write TOPIC NAME=VALUE…` sends the lines of standard input, `read TOPIC START COUNT
 * NAME=VALUE…` prints records. A line is time, key, value and headers with tabs between, a header NAME=VALUE.
 */
public final class JavaClient {
    public static void main(String[] arguments) throws Exception {
        boolean writes = arguments[0].equals("write");
        int settings = writes ? 2 : 4;
        Properties properties = new Properties();
        for (int at = settings; at < arguments.length; at++) {
            String[] setting = arguments[at].split("=", 2);
            properties.put(setting[0], setting[1]);
        }
        String text = "org.apache.kafka.common.serialization.String";
        for (String what : new String[] {"key", "value"}) {
            properties.put(what + (writes ? ".serializer" : ".deserializer"), text + (writes ? "Serializer" : "Deserializer"));
        }
        if (writes) {
            write(arguments[1], properties);
        } else {
            read(new TopicPartition(arguments[1], 0), arguments[2], Integer.parseInt(arguments[3]), properties);
        }
    }

    private static void write(String topic, Properties properties) throws Exception {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        List<Future<RecordMetadata>> sent = new ArrayList<>();
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(properties)) {
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                String[] parts = line.split("\t", -1);
                ProducerRecord<String, String> record =
                        new ProducerRecord<>(topic, 0, Long.parseLong(parts[0]), parts[1], parts[2]);
                for (int at = 3; at < parts.length; at++) {
                    String[] header = parts[at].split("=", 2);
                    record.headers().add(header[0], header[1].getBytes(StandardCharsets.UTF_8));
                }
                sent.add(producer.send(record));
            }
        }
        for (Future<RecordMetadata> record : sent) {
            try {
                record.get();
            } catch (ExecutionException error) {
                System.out.println(error.getCause());
            }
        }
    }

    private static void read(TopicPartition partition, String start, int count, Properties properties) {
        PrintStream out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        List<TopicPartition> all = List.of(partition);
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(properties)) {
            consumer.assign(all);
            long offset;
            if (start.equals("earliest")) {
                offset = consumer.beginningOffsets(all).get(partition);
            } else if (start.equals("latest")) {
                offset = consumer.endOffsets(all).get(partition) - count;
            } else if (start.startsWith("@")) {
                offset = consumer.offsetsForTimes(Map.of(partition, Long.parseLong(start.substring(1)))).get(partition).offset();
            } else {
                offset = Long.parseLong(start);
            }
            consumer.seek(partition, offset);
            for (int found = 0; found < count; ) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofSeconds(1))) {
                    if (found++ == count) {
                        break;
                    }
                    out.print(record.offset() + "\t" + record.key() + "\t" + record.value());
                    for (Header header : record.headers()) {
                        out.print("\t" + header.key() + "=" + new String(header.value(), StandardCharsets.UTF_8));
                    }
                    out.println();
                }
                out.flush();
            }
        }
    }
}

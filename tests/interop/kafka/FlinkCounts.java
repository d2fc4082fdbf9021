import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Optional;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * `SERVERS CHECKPOINT_DIRECTORY NAMING_STRATEGY` counts the values of `clicks` and writes each new count to `counts`
 * exactly once, until standard input ends. It starts from the newest checkpoint.
 */
public final class FlinkCounts {
    public static void main(String[] arguments) throws Exception {
        Path checkpoints = Files.createDirectories(Path.of(arguments[1]));
        Configuration settings = new Configuration();
        settings.setString("execution.checkpointing.interval", "1 s");
        settings.setString("execution.checkpointing.dir", checkpoints.toUri().toString());
        settings.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
        // Nothing that a killed node causes may fail the job.
        settings.setString("restart-strategy.type", "none");
        for (String service : new String[] {"rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"}) {
            settings.setString(service, "127.0.0.1");
        }
        newest(checkpoints).ifPresent(path -> settings.setString("execution.state-recovery.path", path.toString()));

        KafkaSource<String> clicks = KafkaSource.<String>builder()
                .setBootstrapServers(arguments[0])
                .setTopics("clicks")
                .setGroupId("counter")
                .setStartingOffsets(OffsetsInitializer.earliest())
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        KafkaSink<Tuple2<String, Long>> counts = KafkaSink.<Tuple2<String, Long>>builder()
                .setBootstrapServers(arguments[0])
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix("counter")
                .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(arguments[2]))
                .setRecordSerializer(KafkaRecordSerializationSchema.<Tuple2<String, Long>>builder()
                        .setTopic("counts")
                        .setKeySerializationSchema(new Field(0))
                        .setValueSerializationSchema(new Field(1))
                        .build())
                .build();

        StreamExecutionEnvironment flink = StreamExecutionEnvironment.createLocalEnvironment(2, settings);
        flink.fromSource(clicks, WatermarkStrategy.noWatermarks(), "clicks")
                .map(key -> Tuple2.of(key, 1L), Types.<Tuple2<String, Long>>TUPLE(Types.STRING, Types.LONG))
                .keyBy(count -> count.f0, Types.STRING)
                .sum(1)
                .sinkTo(counts);
        flink.executeAsync().getJobExecutionResult().whenComplete((result, error) -> {
            new IllegalStateException("the job has ended", error).printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        System.in.readAllBytes();
        Runtime.getRuntime().halt(0);
    }

    /** Writes one field as text. */
    public static final class Field implements SerializationSchema<Tuple2<String, Long>> {
        private final int index;

        Field(int index) {
            this.index = index;
        }

        @Override
        public byte[] serialize(Tuple2<String, Long> count) {
            Object value = count.getField(index);
            return value.toString().getBytes(StandardCharsets.UTF_8);
        }
    }

    /** A checkpoint is complete once the directory `JOB/chk-NUMBER` has the file `_metadata`. */
    private static Optional<Path> newest(Path checkpoints) throws IOException {
        try (var files = Files.find(checkpoints, 3, (path, attributes) -> path.endsWith("_metadata"))) {
            return files.map(Path::getParent)
                    .max(Comparator.comparing(path -> Long.valueOf(path.getFileName().toString().substring(4))));
        }
    }
}

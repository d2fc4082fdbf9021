import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.cfg.JsonNodeFeature;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.google.protobuf.Message;
import io.confluent.connect.avro.AvroConverter;
import io.confluent.connect.json.JsonSchemaConverter;
import io.confluent.connect.protobuf.ProtobufConverter;
import io.confluent.kafka.schemaregistry.ParsedSchema;
import io.confluent.kafka.schemaregistry.SchemaProvider;
import io.confluent.kafka.schemaregistry.avro.AvroSchema;
import io.confluent.kafka.schemaregistry.avro.AvroSchemaProvider;
import io.confluent.kafka.schemaregistry.avro.AvroSchemaUtils;
import io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import io.confluent.kafka.schemaregistry.client.MockSchemaRegistryClient;
import io.confluent.kafka.schemaregistry.client.SchemaRegistryClient;
import io.confluent.kafka.schemaregistry.client.rest.entities.SchemaReference;
import io.confluent.kafka.schemaregistry.json.JsonSchema;
import io.confluent.kafka.schemaregistry.json.JsonSchemaProvider;
import io.confluent.kafka.schemaregistry.json.JsonSchemaUtils;
import io.confluent.kafka.schemaregistry.protobuf.ProtobufSchema;
import io.confluent.kafka.schemaregistry.protobuf.ProtobufSchemaProvider;
import io.confluent.kafka.schemaregistry.protobuf.ProtobufSchemaUtils;
import io.confluent.kafka.serializers.KafkaAvroDeserializer;
import io.confluent.kafka.serializers.KafkaAvroSerializer;
import io.confluent.kafka.serializers.json.KafkaJsonSchemaDeserializer;
import io.confluent.kafka.serializers.json.KafkaJsonSchemaSerializer;
import io.confluent.kafka.serializers.protobuf.KafkaProtobufDeserializer;
import io.confluent.kafka.serializers.protobuf.KafkaProtobufSerializer;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.storage.Converter;

/**
 * Writes the cases on standard input with Confluent's serializers and converters, and prints the
 * records and their registry. It fails unless the records in a case's `ours` read as its own does.
 * The property `registry` names a URL in place of the mock, and with `looksUp` converters register nothing.
 */
public final class Judge {
    private static final ObjectMapper JSON = new ObjectMapper()
            .enable(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS)
            .configure(JsonNodeFeature.STRIP_TRAILING_BIGDECIMAL_ZEROES, false);
    private static final MockSchemaRegistryClient MOCK = new MockSchemaRegistryClient(providers());
    private static final Map<String, Object> SETTINGS = Map.of("schema.registry.url", "mock://unused",
            "json.fail.invalid.schema", true, "decimal.format", "NUMERIC",
            "auto.register.schemas", !Boolean.getBoolean("looksUp"));
    private static final JsonConverter PLAIN = new JsonConverter();

    public static void main(String[] arguments) throws Exception {
        PLAIN.configure(SETTINGS, false);
        ObjectNode result = JSON.createObjectNode();
        for (JsonNode one : JSON.readTree(System.in)) {
            byte[] own = one.has("connect") ? convert(one) : serialize(one);
            ObjectNode record = result.withArray("records").addObject().put("java", own);
            if (one.get("kind").asText().equals("AVRO")) {
                Object read = new KafkaAvroDeserializer(registry(), SETTINGS).deserialize(topic(one), own);
                record.put("avro_json", new String(AvroSchemaUtils.toJson(read), StandardCharsets.UTF_8));
            }
            Object wanted = read(one, own);
            for (JsonNode ours : one.path("ours")) {
                Object found = read(one, ours.binaryValue());
                if (!found.equals(wanted)) {
                    throw new AssertionError(topic(one) + ": " + found + " is not " + wanted);
                }
            }
        }
        for (String subject : new TreeSet<>(registry().getAllSubjects())) {
            for (int version : registry().getAllVersions(subject)) {
                var found = registry().getSchemaMetadata(subject, version);
                result.withArray("schemas").addObject().put("subject", subject).put("version", version)
                        .put("number", found.getId()).put("kind", found.getSchemaType())
                        .put("schema", found.getSchema()).putPOJO("references", found.getReferences());
            }
        }
        JSON.writeValue(System.out, result);
    }

    private static List<SchemaProvider> providers() {
        return List.of(new AvroSchemaProvider(), new ProtobufSchemaProvider(), new JsonSchemaProvider());
    }

    /** A new client has no cache, so it has to ask. */
    private static SchemaRegistryClient registry() {
        String url = System.getProperty("registry");
        return url == null ? MOCK : new CachedSchemaRegistryClient(url, 1000, providers(), Map.of());
    }

    private static String topic(JsonNode one) {
        return one.get("topic").asText();
    }

    private static Converter converter(JsonNode one) {
        Converter converter = switch (one.get("kind").asText()) {
            case "AVRO" -> new AvroConverter(registry());
            case "PROTOBUF" -> new ProtobufConverter(registry());
            default -> new JsonSchemaConverter(registry());
        };
        converter.configure(SETTINGS, false);
        return converter;
    }

    private static byte[] convert(JsonNode one) throws Exception {
        var data = PLAIN.toConnectData(topic(one), JSON.writeValueAsBytes(one.get("connect")));
        return converter(one).fromConnectData(topic(one), data.schema(), data.value());
    }

    /** Registers the case's schemas, and writes its value with the last. */
    private static byte[] serialize(JsonNode one) throws Exception {
        var settings = new HashMap<>(SETTINGS);
        settings.putAll(Map.of("auto.register.schemas", false, "id.compatibility.strict", false));
        ParsedSchema schema = null;
        for (JsonNode each : one.get("schemas")) {
            var references = List.of(JSON.treeToValue(each.get("references"), SchemaReference[].class));
            schema = registry().parseSchema(one.get("kind").asText(), each.get("text").asText(), references).get();
            settings.put("use.schema.id", registry().register(each.get("subject").asText(), schema));
        }
        JsonNode value = one.get("value");
        if (schema instanceof AvroSchema avro) {
            Object datum = AvroSchemaUtils.toObject(value, avro);
            return new KafkaAvroSerializer(registry(), settings).serialize(topic(one), datum);
        }
        if (schema instanceof ProtobufSchema file) {
            var message = (Message) ProtobufSchemaUtils.toObject(value, file.copy(one.get("message").asText()));
            return new KafkaProtobufSerializer<>(registry(), settings).serialize(topic(one), message);
        }
        JsonNode envelope = JsonSchemaUtils.envelope((JsonSchema) schema, value);
        return new KafkaJsonSchemaSerializer<>(registry(), settings).serialize(topic(one), envelope);
    }

    /** Something that is equal for equal records. */
    private static Object read(JsonNode one, byte[] record) throws Exception {
        if (one.has("connect")) {
            var data = converter(one).toConnectData(topic(one), record);
            return JSON.readTree(PLAIN.fromConnectData(topic(one), data.schema(), data.value())).get("payload");
        }
        var settings = new HashMap<>(SETTINGS);
        settings.put("avro.use.logical.type.converters", true);
        return switch (one.get("kind").asText()) {
            case "AVRO" -> new KafkaAvroDeserializer(registry(), settings).deserialize(topic(one), record);
            case "PROTOBUF" -> {
                Message message = new KafkaProtobufDeserializer<>(registry(), settings).deserialize(topic(one), record);
                yield message.getDescriptorForType().getFullName() + " " + message;
            }
            default -> new KafkaJsonSchemaDeserializer<>(registry(), settings).deserialize(topic(one), record);
        };
    }
}

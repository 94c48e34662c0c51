import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** RoundTrip CLASS IMAGE starts the image with a class of Testcontainers, and sends one record through it. */
public class RoundTrip {
    @SuppressWarnings("deprecation")
    public static void main(String[] args) throws Exception {
        var image = DockerImageName.parse(args[1]);
        var confluent = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        switch (args[0]) {
            case "kafka.KafkaContainer" -> {
                try (var kafka = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"))) {
                    kafka.start();
                    roundTrip(kafka.getBootstrapServers());
                }
            }
            case "kafka.ConfluentKafkaContainer" -> {
                try (var kafka = new ConfluentKafkaContainer(confluent)) {
                    kafka.start();
                    roundTrip(kafka.getBootstrapServers());
                }
            }
            case "containers.KafkaContainer" -> {
                try (var kafka = new org.testcontainers.containers.KafkaContainer(confluent).withKraft()) {
                    kafka.start();
                    roundTrip(kafka.getBootstrapServers());
                }
            }
            default -> throw new IllegalArgumentException(args[0]);
        }
    }

    static void roundTrip(String servers) throws Exception {
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("greetings", "hello")).get();
        }
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "group.id", "readers", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("greetings"));
            consumer.poll(Duration.ofMinutes(1)).forEach(r -> System.out.println("consumed " + r.value()));
        }
    }
}

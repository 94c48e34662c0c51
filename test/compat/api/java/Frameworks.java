import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;
import org.springframework.context.annotation.*;
import org.springframework.kafka.annotation.*;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.*;

/**
 * Frameworks BOOTSTRAP STATE_DIR: Spring sends words in a transaction, a Kafka Streams application
 * counts them exactly once, and a Spring listener receives the counts. The Streams thread fails
 * once and is replaced. The program fails if a count is missing or repeated.
 */
public class Frameworks {
    static final int WORDS = 5, ROUND = 100;
    static final BlockingQueue<ConsumerRecord<String, String>> received = new LinkedBlockingQueue<>();
    static String bootstrap;

    @Configuration
    @EnableKafka
    public static class Application {
        @Bean
        public KafkaAdmin admin() {
            return new KafkaAdmin(Map.of("bootstrap.servers", bootstrap));
        }

        @Bean
        public KafkaAdmin.NewTopics topics() {
            return new KafkaAdmin.NewTopics(new NewTopic("words", 2, (short) 1), new NewTopic("counts", 2, (short) 1));
        }

        @Bean
        public ProducerFactory<String, String> producers() {
            return new DefaultKafkaProducerFactory<>(Map.of("bootstrap.servers", bootstrap, "transactional.id", "spring-"),
                new StringSerializer(), new StringSerializer());
        }

        @Bean
        public ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
            var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
            factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(
                Map.of("bootstrap.servers", bootstrap, "auto.offset.reset", "earliest", "isolation.level", "read_committed"),
                new StringDeserializer(), new StringDeserializer()));
            return factory;
        }

        @KafkaListener(topics = "counts", groupId = "listener")
        public void listen(ConsumerRecord<String, String> record) {
            received.add(record);
        }
    }

    static KafkaStreams counter(String stateDir) {
        var seen = new AtomicInteger();
        var builder = new StreamsBuilder();
        builder.<String, String>stream("words")
            .groupBy((key, word) -> word)
            .count(Materialized.as(Stores.inMemoryKeyValueStore("totals")))
            .toStream()
            .mapValues(count -> {
                // Fail in the second round, so that there is committed state to restore.
                if (seen.incrementAndGet() == ROUND * 3 / 2) throw new IllegalStateException("a planned failure");
                return count.toString();
            })
            .to("counts");
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
            "bootstrap.servers", bootstrap, "application.id", "counter", "state.dir", stateDir,
            "processing.guarantee", "exactly_once_v2", "statestore.cache.max.bytes", 0,
            "session.timeout.ms", 6000, "heartbeat.interval.ms", 500,
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class)));
        streams.setUncaughtExceptionHandler(e -> StreamThreadExceptionResponse.REPLACE_THREAD);
        return streams;
    }

    public static void main(String[] args) throws Exception {
        bootstrap = args[0];
        var counts = new TreeMap<String, Integer>();
        try (var spring = new AnnotationConfigApplicationContext(Application.class); var streams = counter(args[1])) {
            streams.start();
            var template = new KafkaTemplate<>(spring.getBean(Application.class).producers());
            for (int round = 0; round < 3; round++) {
                template.executeInTransaction(t -> {
                    for (int i = 0; i < ROUND; i++) t.send("words", "key" + i, "word" + i % WORDS);
                    return null;
                });
                for (int i = 0; i < ROUND; i++) {
                    var record = received.poll(2, TimeUnit.MINUTES);
                    if (record == null) throw new AssertionError("no more counts after " + counts);
                    int want = counts.merge(record.key(), 1, Integer::sum);
                    if (Integer.parseInt(record.value()) != want) throw new AssertionError(record + ", want " + want);
                }
            }
        }
        try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", bootstrap))) {
            var offsets = admin.listConsumerGroupOffsets("listener").partitionsToOffsetAndMetadata().get();
            boolean committed = offsets.values().stream().mapToLong(o -> o.offset()).sum() >= 3 * ROUND;
            System.out.println(counts.values() + ", surplus " + received.size() + ", committed " + committed);
        }
    }
}

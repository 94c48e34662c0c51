import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Consumers BROKERS NAME…: the consumers that lag_test.go describes. */
public class Consumers {
    static final Duration POLL = Duration.ofSeconds(1);

    public static void main(String[] args) {
        for (String name : List.of(args).subList(1, args.length)) {
            new Thread(() -> {
                Map<String, Object> config = new HashMap<>(Map.of(
                    "bootstrap.servers", args[0], "group.id", name, "client.id", name, "max.poll.records", 2,
                    "key.deserializer", StringDeserializer.class, "value.deserializer", StringDeserializer.class));
                while ((name.contains(".share.") ? share(name, config) : consume(name, config)).equals("crash")) {
                    pause(2);
                }
            }).start();
        }
    }

    static String consume(String name, Map<String, Object> config) {
        config.putAll(Map.of("enable.auto.commit", false, "auto.offset.reset", "earliest", "isolation.level", "read_committed",
            "group.protocol", name.contains(".consumer.") ? "consumer" : "classic"));
        try (var consumer = new KafkaConsumer<String, String>(config)) {
            var partition = new TopicPartition(name, 0);
            if (name.contains(".assign.")) {
                consumer.assign(List.of(partition));
            } else {
                consumer.subscribe(List.of(name));
            }
            while (true) {
                for (var record : consumer.poll(POLL)) {
                    if (!process(record.key())) {
                        return record.key();
                    }
                    try {
                        consumer.commitSync(Map.of(partition, new OffsetAndMetadata(record.offset() + 1)));
                    } catch (KafkaException e) {
                        System.err.println(name + ": " + e);
                    }
                }
            }
        }
    }

    static String share(String name, Map<String, Object> config) {
        config.put("share.acquire.mode", "record_limit");
        try (var consumer = new KafkaShareConsumer<String, String>(config)) {
            consumer.subscribe(List.of(name));
            while (true) {
                for (var record : consumer.poll(POLL)) {
                    if (!process(record.key())) {
                        return record.key();
                    }
                }
            }
        }
    }

    static boolean process(String key) {
        pause(Map.of("hang", 3600, "slow", 3).getOrDefault(key, 0));
        return !key.equals("stop") && !key.equals("crash");
    }

    static void pause(int seconds) {
        try {
            Thread.sleep(seconds * 1000L);
        } catch (InterruptedException e) {
            throw new IllegalStateException(e);
        }
    }
}

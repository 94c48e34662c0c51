import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.*;

/** The four clients of load_test.go. The arguments are properties. */
public class Clients {
    interface Job { void run(String role) throws Exception; }

    static final Map<String, Object> common = new HashMap<>();

    public static void main(String[] args) {
        for (String a : args) common.put(a.split("=")[0], a.split("=")[1]);
        start("idempotent", Clients::produce);
        start("transactional", Clients::transact);
        start("classic", Clients::consume);
        start("consumer", Clients::consume);
    }

    static void say(String role, String event, Object detail) { System.out.println("java-" + role + " " + event + " " + detail); }

    static void start(String role, Job job) {
        new Thread(() -> {
            try { job.run(role); } catch (Throwable e) { say(role, "fatal", e + " " + e.getCause()); }
        }).start();
    }

    static Map<String, Object> with(Map<String, Object> own) {
        var all = new HashMap<>(common);
        all.putAll(own);
        return all;
    }

    static void produce(String role) throws Exception {
        var p = new KafkaProducer<>(common, new StringSerializer(), new StringSerializer());
        for (int i = 0; ; i++) {
            String v = "<" + i + ">";
            p.send(new ProducerRecord<>("java-" + role, v, v), (m, e) -> say(role, e == null ? "ok" : "error", e == null ? v : e));
            Thread.sleep(50);
        }
    }

    static void transact(String role) throws Exception {
        var p = new KafkaProducer<>(with(Map.of("transactional.id", "java")), new StringSerializer(), new StringSerializer());
        var group = new KafkaConsumer<>(with(Map.of("group.id", "java")), new StringDeserializer(), new StringDeserializer()).groupMetadata();
        p.initTransactions();
        for (int i = 0; ; i += 3) {
            p.beginTransaction();
            try {
                for (int j = i; j < i + 3; j++) {
                    p.send(new ProducerRecord<>("java-" + role, "" + j, "<" + j + ">"));
                    Thread.sleep(50);
                }
                var offsets = Map.of(new TopicPartition("java-" + role, 0), new OffsetAndMetadata(i));
                p.sendOffsetsToTransaction(offsets, group);
                retry(p::commitTransaction);
                for (int j = i; j < i + 3; j++) say(role, "ok", "<" + j + ">");
            } catch (RuntimeException e) {
                say(role, "error", e + " " + e.getCause());
                retry(p::abortTransaction);
            }
        }
    }

    static void retry(Runnable step) {
        try { step.run(); } catch (TimeoutException e) { retry(step); }
    }

    static void consume(String role) {
        var c = new KafkaConsumer<>(with(Map.of("group.id", "java-" + role, "group.protocol", role, "auto.offset.reset", "earliest",
            "auto.commit.interval.ms", 500)), new StringDeserializer(), new StringDeserializer());
        c.subscribe(List.of("franz-idempotent"), new ConsumerRebalanceListener() {
            public void onPartitionsRevoked(Collection<TopicPartition> partitions) { say(role, "rebalanced", partitions); }
            public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}
            public void onPartitionsLost(Collection<TopicPartition> partitions) {}
        });
        while (true) {
            for (var r : c.poll(Duration.ofSeconds(1))) say(role, "ok", r.value());
        }
    }
}

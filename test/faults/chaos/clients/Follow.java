// Follow runs producers and group members until its standard input ends. silent_clients_run_test.go
// describes its arguments and its output.
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class Follow {
    interface Job { void run() throws Exception; }

    static void start(String topic, Job job) {
        new Thread(() -> {
            try {
                job.run();
            } catch (Exception e) {
                System.out.println(topic + " error " + e);
            }
        }).start();
    }

    static Properties properties(String servers, String settings) throws Exception {
        Properties p = new Properties();
        p.load(new java.io.StringReader(settings.replace(' ', '\n')));
        p.put("bootstrap.servers", servers);
        return p;
    }

    static void write(Properties p, String topic, int partitions) throws Exception {
        KafkaProducer<String, String> producer = new KafkaProducer<>(p, new StringSerializer(), new StringSerializer());
        while (true) {
            for (int i = 0; i < partitions; i++) {
                String now = "" + System.currentTimeMillis();
                producer.send(new ProducerRecord<>(topic, i, null, now), (m, e) ->
                    System.out.println(topic + (e == null ? " write " + m.partition() + " " + now : " error " + e)));
            }
            Thread.sleep(100);
        }
    }

    static void read(Properties p, String topic) {
        p.put("group.id", topic);
        p.put("enable.auto.commit", "false");
        KafkaConsumer<String, String> consumer = new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        AtomicBoolean committing = new AtomicBoolean();
        while (true) {
            ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(100));
            for (ConsumerRecord<String, String> r : records) System.out.println(topic + " read " + r.partition() + " " + r.timestamp());
            if (records.isEmpty() || committing.getAndSet(true)) continue;
            long now = System.currentTimeMillis();
            consumer.commitAsync((offsets, e) -> {
                if (e == null) System.out.println(topic + " commit 0 " + now);
                committing.set(false);
            });
        }
    }

    public static void main(String[] args) throws Exception {
        for (int i = 2; i < args.length; i += 3) {
            String topic = args[i];
            Properties producer = properties(args[0], args[i + 1]), consumer = properties(args[0], args[i + 2]);
            if (!args[i + 1].equals("none")) start(topic, () -> write(producer, topic, Integer.parseInt(args[1])));
            start(topic, () -> read(consumer, topic));
        }
        System.in.read();
        Runtime.getRuntime().halt(0);
    }
}

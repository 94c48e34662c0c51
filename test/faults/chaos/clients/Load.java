// Load writes to a topic with the Java client's default settings, and reads it at the same time,
// until its standard input ends. external_test.go describes its output.
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class Load {
    static final StringBuilder lines = new StringBuilder();

    static void say(String line) {
        synchronized (lines) { lines.append(line).append('\n'); }
    }

    static void flush() {
        synchronized (lines) {
            System.out.print(lines);
            System.out.flush();
            lines.setLength(0);
        }
    }

    static final AtomicLong acked = new AtomicLong();
    static volatile boolean stopped, finished;

    static void read(String servers, String topic, int partitions) {
        Properties p = new Properties();
        p.put("bootstrap.servers", servers);
        p.put("enable.auto.commit", "false");
        p.put("auto.offset.reset", "none");
        long got = 0, end = Long.MAX_VALUE;
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer())) {
            List<TopicPartition> all = new ArrayList<>();
            for (int i = 0; i < partitions; i++) all.add(new TopicPartition(topic, i));
            consumer.assign(all);
            for (TopicPartition tp : all) consumer.seek(tp, 0);
            while (!finished || got < acked.get()) {
                if (finished && end == Long.MAX_VALUE) end = System.currentTimeMillis() + 60000;
                if (System.currentTimeMillis() > end) {
                    say("e the consumer got " + got + " records, and " + acked.get() + " were acknowledged");
                    return;
                }
                for (ConsumerRecord<String, String> r : consumer.poll(Duration.ofMillis(100))) {
                    String[] v = r.value().split("/", 4);
                    say("r " + r.partition() + " " + v[0] + " " + v[2] + " " + r.offset());
                    got++;
                }
            }
        } catch (Exception e) {
            say("e consumer: " + e);
        }
    }

    public static void main(String[] args) throws Exception {
        String servers = args[0], topic = args[1], session = args[2];
        int partitions = Integer.parseInt(args[3]);
        Properties p = new Properties();
        p.put("bootstrap.servers", servers);
        p.put("acks", "all");
        p.put("enable.idempotence", "true");
        Thread reader = new Thread(() -> read(servers, topic, partitions));
        reader.start();
        Thread stop = new Thread(() -> {
            try {
                System.in.read(); // a line, or the end of the parent process
            } catch (java.io.IOException e) {
                say("e " + e);
            }
            stopped = true;
        });
        stop.setDaemon(true);
        stop.start();
        long[] sent = new long[partitions];
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(p, new StringSerializer(), new StringSerializer())) {
            while (!stopped) {
                for (int i = 0; i < partitions; i++) {
                    int partition = i;
                    long n = sent[i]++;
                    String value = session + "/" + i + "/" + n + "/" + "v".repeat((int) (n * 37 % 700));
                    producer.send(new ProducerRecord<>(topic, i, null, value), (m, e) -> {
                        if (e != null) {
                            say("e partition " + partition + ", record " + n + ": " + e);
                            return;
                        }
                        acked.incrementAndGet();
                        say("a " + partition + " " + n + " " + m.offset());
                    });
                }
                flush();
                Thread.sleep(5);
            }
            producer.flush();
        }
        finished = true;
        reader.join();
        for (int i = 0; i < partitions; i++) say("s " + i + " " + sent[i]);
        flush();
    }
}

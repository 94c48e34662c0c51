// Load is an application with the clients' default timeouts and retries. A producer writes record n
// to offset n of each partition of an empty topic. A member of a group reads them and commits.
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

public class Load {
    final Client client;
    final String topic;
    final int partitions;
    final Thread writer, reader;
    final AtomicReference<Object> failure = new AtomicReference<>();
    volatile long sent, committed, marked; // records in each partition
    volatile boolean stopped;

    Load(Client client, String topic, int partitions) {
        this.client = client;
        this.topic = topic;
        this.partitions = partitions;
        writer = start(this::write);
        reader = start(this::read);
    }

    Thread start(Callable<Void> work) {
        Thread t = new Thread(() -> {
            try {
                work.call();
            } catch (Exception e) {
                fail(e);
            }
        });
        t.start();
        return t;
    }

    void fail(Object reason) { failure.compareAndSet(null, reason); }

    Void write() throws Exception {
        try (var producer = new KafkaProducer<>(client.properties(), new StringSerializer(), new ByteArraySerializer())) {
            while (!stopped) {
                long n = sent++;
                for (int p = 0; p < partitions; p++) {
                    producer.send(Client.record(topic, p, "load", n), (m, e) -> {
                        if (e != null) fail(e);
                        else if (m.hasOffset() && m.offset() != n) fail("record " + n + " was written to " + m);
                    });
                }
                if (n == 0) producer.flush(); // see Client.write
                if (n > 200) Thread.sleep(25); // the first records give a reassignment work to do
            }
        }
        return null;
    }

    Void read() {
        Properties p = client.properties("group.id=load", "auto.offset.reset=earliest", "enable.auto.commit=false");
        long[] next = new long[partitions];
        try (var consumer = new KafkaConsumer<>(p, new StringDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (writer.isAlive() || committed < sent) {
                for (var r : consumer.poll(Duration.ofMillis(100))) {
                    // After a rebalance, uncommitted records may come again.
                    if (r.offset() > next[r.partition()] || r.offset() < committed || !r.key().equals("load:" + r.offset())) {
                        fail("expected record " + next[r.partition()] + ", but got " + r);
                    }
                    next[r.partition()] = r.offset() + 1;
                }
                long read = Arrays.stream(next).min().getAsLong();
                if (read == committed || consumer.assignment().isEmpty()) continue;
                try {
                    consumer.commitSync();
                    committed = read;
                } catch (RetriableException | RebalanceInProgressException | CommitFailedException e) {
                    // The next poll rejoins the group if necessary.
                }
            }
        }
        return null;
    }

    String mark() {
        marked = sent;
        return "ok";
    }

    // progress returns "ok" once records sent after the mark are read and committed everywhere.
    String progress() { return status(committed > marked, "ok"); }

    // finish stops the producer. Once the consumer has everything, it returns the records that each
    // partition must have, in the format of Client.read.
    String finish() {
        stopped = true;
        return status(!reader.isAlive(), "load:0-" + (sent - 1));
    }

    String status(boolean done, String result) {
        if (failure.get() != null) return "failed: " + failure.get();
        return done ? result : sent + " sent, " + committed + " committed";
    }

    void abandon() {
        writer.interrupt();
        reader.interrupt();
    }
}

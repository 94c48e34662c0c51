// Copier copies a topic as a group member, in transactions that also commit the group's offsets,
// until its standard input ends. It prints the operations of its history in the same format as
// history_client_test.go.
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class Copier {
    static volatile boolean stopped;
    static final AtomicInteger ids = new AtomicInteger();
    static long client;
    static int txn;

    // print prints an operation. end is 0 while the result is unknown.
    static void print(int id, int txn, String kind, String result, long begin, long end, String rest) {
        String line = "{\"c\":" + client + ",\"i\":" + id + ",\"x\":" + txn + ",\"k\":\"" + kind + "\",\"r\":\"" + result + "\",\"b\":" + begin + ",\"e\":" + end + rest + "}\n";
        synchronized (System.out) {
            System.out.print(line);
            System.out.flush();
        }
    }

    static String record(String topic, int partition, long offset, long value, long source) {
        return "{\"t\":\"" + topic + "\",\"p\":" + partition + ",\"o\":" + offset + ",\"v\":" + value + ",\"s\":" + source + "}";
    }

    static String list(List<String> records) { return ",\"l\":[" + String.join(",", records) + "]"; }

    // did prints an operation that has already finished.
    static void did(int txn, String kind, long begin, String rest) { print(ids.incrementAndGet(), txn, kind, "ok", begin, System.nanoTime(), rest); }

    static void send(KafkaProducer<String, String> producer, String to, String key, String source) {
        int id = ids.incrementAndGet(), in = txn;
        long value = (client << 32) + id, begin = System.nanoTime(), from = Long.parseLong(source);
        print(id, in, "send", "", begin, 0, list(List.of(record(to, 0, -1, value, from))));
        producer.send(new ProducerRecord<>(to, key, value + " " + source), (m, e) -> {
            if (e == null) print(id, in, "send", "ok", begin, System.nanoTime(), list(List.of(record(to, m.partition(), m.offset(), value, from))));
        });
    }

    // run copies until it is stopped or an exception requires new clients.
    static void run(Properties common, String name, String from, String to, String group, String protocol, boolean fixed) {
        Properties c = new Properties(), p = new Properties();
        c.putAll(common);
        p.putAll(common);
        c.put("group.id", group);
        c.put("group.protocol", protocol);
        c.put("isolation.level", "read_committed");
        c.put("enable.auto.commit", "false");
        c.put("auto.offset.reset", "earliest");
        if (protocol.equals("classic")) {
            c.put("session.timeout.ms", "6000");
            c.put("heartbeat.interval.ms", "500");
        }
        if (fixed) c.put("group.instance.id", name);
        p.put("transactional.id", name);
        p.put("transaction.timeout.ms", "10000");
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(c, new StringDeserializer(), new StringDeserializer());
                KafkaProducer<String, String> producer = new KafkaProducer<>(p, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            did(0, "assign", System.nanoTime(), "");
            consumer.subscribe(List.of(from), new ConsumerRebalanceListener() {
                public void onPartitionsRevoked(Collection<TopicPartition> lost) {}

                public void onPartitionsAssigned(Collection<TopicPartition> added) {
                    if (added.isEmpty()) return;
                    List<String> l = new ArrayList<>();
                    for (TopicPartition tp : added) l.add(record(tp.topic(), tp.partition(), -1, 0, 0));
                    ConsumerGroupMetadata m = consumer.groupMetadata();
                    did(0, "assign", System.nanoTime(), list(l) + ",\"g\":\"" + group + "\",\"m\":\"" + (fixed ? name : m.memberId()) + "\",\"n\":" + m.generationId());
                }
            });
            while (!stopped) {
                txn++;
                long begin = System.nanoTime();
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(200));
                if (records.isEmpty()) continue;
                List<String> polled = new ArrayList<>(), offsets = new ArrayList<>();
                Map<TopicPartition, OffsetAndMetadata> next = new HashMap<>();
                for (ConsumerRecord<String, String> r : records) {
                    String[] v = r.value().split(" ");
                    polled.add(record(r.topic(), r.partition(), r.offset(), Long.parseLong(v[0]), Long.parseLong(v[1])));
                    next.put(new TopicPartition(r.topic(), r.partition()), new OffsetAndMetadata(r.offset() + 1));
                }
                next.forEach((tp, o) -> offsets.add(record(tp.topic(), tp.partition(), o.offset(), 0, 0)));
                did(txn, "poll", begin, list(polled));
                producer.beginTransaction();
                try {
                    for (ConsumerRecord<String, String> r : records) send(producer, to, r.key(), r.value().split(" ")[0]);
                    producer.sendOffsetsToTransaction(next, consumer.groupMetadata());
                } catch (RuntimeException e) {
                    System.err.println("transaction: " + e);
                    producer.abortTransaction();
                    consumer.committed(consumer.assignment()).forEach((tp, o) -> consumer.seek(tp, o == null ? 0 : o.offset()));
                    did(0, "assign", System.nanoTime(), "");
                    continue;
                }
                String rest = list(offsets) + ",\"g\":\"" + group + "\"";
                int id = ids.incrementAndGet();
                begin = System.nanoTime();
                print(id, txn, "commit", "", begin, 0, rest);
                producer.commitTransaction();
                print(id, txn, "commit", "ok", begin, System.nanoTime(), rest);
            }
        }
    }

    // The arguments are: servers, client number, name, source, target, group, protocol, and whether
    // it is a static member.
    public static void main(String[] args) {
        client = Long.parseLong(args[1]);
        Thread stop = new Thread(() -> {
            try {
                while (System.in.read() >= 0) {}
            } catch (java.io.IOException e) {
                System.err.println("stdin: " + e);
            }
            stopped = true;
        });
        stop.setDaemon(true);
        stop.start();
        Properties common = new Properties();
        common.put("bootstrap.servers", args[0]);
        common.put("client.id", args[2]);
        while (!stopped) {
            try {
                run(common, args[2], args[3], args[4], args[5], args[6], Boolean.parseBoolean(args[7]));
            } catch (RuntimeException e) {
                System.err.println("starts again: " + e);
            }
        }
    }
}

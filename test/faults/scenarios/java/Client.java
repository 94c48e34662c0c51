// Client carries out one command and prints the result, or the exception. Its arguments are the
// bootstrap servers, the command and the command's arguments. It runs in ToolHost, so a cluster's
// admin client and load live on between commands.
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

public class Client {
    static final Map<String, Client> clients = new ConcurrentHashMap<>();
    static final byte[] VALUE = new byte[1000];

    final String servers;
    final Admin admin;
    Load load;
    KafkaProducer<String, byte[]> prepared; // for the next write, or null

    Client(String servers) {
        this.servers = servers;
        admin = Admin.create(quick("request.timeout.ms=5000", "default.api.timeout.ms=5000"));
    }

    public static void main(String[] args) {
        Client client = clients.computeIfAbsent(args[0], Client::new);
        try {
            System.out.print(client.run(args[1], Arrays.copyOfRange(args, 2, args.length)));
        } catch (Exception e) {
            System.out.print(e instanceof ExecutionException ? e.getCause() : e);
        }
    }

    Object run(String command, String[] a) throws Exception {
        switch (command) {
            case "brokers": return ids(admin.describeCluster().nodes().get().stream().map(Node::id));
            case "voters": return ids(admin.describeMetadataQuorum().quorumInfo().get().voters().stream().map(v -> v.replicaId()));
            case "elr": return admin.describeFeatures().featureMetadata().get().finalizedFeatures().containsKey("eligible.leader.replicas.version");
            case "state": return partitions(a).map(Client::state).collect(Collectors.joining("; "));
            case "replicas": return partitions(a).map(p -> p.replicas().stream().map(Node::id).toList()).toList();
            case "in-sync": return partitions(a).map(p -> p.isr().size() + " of " + p.replicas().size()).distinct().sorted().collect(Collectors.joining(", "));
            case "throttles": return throttles(new ConfigResource(ConfigResource.Type.valueOf(a[0]), a[1]));
            case "prepare": return prepare(a[0], Arrays.copyOfRange(a, 1, a.length));
            case "write": return write(a[0], a[1], Integer.parseInt(a[2]), Arrays.copyOfRange(a, 3, a.length));
            case "read": return read(new TopicPartition(a[0], Integer.parseInt(a[1])), -1);
            case "peek": return read(new TopicPartition(a[0], 0), Long.parseLong(a[1]));
            case "load": load = new Load(this, a[0], Integer.parseInt(a[1])); return "ok";
            case "mark": return load.mark();
            case "progress": return load.progress();
            case "finish": return load.finish();
            case "close": return close();
            default: throw new IllegalArgumentException(command);
        }
    }

    Properties properties(String... settings) {
        Properties p = new Properties();
        p.put("bootstrap.servers", servers);
        for (String s : settings) p.put(s.split("=")[0], s.split("=")[1]);
        return p;
    }

    // quick returns the properties of a client that retries soon, because other commands wait.
    Properties quick(String... settings) {
        Properties p = properties(settings);
        p.putAll(Map.of("retry.backoff.ms", "20", "retry.backoff.max.ms", "200", "reconnect.backoff.max.ms", "200",
            "enable.metrics.push", "false", "metric.reporters", ""));
        return p;
    }

    static String ids(Stream<Integer> ids) {
        return ids.sorted().map(String::valueOf).collect(Collectors.joining(","));
    }

    Stream<TopicPartitionInfo> partitions(String... topics) throws Exception {
        var described = admin.describeTopics(List.of(topics)).allTopicNames().get();
        return Stream.of(topics).flatMap(t -> described.get(t).partitions().stream());
    }

    // state leaves out empty sets.
    static String state(TopicPartitionInfo p) {
        String leader = p.leader() == null || p.leader().id() < 0 ? "none" : p.leader().idString();
        return "leader=" + leader + set("isr", p.isr()) + set("elr", p.elr()) + set("last", p.lastKnownElr());
    }

    static String set(String name, List<Node> nodes) {
        return nodes.isEmpty() ? "" : " " + name + "=" + ids(nodes.stream().map(Node::id));
    }

    String throttles(ConfigResource resource) throws Exception {
        return admin.describeConfigs(List.of(resource)).all().get().get(resource).entries().stream()
            .filter(e -> e.name().contains(".throttled.") && !e.isDefault())
            .map(e -> e.name().replace(".replication.throttled", "") + "=" + e.value())
            .sorted().collect(Collectors.joining(" "));
    }

    static ProducerRecord<String, byte[]> record(String topic, int partition, String label, long n) {
        return new ProducerRecord<>(topic, partition, label + ":" + n, VALUE);
    }

    // prepare creates the producer of the next write, and lets it find the topic's leader. A new
    // producer may ask any broker for that, and waits 30 seconds for one that is paused.
    String prepare(String topic, String... settings) {
        prepared = new KafkaProducer<>(quick(settings), new StringSerializer(), new ByteArraySerializer());
        prepared.partitionsFor(topic);
        return "ok";
    }

    // write sends numbered records to partition 0, in a transaction if the settings have an id.
    String write(String topic, String label, int count, String... settings) throws Exception {
        Properties p = quick(settings);
        boolean transactional = p.containsKey("transactional.id");
        try (var producer = prepared != null ? prepared : new KafkaProducer<>(p, new StringSerializer(), new ByteArraySerializer())) {
            prepared = null;
            if (transactional) {
                producer.initTransactions();
                producer.beginTransaction();
            }
            // A broker accepts any first sequence number from a new producer. If it refused the
            // first batch and accepted the second, the first could never be written.
            producer.send(record(topic, 0, label, 0)).get();
            List<Future<RecordMetadata>> sent = new ArrayList<>();
            for (int n = 1; n < count; n++) sent.add(producer.send(record(topic, 0, label, n)));
            for (var f : sent) f.get();
            if (transactional) producer.commitTransaction();
        }
        return "ok";
    }

    // read lists the committed records as runs of consecutive numbers, such as "a:0-9 b:0-4". A
    // lost, repeated or reordered record begins another run. It reads at least up to the offset
    // end, or everything if end is negative.
    String read(TopicPartition partition, long end) {
        Properties p = quick("auto.offset.reset=earliest", "isolation.level=read_committed",
            "fetch.max.wait.ms=10", "default.api.timeout.ms=10000");
        List<String> runs = new ArrayList<>();
        try (var consumer = new KafkaConsumer<>(p, new StringDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(List.of(partition));
            if (end < 0) end = consumer.endOffsets(List.of(partition)).get(partition);
            String first = null, next = null;
            while (consumer.position(partition) < end) {
                for (var r : consumer.poll(Duration.ofMillis(50))) {
                    String[] key = r.key().split(":");
                    if (r.key().equals(next)) runs.remove(runs.size() - 1);
                    else first = r.key();
                    runs.add(first + "-" + key[1]);
                    next = key[0] + ":" + (Long.parseLong(key[1]) + 1);
                }
            }
        }
        return String.join(" ", runs);
    }

    String close() {
        if (load != null) load.abandon();
        admin.close(Duration.ZERO);
        clients.remove(servers);
        return "ok";
    }
}

import java.util.*;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.*;

/**
 * StreamsProtocol BOOTSTRAP STATE_DIR: counts words exactly once with group.protocol=streams. One
 * instance starts, a second one joins, and the first one stops. After each step, the program asks
 * for each count at the endpoint that the broker names. The broker must assign one standby.
 */
public class StreamsProtocol {
    static final int WORDS = 8;
    static final Map<Integer, KafkaStreams> byPort = new HashMap<>();
    static String bootstrap, stateDir;

    static void start(int port) {
        var builder = new StreamsBuilder();
        builder.<String, String>stream("words").groupBy((key, word) -> word).count(Materialized.as(Stores.inMemoryKeyValueStore("totals")));
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
            "bootstrap.servers", bootstrap, "application.id", "counter", "state.dir", stateDir + "/" + port,
            "group.protocol", "streams", "processing.guarantee", "exactly_once_v2", "application.server", "instance:" + port,
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class)));
        byPort.put(port, streams);
        streams.start();
    }

    static void await(String what, Object want, Callable<Object> read) throws Exception {
        Object got = null;
        for (long end = System.nanoTime() + 120_000_000_000L; System.nanoTime() < end; Thread.sleep(100)) {
            try {
                if (want.equals(got = read.call())) return;
            } catch (Exception e) {
                got = e; // the group doesn't exist yet, or a store is moving
            }
        }
        System.out.println(what + ": " + got + ", want " + want);
        System.exit(1);
    }

    static Long count(String word) {
        int port = byPort.values().iterator().next().queryMetadataForKey("totals", word, new StringSerializer()).activeHost().port();
        return byPort.get(port).store(StoreQueryParameters.fromNameAndType("totals", QueryableStoreTypes.<String, Long>keyValueStore())).get(word);
    }

    static void round(Admin admin, Producer<String, String> producer, long round, int standbys) throws Exception {
        for (int i = 0; i < WORDS; i++) producer.send(new ProducerRecord<>("words", "key" + i, "word" + i)).get();
        await("state, members and standbys", List.of(GroupState.STABLE, byPort.size(), standbys), () -> {
            var group = admin.describeStreamsGroups(List.of("counter")).all().get().get("counter");
            return List.of(group.groupState(), group.members().size(),
                group.members().stream().flatMap(m -> m.assignment().standbyTasks().stream()).mapToInt(t -> t.partitions().size()).sum());
        });
        for (int i = 0; i < WORDS; i++) {
            String word = "word" + i;
            await(word, round, () -> count(word));
        }
    }

    public static void main(String[] args) throws Exception {
        bootstrap = args[0];
        stateDir = args[1];
        Map<String, Object> client = Map.of("bootstrap.servers", bootstrap);
        try (var admin = Admin.create(client); var producer = new KafkaProducer<>(client, new StringSerializer(), new StringSerializer())) {
            admin.createTopics(List.of(new NewTopic("words", 2, (short) 1))).all().get();
            start(1);
            round(admin, producer, 1, 0);
            start(2);
            round(admin, producer, 2, 2);
            byPort.remove(1).close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
            round(admin, producer, 3, 0);
        } finally {
            byPort.values().forEach(KafkaStreams::close);
        }
        System.out.println("all counts are right");
    }
}

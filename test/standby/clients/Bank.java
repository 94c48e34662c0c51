import static org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse.*;

import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.processor.api.*;
import org.apache.kafka.streams.state.*;

/**
 * The applications of bank_test.go, with their default handlers, except for one fault of the client. The arguments are properties.
 * A transfer is "id from to amount". Each application writes it again, with the account's new balance behind it.
 */
public class Bank {
    static final Map<String, Object> common = new HashMap<>();

    public static void main(String[] args) {
        for (String a : args) common.put(a.split("=")[0], a.split("=")[1]);

        var debit = new StreamsBuilder();
        book(debit, debit.stream("transfers"), -1).to("debits");
        start("debit", "classic", debit);

        var credit = new StreamsBuilder();
        var byPayee = credit.<String, String>stream("debits").selectKey((from, transfer) -> transfer.split(" ")[2]).repartition();
        book(credit, byPayee, 1).to("credits");
        start("credit", "streams", credit);

        audit();
    }

    static KStream<String, String> book(StreamsBuilder builder, KStream<String, String> transfers, int sign) {
        builder.addStateStore(Stores.keyValueStoreBuilder(Stores.persistentKeyValueStore("balances"), Serdes.String(), Serdes.Long()));
        return transfers.processValues(() -> new ContextualFixedKeyProcessor<String, String, String>() {
            public void process(FixedKeyRecord<String, String> r) {
                KeyValueStore<String, Long> balances = context().getStateStore("balances");
                long amount = Long.parseLong(r.value().split(" ")[3]);
                long balance = Objects.requireNonNullElse(balances.get(r.key()), 0L) + sign * amount;
                balances.put(r.key(), balance);
                context().forward(r.withValue(r.value() + " " + balance));
            }
        }, "balances");
    }

    static void start(String name, String protocol, StreamsBuilder builder) {
        var p = new Properties();
        p.putAll(common);
        p.putAll(Map.of("application.id", name, "group.protocol", protocol, "processing.guarantee", "exactly_once_v2",
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        // The test loses a primary two seconds after the switch to it. A member without a heartbeat in between
        // keeps its old coordinator, but knows only the lost brokers. Java 4.4 then assigns with empty metadata.
        if (protocol.equals("classic")) p.put("heartbeat.interval.ms", 100);
        var streams = new KafkaStreams(builder.build(), p);
        streams.setStateListener((now, before) -> {
            if (now == KafkaStreams.State.PENDING_ERROR) System.out.println(name + " fatal " + now);
        });
        if (protocol.equals("streams")) streams.setUncaughtExceptionHandler(e -> lostItsSubscription(e) ? REPLACE_THREAD : SHUTDOWN_CLIENT);
        streams.start();
    }

    /**
     * If a member of Java 4.4 is fenced while it leaves its group, it joins again, and only then ends the leave. That drops its
     * subscription, and its next heartbeat has a topology with the epoch -1. Either of the two ends the thread.
     */
    static boolean lostItsSubscription(Throwable e) {
        String text = String.valueOf(e.getMessage());
        return text.contains("not subscribed to any topics") || text.contains("Topology can only be provided")
            || e.getCause() != null && lostItsSubscription(e.getCause());
    }

    /** Reads the transfers in a share group. */
    static void audit() {
        var p = new HashMap<>(common);
        p.put("group.id", "audit");
        try (var c = new KafkaShareConsumer<>(p, new StringDeserializer(), new StringDeserializer())) {
            c.subscribe(List.of("transfers"));
            while (true) {
                for (var r : c.poll(Duration.ofSeconds(1))) System.out.println("audit ok " + r.value());
            }
        } catch (RuntimeException e) {
            System.out.println("audit fatal " + e);
        }
    }
}

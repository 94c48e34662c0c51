import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.*;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Copy SERVERS DIRECTORY [CHECKPOINT] is the job of flink_test.go. It copies "in" to "out", exactly once. */
public class Copy {
    public static void main(String[] args) {
        var conf = Configuration.fromMap(Map.of(
            "execution.checkpointing.dir", "file://" + args[1], "execution.checkpointing.interval", "1s",
            "execution.checkpointing.num-retained", "1000", "parallelism.default", "1",
            "restart-strategy.type", "fixed-delay", "restart-strategy.fixed-delay.attempts", "2"));
        for (String key : new String[] {"rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"}) conf.setString(key, "127.0.0.1");
        if (args.length > 2) conf.setString("execution.state-recovery.path", args[2]);

        var source = KafkaSource.<String>builder().setBootstrapServers(args[0]).setTopics("in").setGroupId("copy")
            .setValueOnlyDeserializer(new SimpleStringSchema()).build();
        var toOut = KafkaRecordSerializationSchema.<String>builder().setTopic("out").setValueSerializationSchema(new SimpleStringSchema()).build();
        var sink = KafkaSink.<String>builder().setBootstrapServers(args[0]).setRecordSerializer(toOut)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix("copy")
            .setProperty("transaction.timeout.ms", "900000").build();

        var env = StreamExecutionEnvironment.getExecutionEnvironment(conf);
        env.fromSource(source, WatermarkStrategy.noWatermarks(), "in").sinkTo(sink);
        try {
            env.execute();
        } catch (Throwable e) {
            while (e.getCause() != null) e = e.getCause();
            System.out.println("failure ok " + e);
        }
    }
}

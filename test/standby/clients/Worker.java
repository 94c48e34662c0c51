import java.util.*;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.cli.ConnectDistributed;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.sink.*;
import org.apache.kafka.connect.source.*;

/** The Connect worker of connect_test.go, with two connectors. The argument is its file of properties. */
public class Worker {
    public static void main(String[] args) { ConnectDistributed.main(args); }

    /** Writes 1, 2, 3 and so on to the topic "numbers". */
    public static class Counter extends SourceConnector {
        public String version() { return "1"; }
        public ConfigDef config() { return new ConfigDef(); }
        public void start(Map<String, String> config) {}
        public void stop() {}
        public Class<? extends Task> taskClass() { return Counting.class; }
        public List<Map<String, String>> taskConfigs(int max) { return List.of(Map.of()); }
    }

    public static class Counting extends SourceTask {
        static final Map<String, String> PARTITION = Map.of("counter", "only");
        long last;

        public String version() { return "1"; }
        public void stop() {}

        public void start(Map<String, String> config) {
            var offset = context.offsetStorageReader().offset(PARTITION);
            last = offset == null ? 0 : (Long) offset.get("last");
        }

        public List<SourceRecord> poll() throws InterruptedException {
            Thread.sleep(100);
            last++;
            return List.of(new SourceRecord(PARTITION, Map.of("last", last), "numbers", (int) last % 2, Schema.STRING_SCHEMA, "" + last));
        }
    }

    /** Prints its records. */
    public static class Printer extends SinkConnector {
        public String version() { return "1"; }
        public ConfigDef config() { return new ConfigDef(); }
        public void start(Map<String, String> config) {}
        public void stop() {}
        public Class<? extends Task> taskClass() { return Printing.class; }
        public List<Map<String, String>> taskConfigs(int max) { return List.of(Map.of()); }
    }

    public static class Printing extends SinkTask {
        public String version() { return "1"; }
        public void start(Map<String, String> config) {}
        public void stop() {}

        public void put(Collection<SinkRecord> records) {
            for (var r : records) System.out.println("sink ok " + r.value());
        }
    }
}

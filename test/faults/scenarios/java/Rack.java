// Rack runs one Kafka broker for each properties file, all in this JVM, which saves CPU and memory.
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;

public class Rack {
    public static void main(String[] files) throws Exception {
        for (String file : files) {
            new KafkaRaftServer(KafkaConfig.fromProps(Utils.loadProps(file)), Time.SYSTEM).startup();
        }
        Thread.currentThread().join();
    }
}

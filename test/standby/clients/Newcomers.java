import java.io.FileReader;
import java.util.Properties;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes a record with each of eight new producers, which choose their first broker at random. The argument is a file of properties. */
public class Newcomers {
    public static void main(String[] args) throws Exception {
        var p = new Properties();
        p.load(new FileReader(args[0]));
        for (int i = 0; i < 8; i++) {
            var producer = new KafkaProducer<>(p, new StringSerializer(), new StringSerializer());
            producer.send(new ProducerRecord<>("orders", "java")).get(2, TimeUnit.MINUTES);
            producer.close();
        }
    }
}

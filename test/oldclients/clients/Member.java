import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A member of a group that uses the Java client of Kafka 0.10; see ../doc.go. */
public class Member {
  static volatile boolean ended;

  public static void main(String[] args) throws InterruptedException {
    Thread reader = new Thread(() -> read(args[0], args[1]));
    reader.start();
    write(args[0], args[1]);
    ended = true;
    reader.join();
  }

  static void write(String brokers, String topic) throws InterruptedException {
    Map<String, Object> config = Map.of("bootstrap.servers", brokers, "acks", "all", "compression.type", "lz4");
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
      for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
        String line = lines.nextLine();
        while (true) {
          try {
            producer.send(new ProducerRecord<>(topic, Integer.parseInt(line.split(" ")[0]), null, line)).get();
            break;
          } catch (ExecutionException e) {
            System.err.println(e);
            Thread.sleep(200);
          }
        }
      }
    }
  }

  static void read(String brokers, String topic) {
    Map<String, Object> config = Map.of("bootstrap.servers", brokers, "group.id", topic, "auto.offset.reset", "earliest",
        "auto.commit.interval.ms", 200, "heartbeat.interval.ms", 200);
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(topic));
      while (!ended) {
        consumer.poll(200).forEach(record -> System.out.println(record.value()));
      }
    }
  }
}

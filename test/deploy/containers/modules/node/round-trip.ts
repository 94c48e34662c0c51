// round-trip IMAGE starts the image with Testcontainers, and sends one record through it.
import { KafkaContainer } from "@testcontainers/kafka";
import kafkajs from "kafkajs";

const container = await new KafkaContainer(process.argv[2]).withKraft().start();
try {
  const kafka = new kafkajs.Kafka({ brokers: [`${container.getHost()}:${container.getMappedPort(9093)}`] });
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: "greetings", messages: [{ value: "hello" }] });
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId: "readers", maxWaitTimeInMs: 100 });
  await consumer.subscribe({ topic: "greetings", fromBeginning: true });
  const value = await new Promise((resolve, reject) => {
    consumer.run({ eachMessage: async ({ message }) => resolve(message.value) }).catch(reject);
  });
  console.log(`consumed ${value}`);
  await consumer.disconnect();
} finally {
  await container.stop();
}

// A member of a group that uses kafka-node; see ../../doc.go.
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import kafka from "kafka-node";

const [kafkaHost, topic] = process.argv.slice(2);
const gzip = 1;

const group = new kafka.ConsumerGroup(
  { kafkaHost, groupId: topic, fromOffset: "earliest", autoCommitIntervalMs: 200, heartbeatInterval: 500, sessionTimeout: 10000 },
  topic,
);
group.on("message", (message) => console.log(String(message.value)));
group.on("error", console.error);

const client = new kafka.KafkaClient({ kafkaHost });
const producer = new kafka.Producer(client, { requireAcks: -1, ackTimeoutMs: 10000 });
producer.on("error", console.error);
await new Promise<void>((resolve) => producer.on("ready", resolve));

function send(line: string): Promise<unknown> {
  const request = { topic, partition: Number.parseInt(line, 10), messages: line, attributes: gzip };
  return new Promise((resolve) => producer.send([request], resolve));
}

for await (const line of createInterface({ input: process.stdin })) {
  for (let error = await send(line); error; error = await send(line)) {
    console.error(error);
    await setTimeout(200);
    await new Promise((resolve) => client.refreshMetadata([topic], resolve));
  }
}
group.close(true, () => process.exit(0));

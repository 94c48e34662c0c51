import assert from "node:assert/strict";
import { after, test } from "node:test";
import { cleanUp, file, inspect, open, path, run, see, tabTo, withPorts } from "./harness";

after(cleanUp);

const jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required";

test("a user logs in, and sees what the ACLs allow", async () => {
  const port = await withPorts(async (port) => {
    const settings = file(
      "server.properties",
      `process.roles=broker,controller
node.id=1
broker.rack=north
listeners=INNER://127.0.0.1:${port},CONTROLLER://127.0.0.1:${port + 1},USERS://127.0.0.1:${port + 2}
listener.security.protocol.map=INNER:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT
inter.broker.listener.name=INNER
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:${port + 1}
sasl.enabled.mechanisms=PLAIN
listener.name.users.plain.sasl.jaas.config=${jaas} user_reader="secret";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
log.dirs=${path(`data-${port}`)}
highwater.http.listener=http://:${port + 3}
`,
    );
    await run(["storage", "format", "-c", settings, "-t", "MkU3OEVBNTcwNTJENDM2Qg"]);
    await run(["server-start", settings], { until: /Kafka Server started/ });
    return port;
  });
  const admin = ["--bootstrap-server", `127.0.0.1:${port}`];
  for (const topic of ["public", "listed", "private"])
    await run(["console-producer", ...admin, "--topic", topic], { input: `a record in ${topic}\n` });
  await run(["acls", ...admin, "--add", "--allow-principal", "User:reader", "--operation", "Read", "--topic", "public"]);
  await run(["acls", ...admin, "--add", "--allow-principal", "User:reader", "--operation", "Describe", "--topic", "listed"]);

  const url = `http://127.0.0.1:${port + 3}/`;
  const page = await open(`${url}topics`);
  await page.getByLabel("User").fill("reader");
  await page.getByLabel("Password").fill("wrong");
  await page.keyboard.press("Enter");
  await see(page, "The user or the password is wrong");
  await inspect(page, "login");
  await page.getByLabel("Password").fill("secret");
  await page.keyboard.press("Enter");
  await see(page, "2 topics");
  await inspect(page, "limited");
  assert.equal(await page.getByText(/private|Create a topic/).count(), 0);
  await page.goto(`${url}topics/public`);
  await see(page, "don't allow you to write this topic");
  assert.equal(await page.getByText("0 B").count(), 0); // the size is unknown
  await page.goto(`${url}topics/public/messages`);
  await see(page, "a record in public");
  await page.goto(`${url}topics/listed/messages`);
  await see(page, "The user needs Read on it");
  await page.goto(`${url}brokers`);
  await see(page, "Rack north");
  await tabTo(page, "Log out");
  await see(page, "Log in as you would with a Kafka client.");
});

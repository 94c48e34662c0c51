import assert from "node:assert/strict";
import { after, test } from "node:test";
import { cleanUp, file, inspect, lacks, open, path, press, run, see, startDev, tabTo, withPorts } from "./harness.ts";

after(cleanUp);

const jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required";

test("a user logs in, and sees what the ACLs allow", async (t) => {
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
listener.name.users.plain.sasl.jaas.config=${jaas} user_reader="secret" user_other="secret";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
log.dirs=${path(`data-${port}`)}
highwater.http.listener=http://:${port + 3}
highwater.console.access=write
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
  assert.equal(await page.getByText(/private/).count(), 0);
  await page.goto(`${url}topics/public`);
  await see(page, "don't allow you to write this topic");
  assert.equal(await page.locator(".stats, table").getByText("0 B").count(), 0); // the size is unknown; a chart may have that rate
  await page.goto(`${url}topics/public/messages`);
  await see(page, "a record in public");
  await page.goto(`${url}topics/listed/messages`);
  await see(page, "The user needs Read on it");
  await page.goto(`${url}brokers`);
  await see(page, "Rack north");

  await run(["console-consumer", ...admin, "--topic", "private", "--group", "payroll", "--from-beginning", "--max-messages", "1"]);
  const allow = (...what: string[]) =>
    run(["acls", ...admin, "--add", "--allow-principal", "User:reader", "--operation", "Describe", ...what]);
  await t.test("a group that the user may only list", async () => {
    await allow("--cluster");
    await page.goto(`${url}groups?id=payroll`);
    await see(page, "on broker 1");
    await lacks(page, /Members\s+0|has no members|has committed no offsets/);
    await see(page, "The members are unknown: the user needs Describe on the group");
    await see(page, "The offsets are unknown: the user needs Describe on the group");
    await inspect(page, "group-denied");
  });
  await t.test("a group whose topics are hidden", async () => {
    await allow("--group", "payroll");
    await see(page, "The group has no members.");
    await lacks(page, /has committed no offsets\./);
  });
  await t.test("settings that are hidden", async () => {
    await page.goto(`${url}topics/public/settings`);
    await see(page, /authoriz/i);
    await lacks(page, /No setting matches/);
  });
  await t.test("changes that the ACLs forbid", async () => {
    for (const [address, button, needed] of [
      ["topics/public", "Delete", "Delete on this topic"],
      ["topics/public", "Set min.insync.replicas", "AlterConfigs on this topic"],
      ["topics/public", "Reassign partition 0", "Alter on the cluster"],
      ["topics/public/messages", "Write a record", "Write on this topic"],
    ] as const) {
      await page.goto(url + address);
      await press(page, button);
      await see(page, `Your ACLs don't allow this. It needs ${needed}.`);
    }
    await press(page, "Close");
  });
  await t.test("all tabs follow a login and a logout", async () => {
    const [tab] = await Promise.all([page.waitForEvent("popup"), page.evaluate(() => void window.open(location.href))]);
    await see(tab, "a record in public");
    const replaced = await page.evaluate(() => Object.values(localStorage)[0]);
    const call = (path: string, body: object) =>
      fetch(`${url}console/api/${path}`, { method: "POST", headers: { "Highwater-Console": replaced }, body: JSON.stringify(body) });
    const { token } = await (await call("login", { mechanism: "PLAIN", user: "other", password: "secret" })).json();
    assert.equal((await call("ask", { action: "stop", node: 1 })).status, 428, "the replaced session goes on");
    await page.evaluate((token) => localStorage.setItem(Object.keys(localStorage)[0] ?? "", token), token);
    await tab.locator(".who").getByText("other").waitFor();
    await lacks(tab, /a record in public/);
    await page.reload();
    await page.getByRole("button", { name: "Log out" }).waitFor();
    await tabTo(page, "Log out");
    for (const each of [page, tab]) await see(each, "Log in as you would with a Kafka client.");
  });
});

test("without logins in Kafka, records need the token", async () => {
  const dev = await startDev(1, "token");
  await dev.tool("console-producer --topic notes", [], { input: "precious\n" });
  const page = await open(`${dev.url}topics`, "");
  const requests: string[] = [];
  page.on("request", (request) => requests.push(request.url() + JSON.stringify(request.headers())));
  await see(page, "notes");
  await lacks(page, /Create a topic/);
  await press(page, "Log in");
  await see(page, "need the console's token");

  await page.goto(`${dev.url}topics/notes/messages`);
  await page.getByLabel("Token").fill("wrong");
  await page.keyboard.press("Enter");
  await see(page, "That is not the console's token");
  await inspect(page, "token");
  await page.getByLabel("Token").fill(dev.token);
  await page.keyboard.press("Enter");
  await see(page, "precious");
  await press(page, "Log out");
  await see(page, "need the console's token");

  await page.goto(`${dev.url}topics/notes/messages#token=${dev.token}`); // in a page that is open
  await see(page, "precious");
  const kept = await page.evaluate(() => location.href + JSON.stringify(localStorage));
  assert.doesNotMatch(kept + requests, new RegExp(dev.token));
});

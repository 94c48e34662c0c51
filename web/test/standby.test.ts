import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { cleanUp, file, hostile, inspect, lacks, open, path, press, run, see, startDev, stop, withPorts } from "./harness.ts";

after(cleanUp);

function startWest() {
  return withPorts(async (port) => {
    const properties = file(
      "west.properties",
      `process.roles=broker,controller
node.id=2
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${port + 1}
controller.quorum.voters=2@127.0.0.1:${port + 1}
log.dirs=${path(`west-${port}`)}
highwater.http.listener=http://:${port + 2}
highwater.console.access=write
highwater.console.cluster.name=west ${hostile}
`,
    );
    await run(["storage", "format", "-t", "Zp4hN7sLQe2uWb9xKd6TgA", "-c", properties, "--ignore-formatted"]);
    const start = async () => {
      const { child } = await run(["server-start", properties], { until: /Kafka Server started/ });
      return { child, token: readFileSync(path(`west-${port}/highwater-console-token`), "utf8").trim() };
    };
    return { bootstrap: `127.0.0.1:${port}`, url: `http://127.0.0.1:${port + 2}/`, start, ...(await start()) };
  });
}

test("is it safe to promote?", async (t) => {
  const east = await startDev(1, "east");
  const west = await startWest();
  await east.tool("console-producer --topic orders", [], { input: "a\n" });
  let page = await open(`${west.url}standby`, west.token);
  await see(page, "This cluster is not part of a pair.");
  await inspect(page, "standby-empty");

  await run(["standby", "follow", "--bootstrap-server", west.bootstrap, "--source", east.bootstrap, "--yes"]);
  await see(page, "This standby keeps up with its primary.");
  await see(page, `west ${hostile} · standby`);
  await inspect(page, "standby");
  await press(page, "Is it safe to promote?");
  await see(page, "No, it is not safe.");
  await press(page, "Close");
  await t.test("the primary leaves the lag to its standby", async () => {
    const primary = await open(`${east.url}standby`);
    await see(primary, "Only the standby knows how far it is behind.");
    await see(primary, `highwater standby status --bootstrap-server ${west.bootstrap}`);
    await inspect(primary, "standby-primary");
    await primary.close();
  });

  await t.test("a topic's pages show the standby's copy", async () => {
    for (const [tab, row] of [
      ["", /^0 Healthy .* 0 1 \d+ B/],
      ["/messages", / a \d{4}-/],
      ["/search?by=text&text=a", / a \d{4}-/],
      ["/settings", /^retention\.ms /],
    ] as const) {
      await page.goto(`${west.url}topics/orders${tab}`);
      await page.getByRole("row", { name: row }).first().waitFor();
    }
  });

  for (const [address, button] of [
    ["topics", "Create a topic"],
    ["topics/orders", "Delete"],
    ["topics/orders", "Set min.insync.replicas"],
    ["topics/orders/messages", "Write a record"],
  ] as const) {
    await t.test(`a standby refuses at once: ${button}`, async () => {
      await page.goto(west.url + address);
      await see(page, "· standby");
      await press(page, button);
      assert.match(await page.getByRole("dialog").innerText(), /This cluster is not the primary/);
      assert.deepEqual(await page.getByRole("dialog").getByRole("button").allInnerTexts(), ["Close"]);
    });
  }
  await inspect(page, "standby-refusal");
  await t.test("its server refuses too, but it may move its own replicas", async () => {
    const session = await page.evaluate(() => localStorage.getItem("highwater-console /") ?? "");
    const call = async (name: string, data: object) =>
      (await page.request.post(`${west.url}console/api/${name}`, { data, headers: { "Highwater-Console": session } })).text();
    for (const action of ["create-topic", "delete-topic", "produce", "min-isr", "set-setting", "reset-offsets"])
      assert.match(await call("do", { action, topic: "orders", setting: "retention.ms" }), /^This cluster is not the primary/, action);
    assert.match(await call("do", { action: "reassign", topic: "orders", replicas: [2] }), /Began to move/);
  });
  await t.test("a standby doesn't know the primary's groups and clients", async () => {
    for (const address of ["groups", "groups?id=g", "transactions", "topics/orders/clients"]) {
      await page.goto(west.url + address);
      await see(page, "· standby");
      await lacks(page, /There (is|are) no|Nobody/);
    }
  });

  await stop(east.child, "SIGKILL");
  await page.goto(west.url);
  await see(page, "The primary doesn't answer, and this standby serves no clients.");
  await page.getByRole("link", { name: "the standby's page" }).click();
  await see(page, /^A promotion/);
  await inspect(page, "standby-broken");
  await press(page, "Is it safe to promote?");
  await see(page, "Yes, if you are sure that the other cluster is down.");
  await t.test("the page and the plan are easy to read", async () => {
    await lacks(page, /at least 0|\d{4} ms|connect to/);
    await see(page, "A promotion may lose all that the source took in the last");
  });
  await inspect(page, "standby-plan");
  await press(page, "Close");

  await t.test("after a restart, the number of missing records is unknown", async () => {
    await stop(west.child);
    page = await open(`${west.url}standby`, (await west.start()).token);
    await see(page, "A promotion would lose an unknown number of records");
    await page.locator(".stat", { hasText: "Records not copied" }).getByText("Unknown").waitFor();
    await run(["standby", "status", "--bootstrap-server", west.bootstrap], { until: /would lose an unknown number of records/ });
  });

  const [program, ...words] = (await page.locator("pre").innerText()).split(" ");
  assert.equal(program, "highwater");
  const { output } = await run([...words, "--yes"]);
  assert.match(output, /Plan for cluster/); // so the question has promoted nothing
  await see(page, "Clients can work, but something needs attention.");
  await see(page, `west ${hostile} · primary`);
});

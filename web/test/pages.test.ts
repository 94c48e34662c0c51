import assert from "node:assert/strict";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { after, before, test } from "node:test";
import type { Page } from "playwright-core";
import type { Cluster } from "../src/types";
import { cleanUp, type Dev, file, hostile, inspect, open, press, run, see, startDev, tabTo } from "./harness.ts";

let dev: Dev;
let source: Dev;
let page: Page;

before(async () => {
  dev = await startDev(3, "cluster");
  source = await startDev(1, "source");
  await dev.tool("topics --create --topic orders --partitions 3");
  await dev.tool("topics --create --topic payments --replica-assignment 1:2");
  const orders = Array.from({ length: 120 }, (_, i) => `customer-${i % 7}|{"order":${i},"id":12345678901234567890}\n`).join("");
  await dev.tool("console-producer --topic orders --reader-property parse.key=true --reader-property key.separator=|", [], {
    input: orders,
  });
  await dev.tool("console-producer --topic orders", [], { input: `${hostile}\n` });
  await dev.tool("console-consumer --topic orders --from-beginning --max-messages 21 --group billing");
  await dev.tool("console-consumer --topic orders --from-beginning", ["--group", hostile, "--command-property", `client.id=${hostile}`], {
    until: /order/,
  });
  await dev.tool("configs --alter --group workers --add-config share.auto.offset.reset=earliest");
  await dev.tool("console-share-consumer --topic orders --group workers", [], { until: /order/ });
  await dev.tool("configs --alter --entity-type clients --add-config producer_byte_rate=1000000", ["--entity-name", hostile]);
  await dev.tool("producer-perf-test --topic payments --num-records 6000 --record-size 1000 --throughput -1");
  const plan = file("plan.json", JSON.stringify({ version: 1, partitions: [{ topic: "payments", partition: 0, replicas: [1, 3] }] }));
  await dev.tool("reassign-partitions --execute --throttle 1000 --reassignment-json-file", [plan]);
  await dev.tool("topics --create --topic audit");
  await dev.tool(
    "producer-perf-test --topic audit --num-records 100000 --record-size 10 --throughput 5 --reporting-interval 200 --transaction-duration-ms 600000",
    ["--transactional-id", hostile, "--command-property", "transaction.timeout.ms=900000"],
    { until: /records sent/ },
  );
  await source.tool("console-producer --topic clicks", [], { input: "a\nb\nc\n" });
  const flow = `clusters=east,west\neast.bootstrap.servers=${source.bootstrap}\nwest.bootstrap.servers=${dev.bootstrap}\neast->west.enabled=true\n`;
  const small = "emit.heartbeats.enabled=false\noffset.storage.partitions=2\noffset-syncs.topic.replication.factor=1\n";
  await run(["mirror-maker", file("mm2.properties", flow + small)], { until: /./ });
  page = await open(dev.url);
});

after(cleanUp);

test("a second dev finds a free port, and has no lab", async () => {
  assert.notEqual(source.url, dev.url);
  const single = await open(`${source.url}lab`);
  await see(single, "The lab exists only in");
  await tabTo(single, "Overview");
  await see(single, "All replicas and controllers are in sync.");
  await single.close();
});

// Each row has what to open by keyboard, the address that this leads to, and what the page says.
const tour: [way: string[], address: string, ...texts: (string | RegExp)[]][] = [
  [["Changes"], "changes", "Topic orders was created with 3 partitions.", "A reassignment of partition payments-0 began.", hostile],
  [["Brokers"], "brokers", "Without a rack", "active controller", "A throttle applies"],
  [["Quorum"], "quorum", "2 of 3", "1 failure"],
  [["Topics"], "topics", "east.clicks", "Copying"],
  [["orders"], "topics/orders", "acks=all needs 2 in sync", /^121$/],
  [["Messages"], "topics/orders/messages", hostile],
  [["Settings"], "topics/orders/settings", "retention.ms"],
  [["Partitions"], "partitions", "__consumer_offsets"],
  [["Groups"], "groups", hostile, /^100$/],
  [[hostile], `groups?${new URLSearchParams({ id: hostile })}`, "orders-0, orders-1, orders-2"],
  [["Transactions"], "transactions", hostile, "Ongoing", "audit-0"],
  [["Reassignments"], "reassignments", "payments-0", /of 6\.\d MB/],
  [["Mirrors"], "mirrors", "east → this cluster", "Runs on 127.0.0.1", /^clicks$/, /^3$/],
  [["Security"], "security", `client-id ${hostile}`, "no authorizer"],
  [["Overview"], "", "All is well, and partitions are moving.", "3 of 3"],
];

for (const [way, address, ...texts] of tour) {
  test(`the page /${address.split("?")[0]}`, async () => {
    if (address === "partitions") await page.getByRole("link", { name: "Highwater" }).focus(); // a tab has the same name
    for (const name of way) await tabTo(page, name);
    assert.equal(page.url(), dev.url + address);
    await page.reload(); // the address can be shared
    for (const text of texts) await see(page, text);
    await inspect(page, address.replace(/\?.*/, "-one").replaceAll("/", "-") || "overview");
  });
}

test("a share group has members and a lag", async () => {
  await page.goto(`${dev.url}groups?id=workers`);
  await see(page, "orders-0, orders-1, orders-2");
  await page.getByRole("img", { name: /^The lag/ }).waitFor();
});

test("records by offset, page by page, and by time", async () => {
  await page.goto(`${dev.url}topics/orders/messages`);
  await page.getByLabel("From").selectOption("offset");
  await press(page, "Show");
  await see(page, "Records, the oldest first");
  const seen: string[] = [];
  for (let more = true; more;) {
    const buttons = page.getByRole("button", { name: /^Show offset/ });
    await buttons.first().waitFor();
    const labels = await buttons.evaluateAll((all) => all.map((b) => `${b.ariaLabel}`));
    seen.push(...labels);
    more = (await page.getByRole("button", { name: "Next page" }).count()) > 0;
    if (more) await press(page, "Next page").then(() => page.getByLabel(labels[0] ?? "", { exact: true }).waitFor({ state: "detached" }));
  }
  assert.deepEqual([seen.length, new Set(seen).size], [121, 121]);
  await page
    .getByRole("row", { name: /"order":/ })
    .first()
    .getByRole("button")
    .click();
  await see(page, '"id": 12345678901234567890');
  await inspect(page, "record");
  await page.goto(`${dev.url}topics/orders/messages?time=${Date.now() + 60_000}`);
  await see(page, "There are no records from there on.");
});

test("a topic's life, with the answers of safe", async () => {
  await page.goto(`${dev.url}topics`);
  await press(page, "Create a topic");
  await page.getByLabel("Name").fill("no spaces");
  await press(page, "Create");
  await page.getByRole("alert").getByText("no spaces").waitFor();
  await page.getByLabel("Name").fill("notes");
  await press(page, "Create");
  await page.getByRole("link", { name: "Messages" }).click();
  await see(page, "No records yet.");
  await press(page, "Write a record");
  await page.getByLabel(/^Value/).fill("written by hand");
  await press(page, "Write");
  await page.getByRole("cell", { name: "written by hand" }).waitFor();
  await page.goto(`${dev.url}topics/notes`);
  await press(page, "Reassign partition 0");
  await page.getByLabel("Brokers").fill("1, 9");
  await see(page, "No, it is not safe to move it to 1, 9.");
  await inspect(page, "reassign");
  await page.getByLabel("Brokers").fill("3, 1");
  await see(page, "Yes, it is safe to move it to 3, 1.");
  await press(page, "Reassign");
  await page.getByRole("img", { name: /^Broker 2/ }).waitFor({ state: "detached" });
  await press(page, "Delete");
  await page.getByLabel("Type the topic's name").fill("notes");
  await press(page, "Delete for good");
  await page.getByRole("link", { name: "orders" }).waitFor();
  await page.getByRole("link", { name: "notes" }).waitFor({ state: "detached" });
});

test("a topic is protected, and a deleted one is kept", async () => {
  await source.tool("configs --alter --entity-type brokers --entity-default --add-config", [
    "highwater.deleted.topics.retention.ms=3600000,highwater.protected.topics=vault",
  ]);
  for (const name of ["vault", "drafts"]) await source.tool(`topics --create --topic ${name}`);
  const other = await open(new URL("topics/vault", source.url).href);
  await press(other, "Delete");
  await see(other, "vault is protected");
  await other.goto(new URL("topics/drafts", source.url).href);
  await press(other, "Delete");
  await other.getByLabel("Type the topic's name").fill("drafts");
  await press(other, "Delete the topic");
  await see(other, "1 deleted topic");
  await other.goto(source.url);
  await see(other, "highwater.protected.topics");
  await other.close();
});

test("a table of 10,000 partitions draws only what is visible", async (t) => {
  const big = await open(dev.url);
  const partitions = Array.from({ length: 10_000 }, (_, partition) => ({
    topic: "big",
    partition,
    leader: 1,
    replicas: [1, 2, 3],
    inSync: [1, 2, 3],
    required: 2,
    bytes: 0,
    state: 0 as const,
  }));
  const data: Cluster = {
    headline: { tone: "good", text: "" },
    outdated: false,
    standby: null,
    problems: [],
    note: "",
    brokers: [],
    quorum: null,
    topics: [],
    moves: [],
    partitions,
    topic: null,
    written: null,
    keepsDeleted: 0,
    safeguards: null,
    at: 0,
  };
  // The page connects again when the stream ends, so every request gets this answer.
  await big.route(/watch\/cluster/, (route) => route.fulfill({ body: `data: ${JSON.stringify({ data })}\n\n` }));
  await big.goto(`${dev.url}partitions`);
  await see(big, "10,000 partitions");
  const table = big.getByRole("region", { name: "Table of partitions" });
  const frames = await table.evaluate(async (element) => {
    const times: number[] = [];
    for (let i = 0; i < 100; i++) {
      element.scrollBy(0, 120);
      times.push(await new Promise(requestAnimationFrame));
    }
    return times
      .slice(1)
      .map((time, i) => time - (times[i] ?? 0))
      .sort((a, b) => a - b);
  });
  t.diagnostic(`frames while scrolling: median ${frames[49]?.toFixed(1)} ms, p95 ${frames[94]?.toFixed(1)} ms`);
  await table.press("End");
  await big.getByRole("cell", { name: "9999", exact: true }).waitFor();
  assert.ok((await big.getByRole("row").count()) < 60);
  await big.close();
});

test("behind a proxy with a prefix, and from another site", async () => {
  const proxy = createServer((from, to) => {
    if (!from.url?.startsWith("/kafka/")) return void to.end("<title>Another site</title>");
    const inner = request(dev.url + from.url.slice(7), { method: from.method, headers: from.headers }, (answer) => {
      answer.pipe(to.writeHead(answer.statusCode ?? 500, answer.headers));
    });
    from.pipe(inner).on("error", () => to.destroy());
    to.on("close", () => inner.destroy());
  })
    .listen(0, "127.0.0.1")
    .unref();
  await new Promise((listening) => proxy.on("listening", listening));
  const origin = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const other = await open(`${origin}/kafka/topics/orders/messages`, dev.token);
  await see(other, hostile);
  await other.getByRole("link", { name: "Groups" }).click();
  await see(other, "billing");
  assert.equal(other.url(), `${origin}/kafka/groups`);
  await other.goto(origin);
  const attempts = await other.evaluate(async (url) => {
    const body = JSON.stringify({ action: "delete-topic", topic: "orders" });
    const ways: RequestInit[] = [{ mode: "no-cors" }, { headers: { "Highwater-Console": "none" } }];
    return (await Promise.allSettled(ways.map((way) => fetch(`${url}console/api/do`, { ...way, method: "POST", body })))).length;
  }, dev.url);
  assert.equal(attempts, 2);
  assert.match((await dev.tool("topics --list")).output, /^orders$/m);
  await other.close();
});

test("the console says why a cluster refuses writes", async () => {
  await dev.tool("configs --alter --topic orders --add-config min.insync.replicas=3");
  process.kill(dev.pids[2] ?? assert.fail("no third node"), "SIGKILL");
  await page.goto(dev.url);
  await see(page, "Clients are affected.");
  await see(page, /orders-0 has 2 of 3 replicas in sync, but min.insync.replicas is 3/);
  await see(page, /Broker 3: It is fenced, and nothing listens at/);
  await inspect(page, "refusing");
  await page.goto(`${dev.url}topics/orders`);
  await see(page, "Refusing writes: 3 partitions");
  await inspect(page, "refusing-topic");
  await page.goto(`${dev.url}brokers`);
  await press(page, "Safe to stop?");
  await see(page, "the controllers would lose their majority");
  await page.goto(`${dev.url}topics/orders`);
  await press(page, "Set min.insync.replicas");
  await page.getByRole("spinbutton").fill("2");
  await see(page, "Yes, it is safe to set it to 2.");
  await press(page, "Set it");
  await see(page, "Under-replicated: 3 partitions");
  await page.goto(dev.url);
  await see(page, "2 of 3");
  process.kill(dev.pids[1] ?? assert.fail("no second node"), "SIGKILL");
  await see(page, "No active controller answers");
  assert.equal(await page.getByText(/Broker 1:|unclean/).count(), 0);
  await inspect(page, "no-quorum");
  process.kill(dev.pids[0] ?? assert.fail("no first node"), "SIGKILL");
});

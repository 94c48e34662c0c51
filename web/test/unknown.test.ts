// Where groups stand, and what the pages say once the majority is lost. They share one cluster.

import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { after, before, test } from "node:test";
import type { Page } from "playwright-core";
import { cleanUp, type Dev, file, inspect, lacks, open, press, see, startDev, stop } from "./harness.ts";

let dev: Dev;
let page: Page;
let worker: ChildProcess;

const stat = (label: string) => page.locator(".stat", { has: page.getByText(label, { exact: true }) });
const node = (id: number) => page.getByRole("region", { name: `Node ${id}` });

before(async () => {
  dev = await startDev(3, "cluster");
  for (const topic of ["jobs", "orders"]) await dev.tool(`topics --create --topic ${topic} --replica-assignment 1:2:3`);
  await dev.tool("topics --create --topic payments --replica-assignment 1:2");
  await dev.tool("console-producer --topic jobs", [], { input: `${"job\n".repeat(999)}last\n` });
  await dev.tool("console-producer --topic orders", [], { input: "order\n" });
  await dev.tool("configs --alter --group workers --add-config share.auto.offset.reset=earliest");
  [{ child: worker }, page] = await Promise.all([
    dev.tool("console-share-consumer --topic jobs --group workers", [], { until: /last/ }),
    open(dev.url),
    dev.tool("producer-perf-test --topic payments --num-records 6000 --record-size 1000 --throughput -1"),
  ]);
});

after(cleanUp);

test("a share group that has acknowledged everything keeps up, and a reset reads it all again", async () => {
  await page.goto(`${dev.url}groups?id=workers`);
  await page.getByRole("row", { name: "jobs 0 1,000 1,000 0 Keeps up" }).waitFor();
  await stat("Behind").getByText("0 s").waitFor();
  await stop(worker);
  await see(page, "The group has no members.");
  await stat("Behind").getByText("Keeps up").waitFor();
  assert.match((await dev.tool("lag --group workers")).output, /^jobs-0 +1000 +0 +0s .* none/m);
  await press(page, "Reset the offsets");
  await see(page, "The group skips 0 offsets, and reads 1,000 again.");
  await page.getByLabel("Move to").selectOption("latest");
  await see(page, "The group skips 0 offsets, and reads 0 again.");
});

test("partitions without a commit have rows, and can be reset", async () => {
  const write = (input: string) => dev.tool("console-producer --topic invoices --reader-property parse.key=true", [], { input });
  await dev.tool("topics --create --topic invoices --partitions 3");
  await write("1\tthis key belongs to partition 0\n");
  await dev.tool("console-consumer --topic invoices --from-beginning --max-messages 1 --group billing");
  await dev.tool("consumer-groups --delete-offsets --group billing --topic invoices:1,2");
  await write(Array.from({ length: 50 }, (_, i) => `${i}\tinvoice\n`).join(""));
  await page.goto(`${dev.url}groups?id=billing`);
  await stat("Lag").getByText("50", { exact: true }).waitFor();
  const lags = (await page.getByLabel("Table of partitions").locator("tbody td:nth-child(5)").allInnerTexts()).map(Number);
  assert.deepEqual([lags.length, lags.reduce((a, b) => a + b)], [3, 50]);
  await press(page, "Reset the offsets");
  await page.getByLabel("Move to").selectOption("shift");
  await page.getByLabel("Number").fill("0");
  await see(page, "The group skips 0 offsets, and reads 0 again.");
  await press(page, "Reset");
  await page.getByLabel("Move to").waitFor({ state: "detached" });
  await page.reload();
  await stat("Lag").getByText("50", { exact: true }).waitFor();
});

test("a shorter retention names a running group that has no commit", async () => {
  await dev.tool("console-consumer --topic jobs --from-beginning --group fresh --command-property enable.auto.commit=false", [], {
    until: /last/,
  });
  await page.goto(`${dev.url}topics/jobs/settings?q=retention`);
  await press(page, "Edit retention.ms");
  await page.getByLabel("New value").fill("1");
  await page.getByRole("row", { name: "fresh 1,000" }).waitFor();
  assert.equal(await page.getByRole("row", { name: /^workers/ }).count(), 0);
});

test("a consumer that was run three times is not rebalancing", async () => {
  for (let run = 0; run < 3; run++) await dev.tool("console-consumer --topic jobs --from-beginning --max-messages 1 --group nightly");
  await page.goto(`${dev.url}groups?id=nightly`);
  await stat("Members").getByText("Empty").waitFor();
  assert.match(await stat("Behind").innerText(), /No members/);
});

test("the cluster creates its internal topics by itself", async () => {
  await page.goto(`${dev.url}changes?q=was+created`);
  const entry = (topic: string) => page.getByRole("listitem").filter({ hasText: `Topic ${topic} was created` });
  assert.match(await entry("orders").innerText(), /By User:ANONYMOUS/);
  for (const topic of ["__consumer_offsets", "__share_group_state"]) assert.match(await entry(topic).innerText(), /By the cluster itself/);
});

test("without a majority, no page shows health", async (t) => {
  const plan = file("plan.json", JSON.stringify({ version: 1, partitions: [{ topic: "payments", partition: 0, replicas: [1, 3] }] }));
  await dev.tool("reassign-partitions --execute --throttle 1000 --reassignment-json-file", [plan]);
  await page.goto(`${dev.url}reassignments`);
  await see(page, "A throttle applies");
  await lacks(page, /copied nothing/);

  await page.goto(`${dev.url}lab`);
  await press(page, "Start the producer");
  await see(page, "Kill the leader");
  const session = await page.evaluate(() => localStorage.getItem("highwater-console /") ?? "");
  const cut = (node: number) =>
    page.request.post(`${dev.url}console/api/do`, { data: { action: "lab", lab: "cut", node }, headers: { "Highwater-Console": session } });
  await Promise.all([cut(2), cut(3)]);
  await see(page, "Most nodes are gone");
  for (const id of [2, 3]) assert.doesNotMatch(await node(id).innerText(), /Follower, in sync|Leader/);

  const impatient = file("doctor.properties", "request.timeout.ms=3000\ndefault.api.timeout.ms=5000\n");
  const doctor = dev.tool("doctor --watch 1ms --command-config", [impatient], { until: /In an unknown state: .*/ });
  const pages: [address: string, says: string | RegExp][] = [
    ["", "none is known to be in sync"],
    ["brokers", /^Unknown$/],
    ["partitions?problems=1&q=jobs", /^jobs$/],
    ["topics/orders", /Unknown: \d partition/],
    ["reassignments", "It is unknown what is moving"],
    ["groups", "workers"],
  ];
  const others =
    "quorum topics changes groups?id=workers clients transactions mirrors standby security topics/orders/messages topics/orders/settings topics/orders/clients";
  if (process.env.SCREENSHOTS) pages.push(...others.split(" ").map((address): [string, string] => [address, "Cluster"]));
  for (let i = 0; i < pages.length; i += 3) {
    const checks = pages.slice(i, i + 3).map(async ([address, says]) => {
      const own = await open(dev.url + address); // each reading waits for a timeout
      await own.locator(".outdated").waitFor();
      await see(own, says);
      await lacks(own, /all in sync|In service|Healthy|Nothing is moving|not affected/);
      const colored = await own.locator("main .good").evaluateAll((all) => all.filter((e) => getComputedStyle(e).filter === "none").length);
      assert.equal(colored, 0, address);
      if (process.env.SCREENSHOTS || address === "") await inspect(own, `cut-${address.replace(/\W/g, "-") || "overview"}`);
      await own.close();
    });
    await Promise.all(checks);
  }
  t.diagnostic((await doctor).output.match(/In an unknown state.*/)?.[0] ?? "");
});

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Page } from "playwright-core";
import { cleanUp, type Dev, hostile, inspect, open, see, startDev } from "./harness.ts";

let dev: Dev;
let page: Page;

const card = (title: string) => page.locator(".card", { has: page.getByRole("heading", { name: title }) });

before(async () => {
  dev = await startDev(3, "cluster");
  await dev.tool("topics --create --topic orders --replica-assignment 1:2");
  await dev.tool("console-producer --topic orders", [], { input: "a\nb\nc\n" });
  await dev.tool("console-consumer --topic orders --from-beginning --max-messages 1 --group billing");
  page = await open(dev.url);
});

after(cleanUp);

test("what changed just before the latency rose?", async () => {
  await dev.tool("configs --alter --entity-type clients --add-config producer_byte_rate=500", ["--entity-name", hostile]);
  // A broker that knows this later topic also knows the quota. The large record then earns a pause
  // of half an hour, however fast the machine is.
  await dev.tool("topics --create --topic uploads --replica-assignment 1");
  await dev.tool("console-producer --topic uploads", [], { input: "first\n" });
  await dev.tool("console-producer --topic uploads", ["--command-property", `client.id=${hostile}`], { input: `${"x".repeat(900_000)}\n` });
  const latency = card("Produce latency");
  await latency.getByText("Quota pause on broker 1").waitFor();
  await page.goto(`${dev.url}?minutes=360`); // a new page knows the past too
  await latency.getByText(/Highest: [\d.]+ min/).waitFor();
  await card("Busiest topics, bytes written").getByRole("link", { name: "uploads", exact: true }).waitFor();
  await latency.locator(".gap").first().waitFor({ state: "attached" }); // before the brokers' start
  await latency.getByRole("link", { name: "What changed before?" }).click();
  const entry = page.getByRole("listitem").filter({ hasText: /The quota producer_byte_rate of .*bold.* was set to 500\./ });
  await entry.getByText("By User:ANONYMOUS from 127.0.0.1").waitFor();
  await see(page, /Known since .* The lasting record is their log/);
  await inspect(page, "changes-before");
  await page.getByLabel("Filter changes").fill("quota");
  await see(page, /^1 change before/);
});

test("a mark leads to its entries", async () => {
  await page.goto(`${dev.url}topics/uploads`);
  await card("Bytes per second")
    .getByText(/Highest: [\d.]+ kB/)
    .waitFor();
  await page.waitForFunction(() => {
    const canvas = document.querySelector("canvas");
    const pixels = canvas?.getContext("2d")?.getImageData(0, 0, canvas.width, canvas.height).data;
    return pixels?.some((red, i) => i % 4 === 0 && red - (pixels[i + 2] ?? 0) > 150 && (pixels[i + 3] ?? 0) > 100);
  }); // the orange line of reads is drawn, although nobody has read
  await page.locator(".change-mark").last().click();
  await page.locator("li[aria-current]").first().waitFor();
});

test("a group's lag has a history", async () => {
  await page.goto(`${dev.url}groups?id=billing`);
  await card("Lag in records").getByText("2", { exact: true }).and(page.locator("strong")).waitFor();
});

test("what a dead node knew is missing, not zero or nobody", async () => {
  await page.goto(`${dev.url}quorum`);
  const id = Number((await page.locator(".stat strong").first().innerText()).replace("Node ", ""));
  await dev.tool(`topics --create --topic busy --replica-assignment ${id}:${(id % 3) + 1}`);
  await dev.tool("configs --alter --topic busy --add-config retention.ms=777000");
  await dev.tool("console-producer --topic busy", [], { input: "a\n" });
  await page.goto(`${dev.url}topics/busy`);
  await card("Records per second")
    .getByText(/Highest: 0\.\d/)
    .waitFor();
  process.kill(dev.pids[id - 1] ?? assert.fail("no active controller"), "SIGKILL");
  await page.goto(`${dev.url}changes`);
  await see(page, `Broker ${id} left the cluster`);
  await see(page, `What only node ${id} knows is missing`);
  const entry = page.getByRole("listitem").filter({ hasText: "was set to 777000" });
  assert.match(await entry.innerText(), new RegExp(`unknown here who did this: see the log of node ${id}`));
  await page.goto(`${dev.url}topics/busy`);
  await see(page, `The charts lack broker ${id}`);
  const { gap, plot } = await card("Records per second").evaluate((card) => ({
    gap: card.querySelector(".gap")?.getBoundingClientRect().right ?? 0,
    plot: [...card.querySelectorAll(".change-mark.bad")].at(-1)?.getBoundingClientRect().left ?? Number.POSITIVE_INFINITY,
  }));
  assert.ok(gap >= plot, `the hatching ends at ${gap}, before the broker's end at ${plot}`);
  await page.goto(`${dev.url}brokers`);
  await see(page, `The charts lack broker ${id}`);
  await page.locator(".change-mark.bad").first().waitFor();
});

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Page } from "playwright-core";
import { cleanUp, type Dev, hostile, inspect, lacks, open, press, see, startDev, stop } from "./harness.ts";

let dev: Dev;
let page: Page;

before(async () => {
  dev = await startDev(1, "cluster");
  await dev.tool("topics --create --topic orders --partitions 3");
  const input = Array.from({ length: 5000 }, (_, i) => `customer-${i % 40}|{"order":${i},"note":"${hostile}"}\n`).join("");
  await dev.tool("console-producer --topic orders --reader-property parse.key=true --reader-property key.separator=|", [], { input });
  page = await open(`${dev.url}topics/orders`);
});

after(cleanUp);

test("where is order 4711?", async () => {
  await page.getByRole("link", { name: "Search" }).click();
  await see(page, "A search reads the records slowly");
  await inspect(page, "search-empty");
  await page.getByLabel("Text", { exact: true }).fill("4711");
  await page.getByLabel("From").fill("2020-01-01T00:00:01");
  await press(page, "Search");
  await see(page, "Searched all 5,000 offsets.");
  await see(page, /^1 record found/);
  await see(page, "customer-31");
  await inspect(page, "search");
  await page.getByRole("button", { name: /^Show offset/ }).click();
  await see(page, '"order": 4711');
});

test("a search goes on after its limit", async () => {
  await page.goto(`${dev.url}topics/orders/search?by=key&text=customer-7`);
  await see(page, "100 records found");
  await press(page, "Search on");
  await see(page, "Searched all 5,000 offsets.");
  await see(page, "125 records found");
});

test("a search can be cancelled", async () => {
  // No search is sure to last long enough, so this one never reaches the node.
  await page.route("**/watch/search*", () => {}, { times: 1 });
  const asked = page.waitForRequest("**/watch/search*");
  await page.goto(`${dev.url}topics/orders/search?by=text&text=4711`);
  await asked;
  const closed = page.waitForEvent("requestfailed");
  await press(page, "Cancel");
  await closed;
  await see(page, "Nothing was searched.");
  await page.unrouteAll();
  await press(page, "Search on");
  await see(page, /^1 record found/);
});

test("a search names a missing topic", async () => {
  await page.goto(`${dev.url}topics/missing/search?by=text&text=4711`);
  await see(page, "There is no topic missing.");
  await lacks(page, /Search on|None so far/);
  await inspect(page, "search-broken");
});

test("records of open and aborted transactions are labelled", async () => {
  await dev.tool("topics --create --topic payments --partitions 1");
  const words = "producer-perf-test --topic payments --record-size 100 --throughput 5 --reporting-interval 200 --transactional-id till";
  const endless = "--num-records 100000 --transaction-duration-ms 600000 --command-property transaction.timeout.ms=900000";
  const { child } = await dev.tool(`${words} ${endless}`, [], { until: /records sent/ });
  await page.goto(`${dev.url}topics/payments/messages`);
  await page
    .getByRole("button", { name: /^Show offset/ })
    .first()
    .waitFor();
  await stop(child, "SIGKILL");
  const firstMatch = async () => {
    await page.goto(`${dev.url}topics/payments/search?by=text&text=A`);
    return page.locator("tbody tr").first().innerText();
  };
  assert.match(await firstMatch(), /Open transaction/);
  await dev.tool("console-producer --topic payments", [], { input: "behind\n" });
  await page.goto(`${dev.url}topics/payments/messages`);
  await page
    .getByRole("row", { name: "behind" })
    .getByRole("button", { name: /^Show offset/ })
    .click();
  await page.getByRole("dialog").getByText("when an older transaction has ended").waitFor();
  await dev.tool(`${words} --num-records 1`); // aborts the transaction of its predecessor
  await page.getByRole("dialog").getByText("get this record now").waitFor();
  assert.match(await firstMatch(), /Aborted/);
  await inspect(page, "search-aborted");
  await page
    .getByRole("button", { name: /^Show offset/ })
    .first()
    .click();
  await page.getByRole("dialog").getByText("never get this record").waitFor();
});

import { after, before, test } from "node:test";
import type { Page } from "playwright-core";
import { cleanUp, type Dev, hostile, inspect, open, press, see, startDev } from "./harness";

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
  await see(page, "Topic missing:");
  await inspect(page, "search-broken");
});

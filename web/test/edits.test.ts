import { after, before, test } from "node:test";
import type { Page } from "playwright-core";
import { cleanUp, type Dev, hostile, inspect, open, press, see, startDev } from "./harness.ts";

let dev: Dev;
let page: Page;

before(async () => {
  dev = await startDev(1, "cluster");
  await dev.tool("console-producer --topic orders", [], { input: "order\n".repeat(100) });
  await dev.tool("console-consumer --topic orders --from-beginning --max-messages 10", ["--group", hostile]);
  page = await open(`${dev.url}groups?${new URLSearchParams({ id: hostile })}`);
});

after(cleanUp);

test("a reset first says what the group skips or reads again", async () => {
  await press(page, "Reset the offsets");
  await see(page, "The group skips 0 offsets, and reads 10 again.");
  await page.getByLabel("Move to").selectOption("shift");
  await see(page, "The group skips 1 offset, and reads 0 again.");
  await inspect(page, "reset");
  await page.getByLabel("Go on, although").check();
  await press(page, "Reset");
  await page.getByRole("link", { name: "11", exact: true }).waitFor();
});

test("a shorter retention first says what it deletes", async () => {
  await page.goto(`${dev.url}topics/orders/settings?q=retention`);
  await press(page, "Edit retention.ms");
  await page.getByLabel("New value").fill("soon");
  await see(page, "Invalid value soon");
  await page.getByLabel("New value").fill("1");
  await see(page, "Retention deletes 100 of 100 offsets");
  await page.getByRole("row", { name: `${hostile} 89` }).waitFor();
  await inspect(page, "setting");
  await page.getByLabel("New value").fill("86400000");
  await see(page, "No record is beyond the new retention yet.");
  await page.getByRole("row", { name: `${hostile} 0 89` }).waitFor();
  await page.getByLabel("Go on, although").check();
  await press(page, "Set it anyway");
  await page.getByRole("row", { name: "retention.ms 86400000 This topic" }).waitFor();
});

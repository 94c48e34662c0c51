// Dialogs force nothing, follow the cluster, and say what they have done. Users' text stays readable.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Page, Route } from "playwright-core";
import { cleanUp, type Dev, file, inspect, lacks, open, press, see, startDev } from "./harness.ts";

let dev: Dev;
let page: Page;

before(async () => {
  dev = await startDev(3, "cluster");
  page = await open(dev.url);
});

after(cleanUp);

const button = (name: string) => page.getByRole("button", { name, exact: true });
const create = (topic: string, more = "") => dev.tool(`topics --create --topic ${topic} ${more}`.trim());
const produce = (topic: string, input: string, ...more: string[]) => dev.tool(`console-producer --topic ${topic}`, more, { input });
const keyed = ["--reader-property", "parse.key=true", "--reader-property", "key.separator=:"];

/** Checks that all columns of the page's first table are in view. */
async function fits() {
  const table = page.locator(".table").first();
  assert.equal(await table.evaluate((t) => t.scrollWidth - t.clientWidth), 0);
}

test("Enter forces no unsafe plan, and too few replicas are unsafe", async () => {
  await create("ledger", "--replica-assignment 1:2:3 --config min.insync.replicas=2");
  await page.goto(`${dev.url}topics/ledger`);
  await press(page, "Reassign partition 0");
  await page.getByLabel("Brokers").fill("a");
  await see(page, "Enter the ids of brokers");
  await page.getByLabel("Brokers").fill("1");
  await see(page, "fewer copies than min.insync.replicas=2");
  const override = page.getByLabel("Go on, although it is not safe");
  assert.equal(await button("Reassign anyway").isDisabled(), true);
  await inspect(page, "unsafe");
  await override.check();
  const sent: string[] = [];
  page.on("request", (request) => request.url().endsWith("/do") && sent.push(`${request.postData()}`));
  await page.getByLabel("Brokers").press("Enter");
  await page.getByLabel("Brokers").fill("2");
  await see(page, "not safe to move it to 2.");
  assert.equal(await override.isChecked(), false, "the consent was for another plan");

  await dev.tool("configs --alter --topic ledger --add-config min.insync.replicas=1");
  await see(page, "Yes, it is safe to move it to 2.");
  assert.deepEqual(sent, []);
  await press(page, "Cancel");
});

test("a consent outlasts a changing number of bytes, but no new reason", async () => {
  await create("growing", "--replica-assignment 1");
  let reasons = [{ kind: "no-space", text: "broker 2 would receive 100 bytes" }];
  await page.route("**/ask", (route) =>
    route.request().postDataJSON().permission ? route.continue() : route.fulfill({ json: { safe: false, reasons, risks: [] } }),
  );
  await page.goto(`${dev.url}topics/growing`);
  await press(page, "Reassign partition 0");
  const override = page.getByLabel("Go on, although it is not safe");
  await override.check();
  reasons = [{ kind: "no-space", text: "broker 2 would receive 200 bytes" }];
  await see(page, "200 bytes");
  assert.equal(await override.isChecked(), true);
  reasons.push({ kind: "offline", text: "growing-0 would go offline" });
  await see(page, "would go offline");
  assert.equal(await override.isChecked(), false);
  await press(page, "Cancel");
  await page.unroute("**/ask");
});

test("a move shows its target, and can be cancelled", async () => {
  await create("moving", "--replica-assignment 3:1");
  await produce("moving", `${"x".repeat(100_000)}\n`.repeat(60));
  const plan = file("plan.json", `{"version":1,"partitions":[{"topic":"moving","partition":0,"replicas":[2,1]}]}`);
  await dev.tool(`reassign-partitions --execute --throttle 1 --reassignment-json-file ${plan}`);
  await page.goto(`${dev.url}topics/moving`);
  await page.getByRole("img", { name: /^Broker 2/ }).waitFor();
  await press(page, "Reassign partition 0");
  await see(page, "It is moving to 2, 1.");
  assert.equal(await page.getByLabel("Brokers").inputValue(), "2, 1");
  await press(page, "Cancel the move");
  await see(page, "Yes, it is safe to go back to");
  await press(page, "Cancel the move");
  await see(page, "Cancelled the move of moving-0.");
  await page.getByRole("img", { name: /^Broker 2/ }).waitFor({ state: "detached" });
});

test("a record goes to its key's partition, with headers and a null value", async () => {
  await create("users", "--partitions 7");
  await produce("users", "ada:first\n", ...keyed);
  await page.goto(`${dev.url}topics/users/messages`);
  const partition = await page.getByRole("row", { name: "first" }).getByRole("cell").first().innerText();
  await press(page, "Write a record");
  await page.getByLabel("Key", { exact: true }).fill("ada");
  await page.getByLabel("Null").check();
  await page.getByLabel("Headers").fill("reason: a");
  await press(page, "Write");
  await see(page, 'Write the header "reason: a" as name=text.');
  await page.getByLabel("Headers").fill("reason=a=b");
  await inspect(page, "write");
  await press(page, "Write");
  await see(page, `Wrote the record to users-${partition} at offset 1.`);
  await press(page, `Show offset 1 of partition ${partition}`);
  assert.match(await page.getByRole("dialog").innerText(), /Value null\s+Header reason 3 B\s+a=b/);
  await press(page, "Close");

  await page.route("**/do", (route) => route.abort(), { times: 1 });
  await press(page, "Write a record");
  await press(page, "Write");
  await see(page, "The outcome is unknown");
  await press(page, "Cancel");
});

test("a change that fails after its dialog was closed says so", async () => {
  await create("hasty");
  await page.goto(`${dev.url}topics/hasty/messages`);
  const sent = new Promise<Route>((resolve) => page.route("**/do", resolve, { times: 1 }));
  await press(page, "Write a record");
  await press(page, "Write");
  const request = await sent;
  await press(page, "Cancel");
  await request.abort();
  await page.locator(".confirmation .bad", { hasText: "The outcome is unknown" }).waitFor();
});

test("a deletion names automatic creation, and other tabs drop the old records", async () => {
  await produce("brief", "an old record\n");
  const other = await open(`${dev.url}topics/brief/messages`);
  await see(other, "an old record");
  await page.goto(`${dev.url}topics/brief`);
  await press(page, "Delete");
  await see(page, "create it again");
  await page.getByLabel("Type the topic's name").fill("brief");
  await press(page, "Delete for good");
  await see(page, "Deleted the topic brief.");
  await see(other, "There is no topic brief.");
  assert.equal(await other.getByText("Live", { exact: true }).count(), 0);
  await page.goto(`${dev.url}topics/brief/clients`);
  await see(page, "There is no topic brief.");
  await produce("brief", "a new record\n");
  await see(other, "a new record");
  await lacks(other, /an old record/);
  await other.close();
});

test("a reset's plan follows the commits, and their topic can't be deleted", async () => {
  await produce("jobs", "job\n".repeat(30));
  const consume = () => dev.tool("console-consumer --topic jobs --group workers --from-beginning --max-messages 10");
  await consume();
  await page.goto(`${dev.url}groups?id=workers`);
  await press(page, "Reset the offsets");
  await see(page, "reads 10 again");
  await consume();
  await see(page, "reads 20 again");
  await press(page, "Reset");
  await see(page, "Reset the offsets of workers.");

  await page.goto(`${dev.url}topics/__consumer_offsets`);
  await press(page, "Delete");
  await see(page, "It has the state of all groups or transactions.");
});

test("a pause marks the records that it has left out", async () => {
  await produce("ticks", "first\n");
  await page.goto(`${dev.url}topics/ticks/messages`);
  await see(page, "first");
  await press(page, "Pause");
  await produce("ticks", "tick\n".repeat(190));
  await press(page, "Continue");
  await see(page, "after 140 left out");
});

test("a client's dialog follows the client", async () => {
  const { child } = await dev.tool("console-consumer --topic ticks --from-beginning --command-property client.id=watcher", [], {
    until: /tick/,
  });
  await page.goto(`${dev.url}clients?q=watcher`);
  await press(page, "watcher");
  child.kill("SIGKILL");
  await page.getByRole("dialog").getByText("0 connections").waitFor();
});

test("hidden characters get escapes, and long values push no column out", async () => {
  const long = `${"k".repeat(300)}:${"filler ".repeat(4000)}needle ${"filler ".repeat(4000)}\n`;
  await produce(
    "texts",
    `\u202eevil:a bell\x07 in a text\n${long.repeat(3)}${`${"k".repeat(300)}:${"needle ".repeat(40)}\n`.repeat(120)}`,
    ...keyed,
  );
  await page.goto(`${dev.url}topics/texts/messages?offset=0`);
  await see(page, "\\u{202e}evil");
  await see(page, "a bell\\x07 in a text");
  await fits();
  await press(page, "Show offset 1 of partition 0");
  await see(page, "only the beginning");
  assert.equal(await page.getByRole("dialog").evaluate((dialog) => dialog.scrollTop), 0);

  await page.goto(`${dev.url}topics/texts/search?text=needle`);
  await press(page, "Search on");
  await see(page, "123 records found");
  await fits();
  await press(page, "Show offset 1 of partition 0");
  await page.getByRole("dialog").getByText("filler needle filler").waitFor();

  await dev.tool("console-consumer --topic texts --from-beginning --max-messages 1", ["--group", "g".repeat(240)]);
  await page.goto(`${dev.url}groups`);
  await see(page, "ggggg");
  await fits();
});

test("Show reads again", async () => {
  await page.goto(`${dev.url}topics/jobs/messages?offset=30`);
  await see(page, "There are no records from there on.");
  await produce("jobs", "a late job\n");
  await page.evaluate(() => addEventListener("changed", () => document.body.classList.add("read-again")));
  await press(page, "Show");
  await page.locator("body.read-again").waitFor();
  await see(page, "a late job");
});

test("a page notices that its server hangs", async (t) => {
  await page.goto(dev.url);
  await see(page, "in service");
  const signalAll = (signal: NodeJS.Signals) => {
    dev.child.kill(signal);
    for (const pid of dev.pids) process.kill(pid, signal);
  };
  t.after(() => signalAll("SIGCONT"));
  signalAll("SIGSTOP");
  await see(page, "server doesn't answer");
});

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { cleanUp, inspect, open, press, see, startDev, stop, tabTo } from "./harness.ts";

after(cleanUp);

test("the lab from start to end", async (t) => {
  const dev = await startDev(3, "lab");
  const page = await open(dev.url);
  const guide = page.getByRole("region", { name: "Guide" });
  const counter = (label: string) => page.locator(".counters .stat", { hasText: label }).locator("strong");
  const number = async (label: string) => Number(await counter(label).textContent());
  const readMore = async (more: number) => {
    const goal = (await number("Read")) + more;
    await page.waitForFunction((goal) => Number(document.querySelectorAll(".counters strong")[2]?.textContent) >= goal, goal);
  };
  /** Presses the guide's button, and returns the node that it names. */
  const follow = async (name: RegExp) => {
    const button = guide.getByRole("button", { name });
    const node = (await button.textContent())?.at(-1);
    await button.click();
    return node;
  };
  await see(page, "3 of 3");
  await tabTo(page, "Lab");
  await see(page, "Write some records");
  await tabTo(page, "Start the producer");
  await readMore(process.env.SCREENSHOTS ? 35 : 5);

  const victim = await follow(/^Kill node/);
  await see(page, `safe to stop node ${victim}.`);
  const killed = performance.now();
  await press(page, "Kill it");
  await guide.getByText(/leads now, in epoch \d+\. It was in the ISR/).waitFor();
  await page
    .getByRole("region", { name: `Node ${victim}` })
    .getByText("Dead")
    .waitFor();
  t.diagnostic(`the picture shows the new leader after ${Math.round(performance.now() - killed)} ms`);
  await page
    .getByRole("img", { name: /the last epoch is [1-9]/ })
    .first()
    .waitFor();
  await page.getByRole("img", { name: new RegExp(`^Node ${victim}: .* epoch is 0`) }).waitFor();
  await readMore(5);
  await inspect(page, "lab");
  await follow(/^Restart node/);
  await see(page, "Nothing was lost");
  await page.getByRole("img", { name: new RegExp(`^Node ${victim}: .* epoch is [1-9]`) }).waitFor();

  await page.locator(".node.leads").getByRole("button", { name: "Freeze" }).click();
  await press(page, "Freeze it");
  await see(page, "See who leads next, and why");
  await readMore(3);
  await page.locator(".node.frozen").getByRole("button", { name: "Kill" }).click();
  await press(page, "Kill it");
  await page.locator(".node.dead").waitFor();
  assert.match(await guide.innerText(), /See who leads next, and why/); // it was no follower
  await follow(/^Restart node/);
  await see(page, "Nothing was lost");
  await page.locator(".node:not(.leads)").first().getByRole("button", { name: "Freeze" }).click();
  await press(page, "Freeze it");
  await see(page, "It was only a follower.");
  assert.doesNotMatch(await page.locator(".node.frozen").innerText(), /in sync/);
  await press(page, "acks=1");
  await page.getByRole("button", { name: "acks=1", pressed: true }).waitFor();
  assert.doesNotMatch(await guide.innerText(), /cut off/);
  await press(page, "acks=all");
  await follow(/^Thaw node/);
  await see(page, "Nothing was lost");
  await readMore(3);
  assert.deepEqual([await number("Lost"), await number("Doubled")], [0, 0]);

  await follow(/^Switch to acks=1/);
  await see(page, "Cut the leader off");
  await readMore(3);
  const alone = await follow(/^Cut node/);
  await press(page, "Cut it");
  await see(page, "Acknowledged records are lost");
  await inspect(page, "lab-cut");
  await follow(/^Reconnect node/);
  await see(page, `Node ${alone} has dropped offsets`);
  await see(page, "That is why acks=all matters");

  await dev.tool("topics --delete --topic highwater-lab");
  await follow(/^Start the producer/);
  await see(page, "Kill the leader");
  await readMore(3);
  assert.equal(await number("Lost"), 0);

  await page.locator(".node.leads").getByRole("button", { name: "Freeze" }).click();
  await press(page, "Freeze it");
  await see(page, "Frozen");
  await stop(dev.child); // also with a frozen node
  assert.equal(dev.child.exitCode, 0);
});

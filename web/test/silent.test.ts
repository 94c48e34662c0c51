// What a page says while an answer doesn't come.

import { after, test } from "node:test";
import type { Route } from "playwright-core";
import { cleanUp, open, see, startDev } from "./harness.ts";

after(cleanUp);

test("a page says that it has yet to hear of the active controller", async () => {
  const dev = await startDev(1, "cluster");
  const page = await open(dev.url);
  const question = new Promise<Route>((resolve) => page.route("**/watch/majority*", resolve, { times: 1 }));
  await page.goto(`${dev.url}transactions`);
  await see(page, "The active controller hasn't answered yet.");
  await (await question).continue();
  await page.locator(".outdated").waitFor({ state: "detached" });
});

// The built site in a real browser. With SCREENSHOTS=DIR, some pages are also saved there.

import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { extname, join, posix } from "node:path";
import { after, test } from "node:test";
import { closeBrowser, open, see } from "./browser.ts";

const dist = "site/dist";
const fileOf = (path: string) => join(dist, path.endsWith("/") ? `${path}index.html` : path);
const types: Record<string, string> = { ".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml" };

// It only sends files, as any web server can.
const server = createServer((request, response) => {
  const file = fileOf(new URL(request.url ?? "/", "http://site").pathname);
  if (!existsSync(file)) return response.writeHead(404).end();
  return response.writeHead(200, { "Content-Type": types[extname(file)] ?? "application/octet-stream" }).end(readFileSync(file));
}).listen(0, "127.0.0.1");
await once(server, "listening");
const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

after(async () => {
  await closeBrowser();
  server.close();
});

test("each link leads to a file and a heading", () => {
  const pages = readdirSync(dist, { recursive: true, encoding: "utf8" }).filter((file) => file.endsWith(".html"));
  const texts = new Map(pages.map((page) => [join(dist, page), readFileSync(join(dist, page), "utf8")]));
  const broken = new Set<string>();
  for (const page of pages) {
    for (const [, link = ""] of texts.get(join(dist, page))?.matchAll(/ (?:href|src)="([^"]+)"/g) ?? []) {
      const target = new URL(link, `http://site/${page}`);
      const file = fileOf(target.pathname);
      const anchor = decodeURIComponent(target.hash.slice(1));
      if (target.host === "site" && (!existsSync(file) || (anchor && !texts.get(file)?.includes(` id="${anchor}"`))))
        broken.add(`${page}: ${link}`);
    }
  }
  assert.deepEqual([...broken], []);
  assert.ok(pages.length > 150 && !pages.some((page) => page.startsWith("contributors")), `${pages}`);
});

// The packages have the changelog only as this page, and as one of highwater docs.
test("the page on upgrades leads to the changelog", async () => {
  const page = await open(`${url}/operations/maintenance/upgrade.html`);
  const link = page.locator("main").getByRole("link", { name: "the changelog" }).first();
  assert.equal(await link.getAttribute("href"), "/changelog.html");
  await link.click();
  await page.getByRole("heading", { level: 3, name: "Before you upgrade" }).first().waitFor();
});

test("the search finds the right page among the first three", async () => {
  const page = await open(url);
  await page.getByRole("button", { name: "Search" }).click();
  const missed: string[] = [];
  for (const line of readFileSync("../internal/cli/docs/testdata/searches.txt", "utf8").trim().split("\n")) {
    const [words = "", want] = line.split(": ");
    await page.locator("#localsearch-input").fill("");
    await page.locator("a.result").first().waitFor({ state: "detached" });
    await page.locator("#localsearch-input").fill(words);
    await page.locator("a.result").first().waitFor();
    const first = (await page.locator("a.result").evaluateAll((all) => all.map((a) => (a as HTMLAnchorElement).pathname))).slice(0, 3);
    if (!first.includes(`/${want}.html`)) missed.push(`${words}: ${first}`);
  }
  assert.deepEqual(missed, []);
});

test("the navigation works, wide and narrow", async () => {
  for (const width of [1280, 390]) {
    const page = await open(url);
    await page.setViewportSize({ width, height: 900 });
    for (const title of ["Fix", "A node doesn't start", "Replace the lost disk of a stopped node"]) {
      const menu = page.getByRole("button", { name: "Menu" });
      if (width < 1000 && (await menu.getAttribute("aria-expanded")) !== "true") await menu.click();
      await page.locator(".VPSidebar").getByText(title, { exact: true }).click();
      if (title === "Fix") await see(page, "If an alert has fired");
    }
    await page.getByRole("heading", { level: 1, name: "Replace the lost disk" }).waitFor();
    assert.equal(await page.locator("main ol").count(), 1, "the steps are one list");
    for (const route of ["fix/replace-disk.html", "concepts/protection.html", "operations/backup/"]) {
      await page.goto(`${url}/${route}`);
      await page.waitForFunction(() => document.documentElement.scrollWidth <= innerWidth);
      if (process.env.SCREENSHOTS)
        await page.screenshot({ path: join(process.env.SCREENSHOTS, `${posix.parse(route).name}-${width}.png`) });
    }
  }
});

test("a button copies only the commands", async () => {
  const page = await open(`${url}/operations/security/topic-rules.html`);
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.locator(".language-console > button.copy").first().click();
  await page.locator("button.copied").waitFor();
  assert.match(await page.evaluate(() => navigator.clipboard.readText()), /^highwater configs .* \\\n +--add-config \S+\n$/);
});

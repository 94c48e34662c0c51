// Says which pages the site has, and makes its navigation from the lists in the opening pages.

import { readdirSync, readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { fileURLToPath } from "node:url";
import type { DefaultTheme } from "vitepress";

export const docs = fileURLToPath(new URL("../../docs", import.meta.url));
export const repository = "https://github.com/highwater/highwater/blob/main/";

const opening = "README.md";

/** Returns the pages that an opening page lists, with their titles and the headings above them. */
function listedIn(page: string) {
  const items: { heading: string; title: string; page: string }[] = [];
  let heading = "";
  for (const line of readFileSync(join(docs, page), "utf8").split("\n")) {
    heading = line.match(/^## (.*)/)?.[1] ?? heading;
    const [, title, link] = line.match(/^- \[(.+?)\]\((\S+?\.md)\)/) ?? [];
    if (title && link) items.push({ heading, title, page: posix.join(posix.dirname(page), link) });
  }
  return items;
}

function pagesBelow(page: string): string[] {
  return posix.basename(page) === opening ? [page, ...listedIn(page).flatMap((item) => pagesBelow(item.page))] : [page];
}

const onSite = new Set(pagesBelow(opening));

export const isOnSite = (page: string) => onSite.has(page);

/** Returns the pages for contributors. */
export function otherPages() {
  return readdirSync(docs, { recursive: true, encoding: "utf8" }).filter((file) => file.endsWith(".md") && !isOnSite(file));
}

export const routeOf = (page: string) => `/${page.replace(/README\.md$/, "")}`;

export function sidebar(page = opening): DefaultTheme.SidebarItem[] {
  const top: DefaultTheme.SidebarItem[] = [];
  for (const item of listedIn(page)) {
    const entry: DefaultTheme.SidebarItem = { text: item.title, link: routeOf(item.page) };
    if (posix.basename(item.page) === opening) Object.assign(entry, { collapsed: true, items: sidebar(item.page) });
    if (item.heading && top.at(-1)?.text !== item.heading) top.push({ text: item.heading, collapsed: true, items: [] });
    ((item.heading && top.at(-1)?.items) || top).push(entry);
  }
  return top;
}

// The site has the manual's pages for users. "make site" builds it into web/site/dist.

import { posix } from "node:path";
import { fileURLToPath } from "node:url";
import { defineConfig, type MarkdownRenderer, type Plugin } from "vitepress";
import { copyOnlyCommands } from "../commands";
import { docs, isOnSite, otherPages, repository, routeOf, sidebar } from "../pages";

/** Gives a heading the anchor that GitHub gives it, so that the same links work in both places. */
const slugify = (heading: string) =>
  heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N} _-]/gu, "")
    .replaceAll(" ", "-");

/** Leads each link to a page of the site, or else to the repository. */
function rewriteLinks(md: MarkdownRenderer) {
  md.core.ruler.push("links", ({ tokens, env }) => {
    for (const token of tokens.flatMap((t) => t.children ?? [])) {
      const [file, anchor] = (token.attrGet("href") ?? "").split("#");
      if (!file || file.includes(":")) continue;
      const target = posix.join(posix.dirname(env.relativePath), file);
      const url = isOnSite(target) ? routeOf(target) : repository + posix.join("docs", target);
      token.attrSet("href", anchor ? `${url}#${anchor}` : url);
    }
  });
}

/** The pages are outside of this package, but import its Vue. */
const vueFromHere: Plugin = {
  name: "vue-from-here",
  enforce: "pre",
  resolveId(id, importer) {
    return importer?.startsWith(docs) && /^vue($|\/)/.test(id) ? this.resolve(id, fileURLToPath(import.meta.url)) : null;
  },
};

export default defineConfig({
  title: "Highwater",
  description: "The manual of Highwater, a replacement for Apache Kafka's brokers and controllers",
  base: process.env.SITE_BASE ?? "/",
  srcDir: docs,
  srcExclude: otherPages(),
  outDir: "dist",
  rewrites: (page) => page.replace(/README\.md$/, "index.md"),
  buildConcurrency: 1, // the same pages then give the same search index
  metaChunk: true, // otherwise each page repeats the navigation's data
  markdown: {
    html: false, // placeholders such as <offset> are text
    attrs: { disable: true }, // and so are braces
    linkify: false, // and the URLs of examples
    anchor: { slugify },
    config: rewriteLinks,
    codeTransformers: [copyOnlyCommands],
  },
  vite: { plugins: [vueFromHere] },
  themeConfig: {
    sidebar: sidebar(),
    outline: [2, 3],
    search: {
      provider: "local",
      options: {
        // The browser gets only the text of these functions, so they can use nothing else.
        miniSearch: {
          options: {
            // Leaves out the words of a question, and the usual endings, as highwater docs does.
            processTerm: (term) =>
              /^(an?|the|is|are|do|does|can|i|my|we|how|why|what|which|to|of)$/i.test(term)
                ? null
                : term
                    .toLowerCase()
                    .replace(/(?<=...)(ing|ie[sd]|e[sd]|(?<!s)s|e|y)$/, "")
                    .replace(/(?<=..)([a-z])\1$/, "$1"),
          },
          searchOptions: {
            fuzzy: 0.1,
            boost: { title: 2, titles: 1, text: 1 },
            // A page's beginning counts more than a section.
            boostDocument: (_id, _term, fields) => (Array.isArray(fields?.titles) && fields.titles.length === 0 ? 4 : 1),
          },
        },
      },
    },
  },
});

// A block of the language console has commands after "$ ", each followed by its output. Its button
// copies only the commands.

import type { MarkdownOptions } from "vitepress";

type Transformer = NonNullable<MarkdownOptions["codeTransformers"]>[number];
type Element = Parameters<NonNullable<Transformer["code"]>>[0];
type Content = Element["children"][number];

const prompt = "$ ";

/** Reports whether the next line belongs to a command, as the manual's tests do. */
function goesOn(command: string): boolean {
  const [, end] = command.match(/(?:^|[^<])<<-? ?['"]?(\w+)/) ?? [];
  return end ? !command.endsWith(`\n${end}`) : command.endsWith("\\");
}

const text = (value: string): Content => ({ type: "text", value });
const span = (name: string, ...children: Content[]): Content => ({
  type: "element",
  tagName: "span",
  properties: { class: name },
  children,
});
const notCopied = (value: string) => span("vp-copy-ignore", text(value));

export const copyOnlyCommands: Transformer = {
  code(block) {
    if (this.options.lang !== "console") return;
    let command = "";
    block.children = this.source.split("\n").map((line) => {
      if (goesOn(command)) {
        command += `\n${line}`;
        return span("line", text(`${line}\n`));
      }
      command = line.startsWith(prompt) ? line : "";
      return command ? span("line", notCopied(prompt), text(`${line.slice(prompt.length)}\n`)) : notCopied(`${line}\n`);
    });
  },
};

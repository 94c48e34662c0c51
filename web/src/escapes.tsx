// Makes every character visible that a user's text could hide or use to reorder its neighbours.
// Preact calls the hook for each element, so no page can forget it.

import { type ComponentChild, Fragment, options } from "preact";

// The server sends a byte that is no UTF-8 as this code point plus the byte.
const rawByte = 0x10ff00;

// A joiner between two characters outside of ASCII is a part of their script, or of an emoji.
const hidden = /((?![\t\n]|\r\n|(?<=\P{ASCII})[\u200c\u200d]\P{ASCII})[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}\u{10ff00}-\u{10ffff}])/u;

function escapeOf(character: string): string {
  const code = character.codePointAt(0) ?? 0;
  const byte = code >= rawByte ? code - rawByte : code < 0x80 ? code : undefined;
  return byte === undefined ? `\\u{${code.toString(16)}}` : `\\x${byte.toString(16).padStart(2, "0")}`;
}

function withEscapes(child: ComponentChild): ComponentChild {
  if (Array.isArray(child)) return child.map(withEscapes);
  if (typeof child !== "string" || !hidden.test(child)) return child;
  return child.split(hidden).map((part, i) => (i % 2 ? <span class="escape">{escapeOf(part)}</span> : part));
}

const earlierHook = options.vnode;

options.vnode = (vnode) => {
  const { type, props } = vnode;
  if (type === Fragment || (typeof type === "string" && type !== "textarea")) props.children = withEscapes(props.children);
  earlierHook?.(vnode);
};

// Addresses. All links are relative to the document's base, so that a proxy may add a prefix.

import { useEffect, useState } from "preact/hooks";

export const root = new URL(document.baseURI);

// A relative base would change its meaning with every navigation.
document.querySelector("base")?.setAttribute("href", root.pathname);

export interface Route {
  path: string[];
  query: URLSearchParams;
}

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

function current(): Route {
  return {
    path: location.pathname.slice(root.pathname.length).split("/").filter(Boolean).map(decode),
    query: new URLSearchParams(location.search),
  };
}

export function go(address: string) {
  const url = new URL(address, root);
  if (url.href === location.href)
    dispatchEvent(new Event("changed")); // the page reads again
  else history.pushState(null, "", url);
  dispatchEvent(new PopStateEvent("popstate"));
}

/** Changes one parameter of the address, without a new entry in the history. */
export function setParameter(name: string, value: string) {
  const url = new URL(location.href);
  if (value) url.searchParams.set(name, value);
  else url.searchParams.delete(name);
  history.replaceState(null, "", url);
  dispatchEvent(new PopStateEvent("popstate"));
}

export function useRoute(): Route {
  const [route, setRoute] = useState(current);
  useEffect(() => {
    const update = () => setRoute(current());
    addEventListener("popstate", update);
    return () => removeEventListener("popstate", update);
  }, []);
  return route;
}

document.addEventListener("click", (event) => {
  const link = event.target instanceof Element ? event.target.closest("a") : null;
  if (link?.href.startsWith(root.href) && !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey || event.defaultPrevented)) {
    event.preventDefault();
    go(link.href);
  }
});

export const topicAddress = (name: string) => `topics/${encodeURIComponent(name)}`;

// A group's id may be anything, even "..", so it can't be a part of the path.
export const groupAddress = (id: string) => `groups?${new URLSearchParams({ id })}`;

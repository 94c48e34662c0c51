// The connection to the server.

import { createContext } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import { root } from "./router";
import type { Session } from "./types";

// The token is not a cookie, because browsers send cookies to all ports of a host.
const tokenKey = `highwater-console ${root.pathname}`;
const needsLogin = 428;

export const SessionContext = createContext<Session | null>(null);

export function useSession(): Session {
  const session = useContext(SessionContext);
  if (!session) throw new Error("a page needs a session");
  return session;
}

/** Remembers the token of a session, or forgets it. */
export function setToken(token: string | null) {
  if (token) localStorage.setItem(tokenKey, token);
  else localStorage.removeItem(tokenKey);
  dispatchEvent(new Event("session"));
}

export const currentToken = () => localStorage.getItem(tokenKey);

// Another tab has logged in or out. A key of null means that the whole storage was cleared.
addEventListener("storage", ({ key }) => (key === tokenKey || key === null) && dispatchEvent(new Event("session")));

export class Refusal extends Error {}
class ProxyError extends Error {}

const request = (path: string, init: RequestInit) =>
  fetch(new URL(`console/api/${path}`, root), { ...init, headers: { "Highwater-Console": currentToken() ?? "none" } });

const quietMs = 5000;
const probeMs = 10_000;

/** Waits for an answer as long as the server gives other ones. A host that hangs closes no connection. */
async function unlessSilent<T>(answer: Promise<T>): Promise<T> {
  let probing = 0;
  const silence = new Promise<never>((_, reject) => {
    probing = window.setInterval(() => request("session", { signal: AbortSignal.timeout(probeMs) }).catch(reject), quietMs);
  });
  return Promise.race([answer, silence]).finally(() => clearInterval(probing));
}

async function send(path: string, init: RequestInit = {}): Promise<Response> {
  const givenUp = new AbortController();
  const signal = AbortSignal.any([givenUp.signal, init.signal ?? givenUp.signal]);
  const response = await unlessSilent(request(path, { ...init, signal })).catch((error) => {
    givenUp.abort();
    throw error;
  });
  if (response.ok) return response;
  if (response.status === needsLogin) dispatchEvent(new Event("session"));
  const fromUs = response.headers.get("Content-Type")?.startsWith("text/plain");
  throw fromUs ? new Refusal((await response.text()).trim()) : new ProxyError(`a proxy answers with status ${response.status}`);
}

export async function get<T>(path: string): Promise<T> {
  return (await send(path)).json();
}

export async function post<T>(path: string, body: object): Promise<T> {
  return (await send(path, { method: "POST", body: JSON.stringify(body) })).json();
}

/** Begins a session with the console's own token. The browser keeps only the session. */
export async function logInWithToken(token: string) {
  setToken((await post<{ token: string }>("login", { token })).token);
}

/** Uses the token at the end of the address that highwater dev prints, and removes it from there. */
export async function logInFromAddress() {
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (!token) return;
  history.replaceState(null, "", location.pathname + location.search);
  await logInWithToken(token).catch(() => {}); // the pages ask for a token where they need it
}

/** Returns an error as a sentence. */
export function describe(error: unknown): string {
  return sentence(error instanceof Refusal || error instanceof ProxyError ? error.message : "the console's server doesn't answer");
}

function sentence(text: string): string {
  return text.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()) + (/[.!?]$/.test(text) ? "" : ".");
}

/** The last data of a view. With an error, it may be outdated. */
export interface Watched<T> {
  data?: T;
  error?: string;
  /** The cluster's role, if it is in a pair. */
  role?: string;
  /** Why the cluster takes no changes in that role. */
  refusal?: string;
}

async function readEvents<T>(path: string, signal: AbortSignal, onEvent: (event: Watched<T>) => void) {
  const reader = (await send(path, { signal })).body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  const read = () => reader && unlessSilent(reader.read());
  for (let chunk = await read(); chunk && !chunk.done; chunk = await read()) {
    const events = (rest + chunk.value).split("\n\n");
    rest = events.pop() ?? "";
    for (const text of events.filter((text) => text.startsWith("data: "))) {
      const event: Watched<T> = JSON.parse(text.slice(6));
      onEvent({ ...event, error: event.error && sentence(event.error) });
    }
  }
}

/** Follows a view. A hidden tab closes its stream, so that it costs the node nothing. */
export function useWatch<T>(view: string, parameters: Record<string, string> = {}, paused = false): Watched<T> {
  const path = `watch/${view}?${new URLSearchParams(parameters)}`;
  const [state, setState] = useState<Watched<T> & { path?: string }>({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    const again = () => setRound(round + 1);
    const abort = new AbortController();
    const { signal } = abort;
    const update = (event: Watched<T>) =>
      setState((old) => ({ ...event, path, data: event.data ?? (old.path === path ? old.data : undefined) }));
    let timer = 0;
    document.addEventListener("visibilitychange", again, { signal });
    addEventListener("changed", again, { signal });
    if (!document.hidden && !paused) {
      readEvents(path, signal, update)
        .catch((error) => signal.aborted || update({ error: describe(error) }))
        .then(() => {
          if (!signal.aborted) timer = window.setTimeout(again, 2000);
        });
    }
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [path, paused, round]);
  return state.path === path ? state : {};
}

/** Reads a view until its last data or its first error. It returns a function that cancels it. */
export function readOnce<T>(
  view: string,
  parameters: Record<string, string>,
  isLast: (data: T) => boolean,
  onEvent: (event: Watched<T>) => void,
) {
  const abort = new AbortController();
  const deliver = (event: Watched<T>) => {
    if (abort.signal.aborted) return;
    if (!event.data || isLast(event.data)) abort.abort();
    onEvent(event);
  };
  readEvents(`watch/${view}?${new URLSearchParams(parameters)}`, abort.signal, deliver).then(
    () => deliver({ error: "The connection to the console's server has ended." }),
    (error) => deliver({ error: describe(error) }),
  );
  return () => abort.abort();
}

/** Changes the cluster, confirms that, and makes the page read it again. */
export async function change(step: object) {
  try {
    dispatchEvent(new CustomEvent("done", { detail: await post<string>("do", step) }));
  } catch (error) {
    if (error instanceof Refusal) throw error;
    throw new Refusal(`The outcome is unknown, so look before you try again. The change may have been made. ${describe(error)}`);
  } finally {
    setTimeout(() => dispatchEvent(new Event("changed")), 150); // the brokers learn of it after the controller
  }
}

const retryMs = 3000;

/** Asks again and again, because a browser has only six connections for all streams to a host. */
export function usePoll<T>(view: string, parameters: Record<string, string>, pauseAfter: (data: T) => number): Watched<T> {
  const [state, setState] = useState<Watched<T>>({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    const again = () => setRound(round + 1);
    let timer = 0;
    const update = ({ data, error }: Watched<T>) => {
      setState((old) => ({ data: data ?? old.data, error }));
      timer = window.setTimeout(again, data ? pauseAfter(data) : retryMs);
    };
    const cancel = document.hidden ? undefined : readOnce(view, parameters, () => true, update);
    document.addEventListener("visibilitychange", again);
    return () => {
      document.removeEventListener("visibilitychange", again);
      cancel?.();
      clearTimeout(timer);
    };
  }, [view, JSON.stringify(parameters), round]);
  return state;
}

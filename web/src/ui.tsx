// Small parts that several pages share.

import type { ComponentChildren as Children } from "preact";
import { useEffect, useState } from "preact/hooks";
import { usePoll, useSession, type Watched } from "./api";
import { many } from "./format";
import { setParameter } from "./router";
import type { Problem, State } from "./types";

export type Tone = "good" | "info" | "warn" | "bad" | "plain";

export function Badge({ tone, children }: { tone: Tone; children: Children }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

const states: Record<State, [Tone, string]> = {
  0: ["good", "Healthy"],
  1: ["info", "Copying"],
  2: ["warn", "Under-replicated"],
  3: ["plain", "Unknown"],
  4: ["bad", "Refusing writes"],
  5: ["bad", "Offline"],
};

export const stateName = (state: State) => states[state][1];

export function StateBadge({ state }: { state: State }) {
  return <Badge tone={states[state][0]}>{stateName(state)}</Badge>;
}

interface PageProps<T> {
  title: string;
  about?: string;
  parent?: [address: string, title: string];
  actions?: Children;
  /** Shown also without data. */
  top?: Children;
  /** Its data doesn't depend on the controllers. */
  live?: boolean;
  watched: Watched<T>;
  children: (data: T) => Children;
}

export function Page<T>({ title, about, parent, actions, top, live, watched: { data, error, role }, children }: PageProps<T>) {
  const { cluster } = useSession();
  useEffect(() => {
    document.title = `${title} · ${cluster} · Highwater`;
  }, [title, cluster]);
  return (
    <>
      <p class="cluster muted">
        Cluster {cluster}
        {role && ` · ${role}`}
      </p>
      <header class="page">
        <div>
          {parent && (
            <a class="parent" href={parent[0]}>
              {parent[1]}
            </a>
          )}
          <h1>{title}</h1>
          {about && <p class="muted">{about}</p>}
        </div>
        {actions && <div class="buttons">{actions}</div>}
      </header>
      {top}
      {error && (
        <p class={`notice bad ${data ? "stale" : ""}`} role="alert">
          {error} {data && "What you see below may be outdated."}
        </p>
      )}
      {data && !live && (typeof data === "object" && "outdated" in data ? !!data.outdated && <Outdated /> : <OutdatedWithoutMajority />)}
      {data
        ? children(data)
        : !error && (
            <p class="empty" role="status">
              Asking the cluster …
            </p>
          )}
    </>
  );
}

/** The style sheet marks every sign of health, and every empty list, on a page that has this notice. */
function Outdated() {
  return (
    <p class="outdated" role="status">
      This page may be outdated. <a href="quorum">No active controller answers</a>, so the brokers only repeat what they have last heard.
    </p>
  );
}

/** Without a majority, the answer takes several timeouts. A page says that it is waiting for it. */
const usualAnswerMs = 3000;

function OutdatedWithoutMajority() {
  const [late, setLate] = useState(false);
  useEffect(() => {
    const timer = setTimeout(setLate, usualAnswerMs, true);
    return () => clearTimeout(timer);
  }, []);
  const { data } = usePoll<{ outdated: boolean; denied: boolean }>("majority", {}, (m) => (m.denied ? 60_000 : 5000));
  if (data) return data.outdated ? <Outdated /> : null;
  return late ? (
    <p class="outdated" role="status">
      This page may be outdated. The active controller hasn't answered yet.
    </p>
  ) : null;
}

export function Headline({ tone, text }: { tone: Tone; text: string }) {
  return (
    <p class={`headline ${tone}`} role="status">
      {text}
    </p>
  );
}

export function Card({ title, aside, children }: { title: string; aside?: Children; children: Children }) {
  return (
    <section class="card">
      <header>
        <h2>{title}</h2>
        {aside}
      </header>
      {children}
    </section>
  );
}

export function Stat({
  label,
  value,
  tone,
  detail,
  href,
}: {
  label: string;
  value: Children;
  tone?: Tone;
  detail?: Children;
  href?: string;
}) {
  const content = (
    <>
      <span class="label">{label}</span>
      <strong class={tone}>{value}</strong>
      {detail && <span class="muted">{detail}</span>}
    </>
  );
  return href ? (
    <a class="stat" href={href}>
      {content}
    </a>
  ) : (
    <div class="stat">{content}</div>
  );
}

export function Notes({ notes }: { notes: string[] }) {
  return (
    <>
      {[...new Set(notes)]
        .filter(Boolean)
        .slice(0, 5)
        .map((note) => (
          <p key={note} class="notice warn">
            {note}
          </p>
        ))}
    </>
  );
}

/** Says in one notice why a list may lack some of its rows. */
export function Gaps({ what, reasons }: { what: string; reasons: string[] }) {
  if (reasons.length === 0) return null;
  return (
    <div class="notice warn">
      <strong>{what} may be missing.</strong>
      <ul>
        {reasons.slice(0, 5).map((reason) => (
          <li key={reason}>{reason}</li>
        ))}
        {reasons.length > 5 && <li>and {reasons.length - 5} more</li>}
      </ul>
    </div>
  );
}

/** The text of a list without rows. If a part could not be read, the list is not known to be empty. */
export const emptyOrUnknown = (gaps: string[], empty: string) => (gaps.length > 0 ? "Unknown, because the answer is incomplete." : empty);

/** The title of a list that may lack rows. */
export function counted(gaps: string[], n: number, what: string): string {
  if (gaps.length === 0) return many(n, what);
  return n > 0 ? `At least ${many(n, what)}` : `An unknown number of ${what}s`;
}

export function Meter({ share, label, tone = "info" }: { share: number; label: string; tone?: Tone }) {
  return (
    <span class={`meter ${tone}`} role="img" aria-label={label}>
      <span style={{ width: `${Math.min(Math.max(share || 0, 0), 1) * 100}%` }} />
    </span>
  );
}

/** A search field whose text is the parameter q of the address. */
export function Search({ label, query }: { label: string; query: URLSearchParams }) {
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={query.get("q") ?? ""}
      onInput={(e) => setParameter("q", e.currentTarget.value)}
    />
  );
}

export const matches = (query: URLSearchParams, ...texts: string[]) =>
  texts
    .join(" ")
    .toLowerCase()
    .includes((query.get("q") ?? "").trim().toLowerCase());

export function Switch({ label, name, query }: { label: string; name: string; query: URLSearchParams }) {
  return (
    <label class="switch">
      <input type="checkbox" checked={query.has(name)} onChange={(e) => setParameter(name, e.currentTarget.checked ? "1" : "")} /> {label}
    </label>
  );
}

/** Shows text between backticks as code. */
export function Prose({ text }: { text: string }) {
  return <>{text.split("`").map((part, i) => (i % 2 ? <code key={part}>{part}</code> : part))}</>;
}

export function Answer({ problem, link }: { problem: Problem; link?: boolean }) {
  return (
    <section class={`card answer ${problem.harms ? "bad" : problem.state === 1 ? "info" : "warn"}`}>
      <h2>{problem.title}</h2>
      <dl>
        {problem.partitions && (
          <>
            <dt>Where</dt>
            <dd>{link ? <a href="partitions?problems=1">{problem.partitions}</a> : problem.partitions}</dd>
          </>
        )}
        {problem.causes.length > 0 && <dt>Why</dt>}
        {problem.causes.map((cause) => (
          <dd key={cause}>
            <Prose text={cause} />
          </dd>
        ))}
        {problem.advice && (
          <>
            <dt>What to do</dt>
            <dd>{problem.advice}</dd>
          </>
        )}
      </dl>
    </section>
  );
}

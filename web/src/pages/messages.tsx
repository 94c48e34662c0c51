import { useEffect, useState } from "preact/hooks";
import { usePoll, useSession, useWatch } from "../api";
import { Dialog, Field, IfAllowed } from "../dialog";
import { count, localTime, moment, size } from "../format";
import { go, topicAddress } from "../router";
import { type Column, Table } from "../table";
import type { Fate, Message, Messages, Payload } from "../types";
import { Badge, Card, emptyOrUnknown, Notes, Page, type Tone } from "../ui";
import { WriteRecord } from "./message_write";
import { Tabs } from "./topic";

const mostLive = 100;
const place = (m: Message) => `${m.partition}:${m.offset}`;

/** A record of a live stream, with the number of offsets just before it that the page doesn't show. */
type Shown = Message & { leftOut?: number };

/** Adds the new records of a live stream to those before. The newest comes first. */
function useTail(data: Messages | undefined): Shown[] {
  const [{ tail }, setState] = useState<{ tail: Message[]; topicId?: string }>({ tail: [] });
  useEffect(() => {
    const fresh = new Set(data?.messages.map(place));
    setState((old) => {
      const earlier = old.topicId === data?.topicId ? old.tail.filter((m) => !fresh.has(place(m))) : [];
      return { tail: [...[...(data?.messages ?? [])].reverse(), ...earlier].slice(0, mostLive), topicId: data?.topicId };
    });
  }, [data]);
  return tail.map((m, i) => {
    const before = tail.slice(i + 1).find((older) => older.partition === m.partition);
    return { ...m, leftOut: before && m.offset - before.offset - 1 };
  });
}

function Preview({ payload }: { payload: Payload | null }) {
  if (!payload) return <span class="muted">null</span>;
  return (
    <code class="preview">
      {payload.binary && <Badge tone="plain">hex</Badge>} <bdi>{payload.text.slice(0, 200)}</bdi>
    </code>
  );
}

const fates: Record<Fate, [tone: Tone, label: string, meaning: string]> = {
  aborted: ["bad", "Aborted", "Its transaction was aborted. Consumers with read_committed never get this record."],
  open: ["warn", "Open transaction", "Its transaction is still open. Consumers with read_committed get this record only after a commit."],
  held: ["info", "Held back", "Consumers with read_committed get this record when an older transaction has ended."],
  unknown: [
    "warn",
    "Outcome unknown",
    "Consumers with read_committed don't get this record while an older transaction is open. Its own transaction may have been aborted.",
  ],
};

function FateBadge({ fate }: { fate: Fate }) {
  const [tone, label] = fates[fate];
  return <Badge tone={tone}>{label}</Badge>;
}

export const recordColumns = (show: (m: Message) => void): Column<Shown>[] => [
  { title: "Partition", number: true, width: 11, cell: (m) => m.partition },
  {
    title: "Offset",
    width: 24, // also for a label
    number: true,
    cell: (m) => (
      <>
        {(m.leftOut ?? 0) > 0 && <Badge tone="warn">after {count(m.leftOut)} left out</Badge>} {m.fate && <FateBadge fate={m.fate} />}{" "}
        <button type="button" class="link" aria-label={`Show offset ${m.offset} of partition ${m.partition}`} onClick={() => show(m)}>
          {m.offset}
        </button>
      </>
    ),
  },
  { title: "Key", width: 20, cell: (m) => !m.marker && <Preview payload={m.key} /> },
  {
    title: "Value",
    width: 34,
    cell: (m) =>
      m.marker ? <Badge tone={m.marker === "ABORT" ? "warn" : "info"}>{m.marker} marker</Badge> : <Preview payload={m.value} />,
  },
  { title: "Time", number: true, width: 23, cell: (m) => <span class="muted">{moment(m.time)}</span> },
];

export function MessagesPage({ name, query }: { name: string; query: URLSearchParams }) {
  const parameters: Record<string, string> = { topic: name };
  for (const key of ["partition", "offset", "offsets", "time"]) {
    const value = query.get(key);
    if (value) parameters[key] = value;
  }
  const live = !(parameters.offset || parameters.offsets || parameters.time);
  const [paused, setPaused] = useState(false);
  const [open, setOpen] = useState<Message | "write">();
  const watched = useWatch<Messages>("messages", parameters, paused && live);
  const tail = useTail(watched.data);
  const close = () => setOpen(undefined);
  const { write } = useSession();
  const address = (more: Record<string, string>) => {
    setPaused(false);
    const search = `${new URLSearchParams(Object.entries(more).filter(([, value]) => value))}`;
    return `${topicAddress(name)}/messages${search && `?${search}`}`;
  };
  return (
    <>
      <Page
        title={name}
        parent={["topics", "Topics"]}
        watched={watched}
        actions={
          write && (
            <button type="button" class="primary" onClick={() => setOpen("write")}>
              Write a record
            </button>
          )
        }
        top={
          <>
            <Tabs name={name} current="messages" />
            <Seek key={`${query}`} parameters={parameters} show={(more) => go(address(more))} />
          </>
        }
      >
        {(page) => (
          <>
            <Notes notes={page.notes} />
            <Card
              title={live ? "The newest records" : "Records, the oldest first"}
              aside={
                <div class="buttons">
                  {live && !paused && !watched.error && <Badge tone="good">{page.skipped ? "Live, leaving some out" : "Live"}</Badge>}
                  {live && (
                    <button type="button" onClick={() => setPaused(!paused)}>
                      {paused ? "Continue" : "Pause"}
                    </button>
                  )}
                  {page.next && (
                    <button type="button" onClick={() => go(address({ partition: parameters.partition ?? "", offsets: page.next }))}>
                      Next page
                    </button>
                  )}
                </div>
              }
            >
              <Table
                label="Table of records"
                rows={live ? tail : page.messages}
                columns={recordColumns(setOpen)}
                empty={emptyOrUnknown(page.notes, live ? "No records yet. New ones appear here." : "There are no records from there on.")}
              />
              {live && tail.some((m) => m.fate) && <p class="legend muted">A label says what was known when its record appeared here.</p>}
            </Card>
          </>
        )}
      </Page>
      {open === "write" && (
        <IfAllowed watched={watched} step={{ action: "produce", topic: name }} onClose={close}>
          <WriteRecord topic={name} onClose={close} />
        </IfAllowed>
      )}
      {typeof open === "object" && <Details topic={name} message={open} onClose={close} />}
    </>
  );
}

function Seek({ parameters, show }: { parameters: Record<string, string>; show: (parameters: Record<string, string>) => void }) {
  const [from, setFrom] = useState(parameters.time ? "time" : parameters.offset || parameters.offsets ? "offset" : "live");
  const submit = (form: FormData) => {
    const time = form.get("time");
    show({
      partition: `${form.get("partition")}`,
      offset: `${form.get("offset") ?? ""}`,
      time: time ? `${Math.max(new Date(`${time}`).getTime(), 0)}` : "",
    });
  };
  return (
    <form
      class="seek"
      onSubmit={(e) => {
        e.preventDefault();
        submit(new FormData(e.currentTarget));
      }}
    >
      <Field label="Partition">
        <input name="partition" type="number" min="0" placeholder="All" defaultValue={parameters.partition} />
      </Field>
      <Field label="From">
        <select value={from} onChange={(e) => setFrom(e.currentTarget.value)}>
          <option value="live">The end, live</option>
          <option value="offset">An offset</option>
          <option value="time">A time</option>
        </select>
      </Field>
      {from === "offset" && (
        <Field label="Offset">
          <input name="offset" type="number" min="0" required defaultValue={parameters.offset ?? "0"} />
        </Field>
      )}
      {from === "time" && (
        <Field label="Local time">
          <input
            name="time"
            type="datetime-local"
            step="1"
            required
            defaultValue={localTime(Number(parameters.time ?? Date.now() - 3600e3))}
          />
        </Field>
      )}
      <button type="submit">Show</button>
    </form>
  );
}

/** Indents JSON without parsing its numbers, which would round long ones. */
function indent(text: string): string {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, 20))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") depth++;
    if (token === "}" || token === "]") depth--;
    return "{[,".includes(token) ? token + line() : "}]".includes(token) ? line() + token : token === ":" ? ": " : token.trim();
  });
}

const partOf = (p: Payload) => (p.from > 0 ? `, only a part from byte ${count(p.from)} on` : p.cut ? ", only the beginning" : "");

function Whole({ label, payload: p }: { label: string; payload: Payload | null }) {
  return (
    <div class="field">
      <span>
        {label} <span class="muted">{p ? `${size(p.size)}${p.binary ? ", in hex" : ""}${partOf(p)}` : "null"}</span>
      </span>
      {p && p.size > 0 && <pre>{p.binary ? p.text.replace(/../g, "$& ") : indent(p.text)}</pre>}
    </div>
  );
}

/** Follows a record whose transaction, or an older one, has not ended. */
function CurrentFate({ topic, message: m }: { topic: string; message: Message }) {
  const { data } = usePoll<Messages>("messages", { topic, partition: `${m.partition}`, offset: `${m.offset}` }, () => 2000);
  const { fate } = data?.messages.find((now) => now.offset === m.offset) ?? m;
  const [tone, , meaning] = fate ? fates[fate] : ["good", "", "Consumers with read_committed get this record now."];
  return <p class={`notice ${tone}`}>{meaning}</p>;
}

export function Details({ topic, message: m, onClose }: { topic: string; message: Message; onClose: () => void }) {
  return (
    <Dialog title={`Offset ${m.offset} of partition ${m.partition}`} onClose={onClose}>
      <p class="muted">
        {moment(m.time)} · leader epoch {m.epoch} · compression {m.codec}
        {m.producer >= 0 && ` · producer ${m.producer}`}
        {m.transactional && " · in a transaction"}
      </p>
      {m.fate && <CurrentFate topic={topic} message={m} />}
      <Whole label="Key" payload={m.key} />
      <Whole label="Value" payload={m.value} />
      {[...m.headers.entries()].map(([i, h]) => (
        <Whole key={i} label={`Header ${h.key?.text}`} payload={h.value} />
      ))}
      {m.headerCount > m.headers.length && <p class="muted">and {count(m.headerCount - m.headers.length)} more headers</p>}
    </Dialog>
  );
}

import { useEffect, useRef, useState } from "preact/hooks";
import { readOnce, type Watched } from "../api";
import { Field } from "../dialog";
import { count, localTime, many } from "../format";
import { go, topicAddress } from "../router";
import { Table } from "../table";
import type { Found, Message } from "../types";
import { Card, Meter, Notes, Page } from "../ui";
import { Details, recordColumns } from "./messages";
import { Tabs } from "./topic";

export function SearchPage({ name, query }: { name: string; query: URLSearchParams }) {
  const [round, setRound] = useState(0);
  const begin = (parameters: URLSearchParams) => {
    setRound(round + 1); // the same search may find more now
    go(`${topicAddress(name)}/search?${parameters}`);
  };
  return (
    <Page title={name} parent={["topics", "Topics"]} top={<Tabs name={name} current="search" />} watched={{ data: query }}>
      {() => (
        <>
          <Question key={`${query}`} query={query} begin={begin} />
          {query.get("text") ? (
            <Results key={`${round} ${query}`} parameters={{ ...Object.fromEntries(query), topic: name }} />
          ) : (
            <p class="empty">A search reads the records slowly, so that applications don't notice. A short range of time helps.</p>
          )}
        </>
      )}
    </Page>
  );
}

function Question({ query, begin }: { query: URLSearchParams; begin: (parameters: URLSearchParams) => void }) {
  const submit = (form: FormData) => {
    const parameters = new URLSearchParams({ by: `${form.get("by")}`, text: `${form.get("text")}` });
    const time = (name: string) => Math.max(new Date(`${form.get(name)}`).getTime(), 0);
    if (form.get("from")) parameters.set("from", `${time("from")}`);
    if (form.get("until")) parameters.set("until", `${time("until") + 999}`); // all of that second
    if (form.get("unordered")) parameters.set("unordered", "1");
    begin(parameters);
  };
  const [by, setBy] = useState(query.get("by") ?? "text");
  const shown = (name: string) => (query.get(name) ? localTime(Number(query.get(name))) : "");
  return (
    <form
      class="seek"
      onSubmit={(e) => {
        e.preventDefault();
        submit(new FormData(e.currentTarget));
      }}
    >
      <Field label="Find records">
        <select name="by" value={by} onChange={(e) => setBy(e.currentTarget.value)}>
          <option value="text">That contain</option>
          <option value="key">With the key</option>
          <option value="header">With the header</option>
        </select>
      </Field>
      <Field label="Text">
        <input
          name="text"
          required
          maxLength={1000}
          placeholder={by === "header" ? "name, or name=value" : ""}
          defaultValue={query.get("text") ?? ""}
        />
      </Field>
      <Field label="From">
        <input name="from" type="datetime-local" step="1" defaultValue={shown("from")} />
      </Field>
      <Field label="Until">
        <input name="until" type="datetime-local" step="1" defaultValue={shown("until")} />
      </Field>
      <button type="submit" class="primary">
        Search
      </button>
      <label class="switch">
        <input name="unordered" type="checkbox" defaultChecked={query.has("unordered")} /> Timestamps may be out of order
      </label>
    </form>
  );
}

/** Adds a page to those before it. A search that goes on knows only the offsets that were left. */
function joined(old: Found | undefined, page: Found): Found {
  if (!old) return page;
  return {
    ...page,
    messages: [...old.messages, ...page.messages],
    notes: [...old.notes, ...page.notes],
    total: Math.max(old.total, page.total),
  };
}

function useSearch(parameters: Record<string, string>) {
  const [state, setState] = useState<Watched<Found> & { running: boolean }>({ running: true });
  const stop = useRef(() => {});
  const run = (from?: Found) => {
    setState({ data: from, running: true });
    stop.current = readOnce<Found>(
      "search",
      from ? { ...parameters, partition: `${from.partition}`, offset: `${from.offset}` } : parameters,
      (page) => page.ended,
      ({ data, error }) => setState((old) => ({ data: data ? joined(old.data, data) : old.data, error, running: data?.ended === false })),
    );
  };
  useEffect(() => {
    run();
    return () => stop.current();
  }, []);
  const cancel = () => {
    stop.current();
    setState((old) => ({ ...old, running: false }));
  };
  return { ...state, cancel, goOn: () => run(state.data) };
}

function progressOf(found: Found | undefined, running: boolean): string {
  if (!found) return running ? "Looking for the offsets …" : "Nothing was searched.";
  if (found.left === 0)
    return found.notes.length > 0 ? "Some records could not be searched." : `Searched all ${many(found.total, "offset")}.`;
  return `${running ? "Searched" : "Stopped after"} ${count(found.total - found.left)} of ${many(found.total, "offset")}.`;
}

function Results({ parameters }: { parameters: Record<string, string> }) {
  const { data: found, error, running, cancel, goOn } = useSearch(parameters);
  const [open, setOpen] = useState<Message>();
  const messages = found?.messages ?? [];
  const finished = found?.left === 0;
  const failure = error && (
    <p class="notice bad" role="alert">
      {error}
    </p>
  );
  if (failure && !found) return failure; // there is no place from which to search on
  return (
    <>
      {failure}
      <Notes notes={found?.notes ?? []} />
      <Card
        title={found ? `${many(messages.length, "record")} found` : "Records"}
        aside={
          <div class="buttons">
            <span class="muted">{progressOf(found, running)}</span>
            {found && !finished && <Meter label="Progress of the search" share={1 - found.left / found.total} />}
            {!finished && (
              <button type="button" onClick={running ? cancel : goOn}>
                {running ? "Cancel" : "Search on"}
              </button>
            )}
          </div>
        }
      >
        <Table
          label="Table of records"
          rows={messages}
          columns={recordColumns(setOpen)}
          empty={finished ? (found.notes.length > 0 ? "None in the records that were searched." : "None was found.") : "None so far."}
        />
        {messages.some((m) => m.fate) && <p class="legend muted">Consumers with read_committed have not seen the records with a label.</p>}
        {parameters.until && !parameters.unordered && (
          <p class="legend muted">The search of a partition ends at its first record that is two minutes newer than the range.</p>
        )}
      </Card>
      {open && <Details topic={parameters.topic ?? ""} message={open} onClose={() => setOpen(undefined)} />}
    </>
  );
}

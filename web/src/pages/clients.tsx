import { useState } from "preact/hooks";
import { usePoll, useWatch, type Watched } from "../api";
import { Dialog, Field, Pending } from "../dialog";
import { count, duration, firstFew, many, size } from "../format";
import { go, groupAddress, topicAddress } from "../router";
import { type Column, numberColumn, Table, textColumn } from "../table";
import type { Client, Clients, Use } from "../types";
import { Badge, Card, counted, emptyOrUnknown, Notes, Page } from "../ui";
import { Tabs } from "./topic";

const rate = (bytes: number | null | undefined) => `${size(Math.round(bytes ?? 0))}/s`;
const ago = (ms: number | null | undefined) => (ms && ms >= 2000 ? `${duration(ms)} ago` : "just now");
const nameOf = (c: Client) => c.clientId || "(no id)";

function Trouble({ client: c }: { client: Client }) {
  if (c.refusedVersions) return <Badge tone="bad">Refused</Badge>;
  if (c.perSecond.throttledMs) return <Badge tone="warn">Throttled</Badge>;
  if (c.perSecond.errors) return <Badge tone="warn">Errors</Badge>;
  if (c.oldVersions) return <Badge tone="info">Old</Badge>;
  return <span class="muted">{c.connections > 0 ? "Connected" : "Gone"}</span>;
}

const sameClient = (a: Client, b: Client) =>
  a.clientId === b.clientId && a.user === b.user && a.address === b.address && a.listener === b.listener && a.software === b.software;

function ClientTable({ label, rows, columns, empty }: { label: string; rows: Client[]; columns: Column<Client>[]; empty: string }) {
  const [open, setOpen] = useState<Client>();
  const current = rows.find((c) => open && sameClient(c, open));
  const name: Column<Client> = {
    title: "Client",
    cell: (c) => (
      <button type="button" class="link name" onClick={() => setOpen(c)}>
        <bdi>{nameOf(c)}</bdi>
      </button>
    ),
    order: nameOf,
    width: 28,
  };
  return (
    <>
      <Table<Client>
        label={label}
        rows={rows}
        empty={empty}
        columns={[
          name,
          ...columns,
          { title: "State", cell: (c) => <Trouble client={c} /> },
          textColumn("User", (c) => c.user, 22),
          textColumn("Address", (c) => c.address, 18),
        ]}
      />
      {open && <Details client={current ?? open} outdated={!current} onClose={() => setOpen(undefined)} />}
    </>
  );
}

function Uses({ title, uses, address }: { title: string; uses?: Use[]; address?: (name: string) => string }) {
  if (!uses) return null;
  const columns: Column<Use>[] = [
    { title, cell: (u) => <bdi>{address ? <a href={address(u.name)}>{u.name}</a> : u.name}</bdi> },
    numberColumn("Last", (u) => u.agoMs, ago),
  ];
  if (address === topicAddress) columns.push(numberColumn("Rate", (u) => u.bytesPerSecond, rate));
  return <Table label={title} rows={uses} columns={columns} empty="" />;
}

function Details({ client: c, outdated, onClose }: { client: Client; outdated: boolean; onClose: () => void }) {
  return (
    <Dialog title={nameOf(c)} onClose={onClose}>
      {outdated && <p class="notice warn">The client is no longer in the list, so this is outdated.</p>}
      <p class="muted">
        <bdi>{c.user}</bdi> at {c.address} · {c.software ?? "unknown software"} · {many(c.connections, "connection")} on {c.listener} ·
        brokers {c.brokers.join(", ")} · last request {ago(c.idleMs)}
      </p>
      {!!c.perSecond.throttledMs && (
        <p class="notice warn">Quotas make it pause for {count(Math.round(c.perSecond.throttledMs))} ms a second.</p>
      )}
      <Uses title="Writes" uses={c.writes} address={topicAddress} />
      <Uses title="Reads" uses={c.reads} address={topicAddress} />
      <Uses title="Groups" uses={c.groups} address={groupAddress} />
      <Uses title="Last error" uses={c.lastError && [c.lastError]} />
      <Uses title="Versions that Kafka 4 refuses" uses={c.oldVersions} />
      <Uses title="Refused versions" uses={c.refusedVersions} />
    </Dialog>
  );
}

function Coverage({ page }: { page: Clients }) {
  return (
    <p class="muted">
      {page.total > page.clients.length && `These are the ${page.clients.length} busiest. `}
      Brokers remember a client for an hour. {page.young.slice(0, 3).join(" ")}
    </p>
  );
}

function Filters({ query }: { query: URLSearchParams }) {
  const given = (name: string) => query.get(name) ?? "";
  return (
    <form
      class="seek"
      onSubmit={(e) => {
        e.preventDefault();
        const filled = [...new FormData(e.currentTarget)].filter(([, value]) => value);
        go(`clients?${new URLSearchParams(filled.map(([name, value]) => [name, `${value}`]))}`);
      }}
    >
      <Field label="Id, user or address">
        <input name="q" defaultValue={given("q")} />
      </Field>
      <Field label="Group">
        <input name="group" placeholder="All" defaultValue={given("group")} />
      </Field>
      <Field label="Broker">
        <input name="broker" type="number" min="0" placeholder="All" defaultValue={given("broker")} />
      </Field>
      <button type="submit">Show</button>
      <label class="switch">
        <input name="old" type="checkbox" defaultChecked={query.has("old")} /> Only old versions
      </label>
    </form>
  );
}

const trafficColumns: Column<Client>[] = [
  numberColumn("Sends", (c) => c.perSecond.bytesIn, rate),
  numberColumn("Receives", (c) => c.perSecond.bytesOut, rate),
  numberColumn("Requests/s", (c) => Math.ceil(c.perSecond.requests ?? 0), count),
];

export function ClientList({ query }: { query: URLSearchParams }) {
  return (
    <Page
      title="Clients"
      about="Who uses the cluster, the busiest first. Rates cover the last 10 to 20 seconds."
      watched={useWatch<Clients>("clients", Object.fromEntries(query))}
      top={<Filters key={`${query}`} query={query} />}
    >
      {(page) => (
        <>
          <Notes notes={page.notes} />
          <Card title={counted(page.notes, page.total, "client") + (query.get("broker") ? ` of broker ${query.get("broker")}` : "")}>
            <ClientTable
              label="Table of clients"
              rows={page.clients}
              columns={trafficColumns}
              empty={emptyOrUnknown(page.notes, "No client matches.")}
            />
          </Card>
          <Coverage page={page} />
        </>
      )}
    </Page>
  );
}

export function TopicClients({ name }: { name: string }) {
  const watched = useWatch<Clients>("clients", { topic: name });
  return (
    <Page title={name} parent={["topics", "Topics"]} watched={watched} top={<Tabs name={name} current="clients" />}>
      {(page) => (
        <>
          <Notes notes={page.notes} />
          {(["writes", "reads"] as const).map((use) => (
            <Card
              key={use}
              title={`Who ${use}`}
              aside={use === "reads" && <a href={`groups?${new URLSearchParams({ q: name })}`}>Its groups</a>}
            >
              <ClientTable
                label={`Table of who ${use}`}
                rows={page.clients.filter((c) => c[use])}
                columns={[
                  numberColumn("Rate", (c) => c[use]?.[0]?.bytesPerSecond, rate),
                  numberColumn("Last", (c) => c[use]?.[0]?.agoMs, ago),
                ]}
                empty={emptyOrUnknown(page.notes, "Nobody that the brokers remember.")}
              />
            </Card>
          ))}
          <Coverage page={page} />
        </>
      )}
    </Page>
  );
}

/** Asks once who uses a topic. */
export function useTopicUsers(topic: string): Watched<Clients> {
  return usePoll<Clients>("clients", { topic }, () => 3000);
}

export function TopicUsers({ users: { data: page, error } }: { users: Watched<Clients> }) {
  if (!page) return <Pending error={error && `Its clients are unknown. ${error}`} />;
  const using = (use: "writes" | "reads") =>
    firstFew(page.clients.filter((c) => c[use]).map((c) => `${nameOf(c)} at ${c.address} (${ago(c[use]?.[0]?.agoMs)})`));
  const [writers, readers] = [using("writes"), using("reads")];
  return (
    <>
      <Notes notes={[writers && `Still written by ${writers}.`, readers && `Still read by ${readers}.`, ...page.notes]} />
      {page.total === 0 && page.notes.length === 0 && <p>No client is known to use it. A nightly job would not show.</p>}
      <Coverage page={page} />
    </>
  );
}

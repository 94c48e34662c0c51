import { useState } from "preact/hooks";
import { useSession, useWatch } from "../api";
import { IfAllowed } from "../dialog";
import { count, firstFew } from "../format";
import { GroupCharts } from "../history/charts";
import { groupAddress, topicAddress } from "../router";
import { type Column, numberColumn, Table, textColumn } from "../table";
import type { Group, Groups, Member, Position } from "../types";
import { Badge, Card, counted, emptyOrUnknown, Gaps, matches, Notes, Page, Search, Stat } from "../ui";
import { behind, CauseBadge, Explanation, seconds } from "./group_lag";
import { ResetOffsets } from "./group_reset";

function GroupState({ state }: { state: string }) {
  return <Badge tone={state === "Stable" ? "good" : state === "Empty" || state === "Dead" ? "plain" : "warn"}>{state}</Badge>;
}

/** A sum that leaves out a partition is a lower bound. */
const lagOf = (g: Group) => (g.lag === null ? "Unknown" : `${g.verdict?.partial ? "≥ " : ""}${count(g.lag)}`);

const columns: Column<Group>[] = [
  {
    title: "Group",
    cell: (g) => (
      <a href={groupAddress(g.id)}>
        <bdi>{g.id || "(no name)"}</bdi>
      </a>
    ),
    order: (g) => g.id,
    width: 32,
  },
  { title: "Cause", cell: (g) => <CauseBadge verdict={g.verdict} />, order: (g) => g.verdict?.cause ?? "", width: 20 },
  { title: "Lag", number: true, cell: lagOf, order: (g) => g.lag ?? -1 },
  { title: "Behind", number: true, cell: (g) => behind(g.verdict), order: (g) => g.verdict?.seconds ?? -1 },
  numberColumn("Expires in", (g) => g.verdict?.expiresInSeconds, seconds),
  { title: "State", cell: (g) => <GroupState state={g.state} />, order: (g) => g.state, width: 22 },
  textColumn("Type", (g) => g.type),
  textColumn("Topics", (g) => firstFew(g.topics) || "–", 32),
];

export function GroupList({ query }: { query: URLSearchParams }) {
  return (
    <Page
      title="Groups"
      about="How many offsets each group has yet to commit, how long the oldest has waited, and when retention reaches it."
      watched={useWatch<Groups>("groups")}
    >
      {(page) => {
        const rows = page.groups.filter((g) => matches(query, g.id, ...g.topics));
        return (
          <>
            <Gaps what="Groups" reasons={page.missing} />
            <Notes notes={page.notes} />
            <Card title={counted(page.missing, rows.length, "group")} aside={<Search label="Find a group or a topic" query={query} />}>
              <Table
                label="Table of groups"
                rows={rows}
                columns={columns}
                empty={emptyOrUnknown(page.missing, query.has("q") ? "No group matches." : "There are no groups that you may see.")}
              />
            </Card>
          </>
        );
      }}
    </Page>
  );
}

export function GroupPage({ id }: { id: string }) {
  const watched = useWatch<Groups>("groups", { id });
  const topics = watched.data?.groups[0]?.topics ?? [];
  const [resetting, setResetting] = useState(false);
  const close = () => setResetting(false);
  const actions = useSession().write && topics.length > 0 && (
    <button type="button" onClick={() => setResetting(true)}>
      Reset the offsets
    </button>
  );
  return (
    <Page title={id || "(no name)"} parent={["groups", "Groups"]} watched={watched} actions={actions}>
      {(page) => (
        <>
          <Notes notes={page.notes} />
          <Gaps what="Groups" reasons={page.missing} />
          {resetting && (
            <IfAllowed watched={watched} onClose={close}>
              <ResetOffsets group={id} topics={topics} onClose={close} />
            </IfAllowed>
          )}
          {page.groups[0] ? (
            <Details group={page.groups[0]} page={page} />
          ) : (
            <p class="empty">
              {page.missing.length > 0 ? "It is unknown whether this group exists." : "There is no such group, or your ACLs hide it."}
            </p>
          )}
        </>
      )}
    </Page>
  );
}

function Details({ group: g, page }: { group: Group; page: Groups }) {
  const owners = new Map(page.members.flatMap((m) => m.assigned.map((name) => [name, m.clientId] as const)));
  return (
    <>
      {g.verdict && <Explanation verdict={g.verdict} />}
      <div class="stats">
        <Stat label="Lag" value={lagOf(g)} detail={`offsets, trend ${g.verdict?.trend ?? "unknown"}`} />
        <Stat label="Behind" value={behind(g.verdict)} detail={<CauseBadge verdict={g.verdict} />} />
        <Stat label="Expires in" value={seconds(g.verdict?.expiresInSeconds)} detail="its oldest unread record" />
        <Stat label="Members" value={page.membersError ? "–" : count(page.members.length)} detail={<GroupState state={g.state} />} />
        <Stat
          label="Type"
          value={g.type}
          detail={`${g.protocol && g.protocol !== g.type ? `${g.protocol}, ` : ""}on broker ${g.coordinator}`}
        />
      </div>
      <GroupCharts group={g.id} />
      <Card title="Partitions">
        {g.positionsError && g.positions.length > 0 && <Notes notes={[`Some offsets are unknown: ${g.positionsError}.`]} />}
        <Table<Position>
          label="Table of partitions"
          rows={g.positions}
          empty={
            g.positionsError ? `The offsets are unknown: ${g.positionsError}.` : "The group has no offsets in topics that you may see."
          }
          columns={[
            { title: "Topic", cell: (p) => <a href={topicAddress(p.topic)}>{p.topic}</a>, order: (p) => p.topic, width: 30 },
            numberColumn("Partition", (p) => p.partition, String),
            {
              title: "Next offset",
              number: true,
              cell: (p) =>
                p.offset === null ? (
                  "Unknown"
                ) : (
                  <a href={`${topicAddress(p.topic)}/messages?partition=${p.partition}&offset=${p.offset}`}>{count(p.offset)}</a>
                ),
            },
            { ...numberColumn("High watermark", (p) => p.end, count), width: 18 },
            numberColumn("Lag", (p) => p.lag, count),
            { title: "Cause", cell: (p) => <CauseBadge verdict={p.verdict} />, order: (p) => p.verdict?.cause ?? "", width: 20 },
            textColumn("Client", (p) => owners.get(`${p.topic}-${p.partition}`) ?? "–", 24),
          ]}
        />
      </Card>
      <Card title="Members" aside={<a href={`clients?${new URLSearchParams({ group: g.id })}`}>Their traffic</a>}>
        <Table<Member>
          label="Table of members"
          rows={page.members}
          empty={page.membersError ? `The members are unknown: ${page.membersError}.` : "The group has no members."}
          columns={[
            textColumn("Client", (m) => m.clientId, 24),
            textColumn("Host", (m) => m.host),
            textColumn("Assigned", (m) => firstFew(m.assigned) || "–", 36),
            textColumn("Member id", (m) => m.id, 36),
          ]}
        />
      </Card>
    </>
  );
}

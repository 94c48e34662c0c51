import { useMemo, useState } from "preact/hooks";
import { change, useSession, useWatch } from "../api";
import { Dialog, Field, IfAllowed } from "../dialog";
import { count, many, size } from "../format";
import { go, topicAddress } from "../router";
import { type Column, numberColumn, Table } from "../table";
import type { Cluster, Partition, Topic } from "../types";
import { Answer, Badge, Card, matches, Notes, Page, Search, StateBadge, Switch } from "../ui";
import { DeletedTopics } from "./topics_deleted";

const topicColumns: Column<Topic>[] = [
  { title: "Topic", cell: (t) => <a href={topicAddress(t.name)}>{t.name}</a>, order: (t) => t.name, width: 36 },
  {
    title: "State",
    cell: (t) => (
      <>
        <StateBadge state={t.state} /> {t.protected && <Badge tone="plain">Protected</Badge>}{" "}
        {t.affected > 0 && (
          <span class="muted">
            {count(t.affected)} of {count(t.partitions)}
          </span>
        )}
      </>
    ),
    order: (t) => -t.state,
    width: 28,
  },
  numberColumn("Partitions", (t) => t.partitions, count),
  numberColumn("Replicas", (t) => t.factor, count),
  numberColumn("Min. in sync", (t) => t.minIsr || null, count),
  numberColumn("Size", (t) => t.bytes, size),
];

export function Topics({ query }: { query: URLSearchParams }) {
  const [creating, setCreating] = useState(false);
  const { write } = useSession();
  const watched = useWatch<Cluster>("cluster");
  const close = () => setCreating(false);
  return (
    <>
      <Page
        title="Topics"
        watched={watched}
        actions={
          write && (
            <button type="button" class="primary" onClick={() => setCreating(true)}>
              Create a topic
            </button>
          )
        }
      >
        {(c) => {
          const rows = c.topics.filter(
            (t) => (query.has("internal") || !t.name.startsWith("__") || (t.state > 0 && t.state !== 3)) && matches(query, t.name),
          );
          return (
            <>
              <Notes notes={[c.note]} />
              <Card
                title={many(rows.length, "topic")}
                aside={
                  <div class="buttons">
                    <Switch label="Internal topics" name="internal" query={query} />
                    <Search label="Find a topic" query={query} />
                  </div>
                }
              >
                <Table
                  label="Table of topics"
                  rows={rows}
                  columns={topicColumns}
                  empty={query.has("q") ? "No topic matches." : "There are no topics that you may see."}
                />
              </Card>
              {c.keepsDeleted > 0 && <DeletedTopics />}
            </>
          );
        }}
      </Page>
      {creating && (
        <IfAllowed watched={watched} onClose={close}>
          <CreateTopic onClose={close} />
        </IfAllowed>
      )}
    </>
  );
}

function CreateTopic({ onClose }: { onClose: () => void }) {
  const run = async (form: FormData) => {
    const topic = `${form.get("topic")}`.trim();
    await change({ action: "create-topic", topic, partitions: Number(form.get("partitions")), factor: Number(form.get("factor")) });
    go(topicAddress(topic));
  };
  return (
    <Dialog title="Create a topic" action={{ label: "Create", run }} onClose={onClose}>
      <Field label="Name">
        <input name="topic" required />
      </Field>
      <Field label="Partitions">
        <input name="partitions" type="number" min="1" max="100000" placeholder="The cluster's default" />
      </Field>
      <Field label="Replicas">
        <input name="factor" type="number" min="1" max="1000" placeholder="The cluster's default" />
      </Field>
    </Dialog>
  );
}

/** Shows each replica of a partition: the leader, those in sync, and the others with their lag. */
export function Replicas({ partition: p }: { partition: Partition }) {
  const leaderEnd = p.ends?.[p.replicas.indexOf(p.leader)] ?? null;
  return (
    <span class="replicas">
      {p.replicas.map((id, i) => {
        const [kind, listed] =
          id === p.leader ? ["leader", "leader"] : p.inSync.includes(id) ? ["follower", "in sync"] : ["out", "out of sync"];
        const role = p.state === 3 ? `last known as ${listed}` : listed;
        const end = p.ends?.[i] ?? null;
        const lag = kind === "out" && leaderEnd !== null && end !== null && end < leaderEnd ? `${count(leaderEnd - end)} behind` : "";
        return (
          <span key={id} class={`replica ${kind}`} role="img" aria-label={`Broker ${id}, ${role} ${lag}`} title={`Broker ${id}, ${role}`}>
            {id}
            {lag && <small>{lag}</small>}
          </span>
        );
      })}
    </span>
  );
}

export function Legend() {
  return (
    <p class="legend muted">
      <span>
        <span class="replica leader" /> leader
      </span>
      <span>
        <span class="replica follower" /> in sync
      </span>
      <span>
        <span class="replica out" /> out of sync
      </span>
      <span>The first replica is the preferred leader.</span>
    </p>
  );
}

export const stateColumn: Column<Partition> = {
  title: "State",
  cell: (p) => <StateBadge state={p.state} />,
  order: (p) => -p.state,
  width: 20,
};
export const replicasColumn: Column<Partition> = {
  title: "Replicas",
  cell: (p) => <Replicas partition={p} />,
  order: (p) => p.leader,
  width: 24,
};

const partitionColumns: Column<Partition>[] = [
  { title: "Topic", cell: (p) => <a href={topicAddress(p.topic)}>{p.topic}</a>, order: (p) => p.topic, width: 24 },
  stateColumn,
  numberColumn("Partition", (p) => p.partition, String),
  replicasColumn,
  numberColumn("Size", (p) => p.bytes, size),
];

export function Partitions({ query }: { query: URLSearchParams }) {
  const watched = useWatch<Cluster>("cluster", { partitions: "1" });
  const all = watched.data?.partitions;
  const rows = useMemo(
    () => all?.filter((p) => (!query.has("problems") || p.state > 0) && matches(query, `${p.topic}-${p.partition}`)) ?? [],
    [all, query],
  );
  return (
    <Page title="Partitions" watched={watched}>
      {(c) => (
        <>
          {c.problems
            .filter((p) => p.state > 0)
            .map((p) => (
              <Answer key={p.title} problem={p} />
            ))}
          <Notes notes={[c.note]} />
          <Card
            title={many(rows.length, "partition")}
            aside={
              <div class="buttons">
                <Switch label="Only problems" name="problems" query={query} />
                <Search label="Find a partition" query={query} />
              </div>
            }
          >
            <Table
              label="Table of partitions"
              rows={rows}
              columns={partitionColumns}
              empty={c.partitions.length > 0 ? "No partition matches." : "There are no partitions that you may see."}
            />
            <Legend />
          </Card>
        </>
      )}
    </Page>
  );
}

import { useState } from "preact/hooks";
import { useSession, useWatch } from "../api";
import { IfAllowed } from "../dialog";
import { count, firstFew, many, size, sum } from "../format";
import { TopicCharts } from "../history/charts";
import { topicAddress } from "../router";
import { type Column, numberColumn, Table, textColumn } from "../table";
import type { Cluster, Config, Partition, Topic } from "../types";
import { Answer, Badge, Card, matches, Notes, Page, Search, Stat, stateName } from "../ui";
import { aclTitles, textColumns } from "./security";
import { DeleteTopic, Reassign, SetMinISR } from "./topic_changes";
import { EditSetting } from "./topic_setting";
import { Legend, replicasColumn, stateColumn } from "./topics";

export function Tabs({ name, current = "" }: { name: string; current?: string }) {
  return (
    <nav class="tabs" aria-label="Parts of the topic">
      {[
        ["", "Partitions"],
        ["messages", "Messages"],
        ["search", "Search"],
        ["clients", "Writers and readers"],
        ["settings", "Settings"],
      ].map(([tab, title]) => (
        <a key={tab} href={topicAddress(name) + (tab && `/${tab}`)} aria-current={tab === current ? "page" : undefined}>
          {title}
        </a>
      ))}
    </nav>
  );
}

export function TopicPage({ name, tab, query }: { name: string; tab?: string; query: URLSearchParams }) {
  const watched = useWatch<Cluster>("cluster", { topic: name });
  const topic = watched.data?.topics.find((t) => t.name === name);
  const [open, setOpen] = useState<"min-isr" | "delete" | Partition>();
  const [setting, setSetting] = useState<Config>();
  const edit = (k: Config) => (k.name === "min.insync.replicas" ? setOpen("min-isr") : setSetting(k));
  const close = () => setOpen(undefined);
  const closeSetting = () => setSetting(undefined);
  const { write } = useSession();
  const actions = write && topic && (
    <>
      <button type="button" onClick={() => setOpen("min-isr")}>
        Set min.insync.replicas
      </button>
      <button type="button" class="risky" onClick={() => setOpen("delete")}>
        Delete
      </button>
    </>
  );
  return (
    <>
      <Page title={name} parent={["topics", "Topics"]} watched={watched} actions={actions} top={<Tabs name={name} current={tab} />}>
        {(c) =>
          !topic ? (
            <p class="empty">There is no such topic, or your ACLs hide it.</p>
          ) : tab === "settings" ? (
            <Settings cluster={c} query={query} edit={write ? edit : undefined} />
          ) : (
            <PartitionList cluster={c} topic={topic} move={write ? setOpen : undefined} />
          )
        }
      </Page>
      {topic && open === "min-isr" && (
        <IfAllowed watched={watched} step={{ action: "min-isr", topic: name }} onClose={close}>
          <SetMinISR topic={topic} onClose={close} />
        </IfAllowed>
      )}
      {topic && open === "delete" && (
        <IfAllowed watched={watched} step={{ action: "delete-topic", topic: name }} onClose={close}>
          <DeleteTopic
            topic={topic}
            tiered={!!watched.data?.partitions.some((p) => p.tier)}
            keeps={watched.data?.keepsDeleted ?? 0}
            onClose={close}
          />
        </IfAllowed>
      )}
      {setting && (
        <IfAllowed watched={watched} step={{ action: "set-setting", topic: name }} onClose={closeSetting}>
          <EditSetting topic={name} config={setting} onClose={closeSetting} />
        </IfAllowed>
      )}
      {typeof open === "object" && (
        <IfAllowed step={{ action: "reassign" }} onClose={close}>
          <Reassign
            partition={open}
            move={watched.data?.moves?.find((m) => m.topic === name && m.partition === open.partition)}
            onClose={close}
          />
        </IfAllowed>
      )}
    </>
  );
}

const tierColumns: Column<Partition>[] = [
  numberColumn("First on disk", (p) => p.tier?.localStart, count),
  numberColumn("Next upload", (p) => p.tier?.pending, count),
];

function PartitionList({ cluster: c, topic, move }: { cluster: Cluster; topic: Topic; move?: (p: Partition) => void }) {
  const tiered = c.partitions.some((p) => p.tier);
  const stalled = c.partitions.filter((p) => p.tier?.stalled);
  const columns: Column<Partition>[] = [
    numberColumn("Partition", (p) => p.partition, String),
    stateColumn,
    replicasColumn,
    numberColumn("Leader epoch", (p) => p.epoch, count),
    numberColumn("First offset", (p) => p.start, count),
    ...(tiered ? tierColumns : []),
    { ...numberColumn("High watermark", (p) => p.end, count), width: 18 },
    numberColumn("Size", (p) => p.bytes, size),
  ];
  if (move) {
    columns.push({
      title: "Change",
      number: true,
      cell: (p) => (
        <button type="button" class="small" aria-label={`Reassign partition ${p.partition}`} onClick={() => move(p)}>
          Reassign
        </button>
      ),
    });
  }
  const complete = c.partitions.every((p) => p.end !== null && p.start !== null);
  return (
    <>
      {c.problems.map((problem) => {
        const ours = c.partitions.filter((p) => p.state > 0 && p.state === problem.state);
        const causes = [...new Set(ours.flatMap((p) => p.why ?? []))]
          .sort((a, b) => Number(b.startsWith("Broker ")) - Number(a.startsWith("Broker ")))
          .slice(0, 6);
        const title = `${stateName(problem.state)}: ${many(ours.length, "partition")}`;
        return (
          ours.length > 0 && (
            <Answer
              key={problem.state}
              problem={{ ...problem, title, causes, partitions: firstFew(ours.map((p) => `${p.topic}-${p.partition}`)) }}
            />
          )
        );
      })}
      {!!c.topic?.denied.length && (
        <p class="notice warn">
          The ACLs don't allow you to {c.topic.denied.join(" or ")} this topic's records. Clients with your identity are refused too.
        </p>
      )}
      {stalled.length > 0 && (
        <p class="notice warn">
          Uploads to remote storage are behind, and did not advance: {firstFew(stalled.map((p) => `${p.topic}-${p.partition}`))}.
        </p>
      )}
      <div class="stats">
        <Stat label="Partitions" value={count(topic.partitions)} />
        <Stat
          label="Replicas"
          value={topic.factor}
          detail={topic.minIsr > 0 && `acks=all needs ${Math.min(topic.minIsr, topic.factor)} in sync`}
        />
        <Stat
          label="Offsets"
          value={complete ? count(sum(c.partitions.map((p) => (p.end ?? 0) - (p.start ?? 0)))) : "–"}
          detail="records, markers and gaps"
        />
        <Stat label="Size" value={size(topic.bytes)} detail={tiered ? "without copies and remote storage" : "without copies"} />
      </div>
      <Card title="Partitions">
        <Table label="Table of partitions" rows={c.partitions} columns={columns} empty="" />
        <Legend />
      </Card>
      <TopicCharts topic={topic.name} />
      {!!c.topic?.acls.length && (
        <Card title="ACLs that match this topic">
          <Table label="Table of ACLs" rows={c.topic.acls} columns={textColumns(aclTitles)} empty="" />
        </Card>
      )}
    </>
  );
}

function Settings({ cluster: c, query, edit }: { cluster: Cluster; query: URLSearchParams; edit?: (k: Config) => void }) {
  const editColumn: Column<Config> = {
    title: "Change",
    number: true,
    cell: (k) => (
      <button type="button" class="small" aria-label={`Edit ${k.name}`} onClick={() => edit?.(k)}>
        Edit
      </button>
    ),
  };
  return (
    <Card title="Settings" aside={<Search label="Find a setting" query={query} />}>
      <Notes notes={[c.topic?.note ?? ""]} />
      <Table<Config>
        label="Table of settings"
        rows={c.topic?.configs.filter((k) => matches(query, k.name)) ?? []}
        empty={c.topic?.note ? "The settings are unknown." : "No setting matches."}
        columns={[
          textColumn("Key", (k) => k.name),
          textColumn("Value", (k) => k.value),
          { title: "From", cell: (k) => (k.own ? <Badge tone="info">This topic</Badge> : <span class="muted">Default</span>) },
          ...(edit ? [editColumn] : []),
        ]}
      />
    </Card>
  );
}

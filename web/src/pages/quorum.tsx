import { useWatch } from "../api";
import { count, duration, many } from "../format";
import { numberColumn, Table, textColumn } from "../table";
import type { Cluster, Quorum, QuorumMember } from "../types";
import { Answer, Badge, Card, Notes, Page, Stat } from "../ui";

export function QuorumPage() {
  return (
    <Page
      title="Quorum"
      about="The controllers keep the cluster's metadata in a replicated log. A change counts once a majority of the voters has it."
      watched={useWatch<Cluster>("cluster")}
    >
      {(c) => (
        <>
          {c.problems
            .filter((p) => /controller/i.test(p.title))
            .map((p) => (
              <Answer key={p.title} problem={p} />
            ))}
          {c.quorum ? <Members quorum={c.quorum} /> : <Notes notes={[c.note]} />}
        </>
      )}
    </Page>
  );
}

function Members({ quorum: q }: { quorum: Quorum }) {
  const voters = q.members.filter((m) => m.voter);
  const majority = Math.floor(voters.length / 2) + 1;
  const spare = Math.max(voters.filter((m) => m.live).length - majority, 0);
  const end = Math.max(...q.members.map((m) => m.end));
  return (
    <>
      <div class="stats">
        <Stat label="Active controller" value={`Node ${q.leader}`} detail={`elected in epoch ${count(q.epoch)}`} />
        <Stat
          label="Majority"
          value={`${majority} of ${voters.length}`}
          detail={q.static ? "the voters are fixed" : "voters can be added and removed"}
        />
        <Stat label="Survives" value={many(spare, "failure")} detail="of voters, from now" tone={spare === 0 ? "warn" : undefined} />
        <Stat label="High watermark" value={count(q.highWatermark)} detail="of the metadata log" />
      </div>
      <Card title="Voters and observers">
        <Table<QuorumMember>
          label="Table of voters and observers"
          rows={q.members}
          empty=""
          columns={[
            { title: "Node", cell: (m) => <strong>Node {m.id}</strong>, order: (m) => m.id },
            textColumn("Role", (m) => (m.id === q.leader ? "Leader" : m.voter ? "Voter" : "Observer")),
            { title: "State", cell: (m) => <Badge tone={m.live ? "good" : "bad"}>{m.live ? "In sync" : "Not in sync"}</Badge> },
            numberColumn("Log end", (m) => (m.end < 0 ? null : m.end), count),
            numberColumn("Behind", (m) => (m.end < 0 ? null : end - m.end), count),
            numberColumn(
              "Last fetch",
              (m) => (m.fetched < 0 || m.id === q.leader ? null : m.fetched),
              (ms) => `${duration(ms)} ago`,
            ),
            textColumn("Address", (m) => m.address || "–"),
          ]}
        />
      </Card>
    </>
  );
}

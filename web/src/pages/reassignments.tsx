import { useWatch } from "../api";
import { many, size, sum } from "../format";
import { topicAddress } from "../router";
import { type Column, Table, textColumn } from "../table";
import type { Cluster, Move } from "../types";
import { Answer, Card, Meter, Notes, Page } from "../ui";

function Progress({ total, left }: { total: number; left: number | null }) {
  if (left === null) return <span class="muted">Unknown</span>;
  const share = total > 0 ? 1 - left / total : 0;
  return (
    <span class="metered">
      <Meter share={share} label={`${Math.floor(share * 100)} % copied`} />
      {size(total - left)} of {size(total)}
    </span>
  );
}

const columns: Column<Move>[] = [
  {
    title: "Partition",
    cell: (m) => (
      <a href={topicAddress(m.topic)}>
        {m.topic}-{m.partition}
      </a>
    ),
    order: (m) => `${m.topic}-${m.partition}`,
    width: 32,
  },
  textColumn("Joining", (m) => m.adding.join(", ") || "–"),
  textColumn("Leaving", (m) => m.removing.join(", ") || "–"),
  textColumn("In the end", (m) => m.target.join(", ")),
  { title: "Copied", cell: (m) => <Progress {...m} />, order: (m) => m.left ?? -1, width: 40 },
];

export function Reassignments() {
  return (
    <Page
      title="Reassignments"
      about="A move adds its new replicas first. The old ones leave when those have caught up."
      watched={useWatch<Cluster>("cluster")}
    >
      {({ moves, problems, note, outdated }) => (
        <>
          <Notes notes={[note, ...(moves ?? []).map((m) => m.stuck)]} />
          {problems
            .filter((p) => p.state === 1)
            .map((p) => (
              <Answer key={p.title} problem={p} />
            ))}
          {moves ? (
            <Moves moves={moves} hidden={!!note} />
          ) : (
            <Card title="It is unknown what is moving">
              <p>
                {outdated
                  ? "Only an active controller knows the moves. Those that have begun are kept, and can end once there is one again."
                  : "The active controller has not listed the moves. That needs Describe on the cluster."}
              </p>
            </Card>
          )}
        </>
      )}
    </Page>
  );
}

function Moves({ moves, hidden }: { moves: Move[]; hidden: boolean }) {
  const left = moves.some((m) => m.left === null) ? null : sum(moves.map((m) => m.left ?? 0));
  return (
    <Card
      title={`${many(moves.length, "partition")} moving`}
      aside={moves.length > 0 && <Progress total={sum(moves.map((m) => m.total))} left={left} />}
    >
      <Table
        label="Table of moves"
        rows={moves}
        columns={columns}
        empty={
          <>
            {hidden ? "No move that you may see is in progress." : "Nothing is moving."} <code>highwater balance</code> and{" "}
            <code>highwater drain</code> plan moves for you.
          </>
        }
      />
    </Card>
  );
}

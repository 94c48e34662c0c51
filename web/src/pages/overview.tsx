import { useSession, useWatch } from "../api";
import { count, many, size, sum } from "../format";
import { ClusterCharts } from "../history/charts";
import { numberColumn, Table } from "../table";
import type { Broker, Cluster } from "../types";
import { Answer, Card, Headline, Notes, Page, Stat } from "../ui";
import { BrokerBadge, DiskMeter, fullest } from "./brokers";
import { LaggingGroups } from "./group_lag";

export function Overview() {
  return (
    <Page title="Overview" watched={useWatch<Cluster>("cluster")}>
      {(c) => <Content cluster={c} />}
    </Page>
  );
}

function Content({ cluster: c }: { cluster: Cluster }) {
  const { lab } = useSession();
  const up = c.brokers.filter((b) => b.state === "up").length;
  const answering = c.brokers.filter((b) => b.state === "unknown").length;
  const voters = c.quorum?.members.filter((m) => m.voter) ?? [];
  const live = voters.filter((m) => m.live).length;
  const affected = sum(c.topics.map((t) => t.affected));
  return (
    <>
      <Headline {...c.headline} />
      {c.problems.map((p) => (
        <Answer key={p.title} problem={p} link />
      ))}
      {c.pair && (
        <p class="notice">
          {c.pair}{" "}
          {c.standby?.peer && (
            <>
              See <a href="standby">the standby's page</a>.
            </>
          )}
        </p>
      )}
      <Notes notes={[c.note]} />
      {c.standby?.role !== "standby" && <LaggingGroups />}
      <div class="stats">
        <Stat
          href="brokers"
          label="Brokers"
          value={c.outdated ? "Unknown" : `${up} of ${c.brokers.length}`}
          detail={c.outdated ? `${answering} of ${c.brokers.length} answer` : "in service"}
          tone={up < c.brokers.length ? "warn" : undefined}
        />
        <Stat
          href="quorum"
          label="Controllers"
          value={c.quorum ? `${live} of ${voters.length}` : "Unknown"}
          tone={c.outdated || live < voters.length ? "warn" : undefined}
          detail={c.quorum ? `node ${c.quorum.leader} is active` : c.outdated ? "none is known to be active" : "hidden from you"}
        />
        <Stat
          href="topics"
          label="Topics"
          value={count(c.topics.length)}
          detail={c.topics.every((t) => t.bytes >= 0) && `${size(sum(c.topics.map((t) => t.bytes)))} without copies`}
        />
        <Stat
          href={affected ? "partitions?problems=1" : "partitions"}
          label="Partitions"
          value={count(sum(c.topics.map((t) => t.partitions)))}
          detail={c.outdated ? "none is known to be in sync" : affected ? `${count(affected)} not in sync` : "all in sync"}
          tone={affected ? "warn" : undefined}
        />
      </div>
      <ClusterCharts />
      <Card title="Brokers">
        <Table<Broker>
          label="Table of brokers"
          rows={c.brokers}
          empty="No broker is registered."
          columns={[
            { title: "Broker", cell: (b) => <a href="brokers">Broker {b.id}</a>, order: (b) => b.id },
            { title: "State", cell: (b) => <BrokerBadge broker={b} /> },
            numberColumn("Leaders", (b) => b.leaders, count),
            numberColumn("Replicas", (b) => b.replicas, count),
            { title: "Fullest disk", cell: (b) => <DiskMeter dir={fullest(b)} /> },
          ]}
        />
      </Card>
      {c.safeguards && (
        <Card title="Safeguards">
          <Table<[string, string]>
            label="Table of safeguards"
            rows={Object.entries(c.safeguards)}
            empty="None is on."
            columns={[
              { title: "Config", cell: ([key]) => key },
              { title: "Value", cell: ([, value]) => value },
            ]}
          />
        </Card>
      )}
      {lab && (
        <p class="muted">
          New to replication? <a href="lab">The lab</a> lets you kill one of these {many(c.brokers.length, "node")} and watch what follows.
        </p>
      )}
    </>
  );
}

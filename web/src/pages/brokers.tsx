import { useState } from "preact/hooks";
import { useWatch } from "../api";
import { Dialog, Safety, useJudgement } from "../dialog";
import { count, many, size } from "../format";
import { BrokerCharts } from "../history/charts";
import type { Broker, Cluster, Dir } from "../types";
import { Badge, Card, Meter, Notes, Page, Prose } from "../ui";

export function BrokerBadge({ broker: b }: { broker: Broker }) {
  if (b.state === "unknown") return <Badge tone="plain">Unknown</Badge>;
  if (b.state !== "up") return <Badge tone="bad">{b.state === "fenced" ? "Fenced" : "No answer"}</Badge>;
  return b.findings.length > 0 ? <Badge tone="warn">Needs attention</Badge> : <Badge tone="good">In service</Badge>;
}

const used = (d: Dir) => (d.failed ? 1 : d.total > 0 ? 1 - d.free / d.total : 0);

export const fullest = (b: Broker) => [...b.dirs].sort((x, y) => used(y) - used(x))[0];

export function DiskMeter({ dir }: { dir: Dir | undefined }) {
  if (dir?.failed) return <Badge tone="bad">Failed</Badge>;
  if (!dir || dir.total <= 0) return <>–</>;
  const share = used(dir);
  return (
    <span class="metered">
      <Meter share={share} label={`${Math.round(share * 100)} % full`} tone={share > 0.95 ? "bad" : share > 0.85 ? "warn" : "info"} />
      {size(dir.free)} free
    </span>
  );
}

type Question = { action: "stop" | "drain"; node: number };

export function Brokers() {
  const [question, ask] = useState<Question | null>(null);
  const judgement = useJudgement(question);
  return (
    <Page title="Brokers" about="By rack, with their disks and what is known about their troubles." watched={useWatch<Cluster>("cluster")}>
      {(c) => (
        <>
          <Notes notes={[c.note]} />
          {[...new Set(c.brokers.map((b) => b.rack))].sort().map((rack) => {
            const brokers = c.brokers.filter((b) => b.rack === rack);
            return (
              <section key={rack} class="rack">
                <p class="label">
                  {rack ? `Rack ${rack}` : "Without a rack"} · {many(brokers.length, "broker")}
                </p>
                <div class="cards">
                  {brokers.map((b) => (
                    <BrokerCard key={b.id} broker={b} active={c.quorum?.leader === b.id} ask={ask} />
                  ))}
                </div>
              </section>
            );
          })}
          <BrokerCharts />
          {question && (
            <Dialog title={`Broker ${question.node}`} onClose={() => ask(null)}>
              <Safety step={`${question.action} it`} judgement={judgement} />
              <p class="muted">
                This changes nothing. The same question on the command line:{" "}
                <code>
                  highwater safe {question.action} {question.node}
                </code>
              </p>
            </Dialog>
          )}
        </>
      )}
    </Page>
  );
}

function BrokerCard({ broker: b, active, ask }: { broker: Broker; active: boolean; ask: (q: Question) => void }) {
  return (
    <Card title={`Broker ${b.id}`} aside={<BrokerBadge broker={b} />}>
      <p class="muted">
        {b.address}
        {active && " · active controller"}
      </p>
      <dl class="figures">
        <div>
          <dt>Leaders</dt>
          <dd>{count(b.leaders)}</dd>
        </div>
        <div>
          <dt>Replicas</dt>
          <dd>{count(b.replicas)}</dd>
        </div>
        <div>
          <dt>Out of sync</dt>
          <dd class={b.lagging ? "bad" : ""}>{count(b.lagging)}</dd>
        </div>
      </dl>
      {b.findings.length > 0 && (
        <p class="notice warn">
          <Prose text={b.findings.join(" ")} />
        </p>
      )}
      {b.dirs.map((d) => (
        <div key={d.path} class="dir">
          <code>{d.path}</code>
          <DiskMeter dir={d} />
          <span class="muted">
            {size(d.logs)} of logs{d.cordoned && " · cordoned"}
          </span>
        </div>
      ))}
      <div class="buttons">
        <button type="button" onClick={() => ask({ action: "stop", node: b.id })}>
          Safe to stop?
        </button>
        <button type="button" onClick={() => ask({ action: "drain", node: b.id })}>
          Safe to drain?
        </button>
      </div>
    </Card>
  );
}

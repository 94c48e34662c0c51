// The charts of the pages. Each of these components reads its own data.

import { firstFew } from "../format";
import { groupAddress, setParameter, topicAddress, useRoute } from "../router";
import { emptyOrUnknown, Notes } from "../ui";
import { type Change, concernsTopic } from "./changes";
import { type History, type Metric, type Named, useHistory } from "./data";
import { clock, type Line, Plot, type Unit } from "./plot";

const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });

/** Formats a value in the largest of the units that fits. Their sizes must fall. */
const scaled = (units: Record<string, number>) => (value: number) => {
  const [name, size] = Object.entries(units).find(([, size]) => value >= size || size === 1) ?? ["", 1];
  return short.format(value / size) + name;
};

const roundSeconds = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, 3600, 7200, 21600, 43200].concat(
  [1, 2, 5, 10, 30, 100, 1000, 10_000].map((days) => days * 86400),
);
const number: Unit = { format: scaled({ G: 1e9, M: 1e6, k: 1e3, "": 1 }) };
const bytes: Unit = { format: scaled({ " GB": 1e9, " MB": 1e6, " kB": 1e3, " B": 1 }) };
const seconds: Unit = { format: scaled({ " d": 86400, " h": 3600, " min": 60, " s": 1 }), steps: roundSeconds };
const millis: Unit = {
  format: scaled({ " min": 60e3, " s": 1e3, " ms": 1 }),
  steps: [1, 2, 5, 10, 20, 50, 100, 200, 500, ...roundSeconds.map((s) => s * 1000)],
};

function linesOf(all: Named[], metric: Metric, address?: (name: string) => string): Line[] {
  return all.flatMap(({ name, lines, complete }, color) => {
    const points = lines[metric];
    return points ? [{ name, points, complete, color, address: address?.(name) }] : [];
  });
}

function byBroker(h: History, metric: Metric): Line[] {
  if (!h.brokers.some((b) => b.lines?.[metric])) return [];
  const named = h.brokers.map(({ id, lines = {}, began = 0, missing = 0 }) => ({
    name: `Broker ${id}`,
    lines: missing > 0 ? { [metric]: Array(h.points).fill(-1) } : lines,
    complete: Math.max(Math.floor((began - h.from) / h.step), missing),
  }));
  return linesOf(named, metric);
}

type Chart = [title: string, unit: Unit, lines: Line[]];

/** Producers also feel the pauses of quotas, which are no part of a request's time. */
function produceLatency(h: History): Chart {
  const pauses = byBroker(h, "quotaPause")
    .filter((l) => l.points.some((v) => v > 0))
    .map((l) => ({ ...l, name: `Quota pause on ${l.name.toLowerCase()}`, dashed: true }));
  return ["Produce latency, 99th percentile", millis, [...byBroker(h, "produceTime"), ...pauses]];
}

const needsCluster = "The brokers' charts need Describe on the cluster.";

export function ClusterCharts() {
  const charts = (h: History): Chart[] => [
    ["Records written per second", number, byBroker(h, "recordsIn")],
    produceLatency(h),
    ["Busiest topics, bytes written per second", bytes, linesOf(h.topics, "bytesIn", topicAddress)],
    ["Busiest topics, bytes read per second", bytes, linesOf(h.topics, "bytesOut", topicAddress)],
    ["Groups furthest behind, in records", number, linesOf(h.groups, "lagRecords", groupAddress)],
  ];
  return <Charts parameters={{ busiest: "1" }} charts={charts} empty={needsCluster} />;
}

export function BrokerCharts() {
  const charts = (h: History): Chart[] => [
    ["Bytes written per second", bytes, byBroker(h, "bytesIn")],
    ["Bytes read per second", bytes, byBroker(h, "bytesOut")],
    produceLatency(h),
    ["Fetch latency, 99th percentile", millis, byBroker(h, "fetchTime")],
    ["Bytes copied from leaders per second", bytes, byBroker(h, "bytesCopied")],
    ["Lag in records, by the groups' coordinator", number, byBroker(h, "lagRecords")],
  ];
  return <Charts parameters={{}} charts={charts} empty={needsCluster} />;
}

const called = (name: string, lines: Line[], color = 0) => lines.map((l) => ({ ...l, name, color }));

export function TopicCharts({ topic }: { topic: string }) {
  const charts = ({ topics }: History): Chart[] => [
    ["Bytes per second", bytes, [...called("Written", linesOf(topics, "bytesIn")), ...called("Read", linesOf(topics, "bytesOut"), 1)]],
    ["Records per second", number, called("Written", linesOf(topics, "recordsIn"))],
  ];
  return (
    <Charts key={topic} parameters={{ topic }} charts={charts} marks={(c) => concernsTopic(c, topic)} empty="Your ACLs hide this topic." />
  );
}

export function GroupCharts({ group }: { group: string }) {
  const charts = ({ groups }: History): Chart[] => [
    ["Lag in records", number, called("Unread", linesOf(groups, "lagRecords"))],
    ["Wait of the oldest unread record", seconds, called("Wait", linesOf(groups, "lagSeconds"))],
  ];
  return (
    <Charts
      key={group}
      parameters={{ group }}
      charts={charts}
      marks={(c) => c.kind !== "group" || c.name === group}
      empty="No history of this group: it is new, it isn't among those furthest behind, or your ACLs hide it or one of its topics."
    />
  );
}

const ranges = { 15: "15 min", 60: "1 hour", 360: "6 hours" };

interface Props {
  parameters: Record<string, string>;
  charts: (h: History) => Chart[];
  marks?: (c: Change) => boolean;
  /** Why no chart has a line, although a broker has a history. */
  empty: string;
}

function Charts({ parameters, charts, marks = () => true, empty }: Props) {
  const minutes = useRoute().query.get("minutes") ?? "60";
  const { data, error } = useHistory({ ...parameters, minutes });
  const h = data && { ...data, events: data.events.filter(marks) };
  const drawn = h ? charts(h).filter(([, , lines]) => lines.length > 0) : [];
  return (
    <section class="history" aria-label="History">
      <header>
        <h2>History</h2>
        <div class="choice">
          {Object.entries(ranges).map(([value, title]) => (
            <button key={value} type="button" aria-pressed={value === minutes} onClick={() => setParameter("minutes", value)}>
              {title}
            </button>
          ))}
        </div>
      </header>
      <Notes notes={[error ? `The charts are not up to date. ${error}` : "", ...(h ? missing(h) : [])]} />
      {!h && !error && <p class="card empty">Reading the history …</p>}
      {drawn.length === 0 && h?.brokers.some((b) => b.began) && <p class="card empty">{emptyOrUnknown(missing(h), empty)}</p>}
      {h && drawn.length > 0 && (
        <>
          <div class="halves">
            {drawn.map(([title, unit, lines]) => (
              <Plot key={title} title={title} history={h} lines={lines} unit={unit} />
            ))}
          </div>
          <p class="muted">
            The numbers above a chart count <a href="changes">changes</a>. Where it is hatched, values are missing. {starts(h)}
          </p>
        </>
      )}
    </section>
  );
}

/** Returns a sentence for each reason why brokers have no history. */
function missing({ brokers }: History): string[] {
  return [...new Set(brokers.flatMap((b) => b.error ?? []))].map((error) => {
    const ids = brokers.filter((b) => b.error === error).map((b) => `${b.id}`);
    return `The charts lack ${ids.length > 1 ? `brokers ${firstFew(ids)}. For each` : `broker ${ids[0]}`}: ${error}.`;
  });
}

function starts(h: History): string {
  const young = h.brokers.flatMap(({ id, began = 0 }) => (began > h.from ? [`broker ${id} at ${clock(began).slice(0, 5)}`] : []));
  return young.length > 0 ? `A broker's history begins with its start: ${firstFew(young)}.` : "";
}

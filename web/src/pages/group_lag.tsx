import { usePoll } from "../api";
import { duration, many } from "../format";
import { groupAddress } from "../router";
import type { Amount, Cause, GroupVerdict } from "../types";
import { Badge, Card, type Tone } from "../ui";

const causes: Record<Cause, [Tone, string]> = {
  none: ["good", "Keeps up"],
  "no-members": ["warn", "No members"],
  rebalancing: ["bad", "Rebalancing"],
  transaction: ["bad", "Transaction"],
  stuck: ["bad", "Stuck"],
  throttled: ["warn", "Throttled"],
  offline: ["bad", "Offline"],
  slow: ["warn", "Slow"],
  unknown: ["plain", "Unknown"],
};

const shown = (cause: Cause) => causes[cause] ?? causes.unknown; // a newer broker may know more

export function CauseBadge({ verdict }: { verdict?: Amount & { cause: Cause } }) {
  if (!verdict) return <span class="muted">–</span>;
  const [tone, title] = shown(verdict.cause);
  return verdict.missed > 0 ? <Badge tone="bad">Missed records</Badge> : <Badge tone={tone}>{title}</Badge>;
}

export function seconds(n: number | null | undefined): string {
  if (n === null || n === undefined) return "–";
  return n < 90 ? `${n} s` : duration(n * 1000);
}

export function behind(a?: Amount): string {
  if (!a?.atLeast && !a?.partial) return seconds(a?.seconds);
  return a.seconds > 0 ? `≥ ${seconds(a.seconds)}` : "–";
}

export function Explanation({ verdict: v }: { verdict: GroupVerdict }) {
  return (
    <>
      {v.loss && <p class="notice bad">{v.loss}</p>}
      <p class={`notice ${shown(v.cause)[0]}`}>{v.explanation}</p>
    </>
  );
}

/** Shows nothing while all groups keep up. */
export function LaggingGroups() {
  const { data, error } = usePoll<{ groups: GroupVerdict[]; total: number }>("lagging", {}, () => 10_000);
  if (error || !data?.total) return null;
  return (
    <Card title={`${many(data.total, "group")} behind`} aside={<a href="groups">All groups</a>}>
      <div class="prose">
        {data.groups.map((g) => (
          <p key={g.group}>
            <CauseBadge verdict={g} />{" "}
            <a href={groupAddress(g.group)}>
              <bdi>{g.group || "(no name)"}</bdi>
            </a>
            : {g.loss ?? g.explanation}
          </p>
        ))}
      </div>
    </Card>
  );
}

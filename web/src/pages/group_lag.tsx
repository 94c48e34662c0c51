import { usePoll } from "../api";
import { duration, firstFew, many } from "../format";
import { groupAddress } from "../router";
import type { Amount, Cause, GroupVerdict, Lagging } from "../types";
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

const day = 86400;

/** Says what retention has deleted, or soon will. */
function lossOf({ loss, expiresInSeconds: left }: GroupVerdict): string | undefined {
  if (loss || left === undefined || left >= day) return loss;
  return `Retention may delete its unread records ${left > 0 ? `in ${seconds(left)}` : "at any moment"}.`;
}

/** Shows nothing while all groups are known to keep up. */
export function LaggingGroups() {
  const { data, error } = usePoll<Lagging>("lagging", {}, () => 10_000);
  if (error || (data?.partial && data.total === 0)) {
    return (
      <p class="muted">
        It is unknown whether all <a href="groups">groups</a> keep up.
      </p>
    );
  }
  if (!data?.total) return null;
  return (
    <Card title={`${data.partial ? "At least " : ""}${many(data.total, "group")} behind`} aside={<a href="groups">All groups</a>}>
      <div class="prose">
        {data.groups.map((g) => (
          <p key={g.group}>
            <CauseBadge verdict={g} />{" "}
            <a href={groupAddress(g.group)}>
              <bdi>{g.group || "(no name)"}</bdi>
            </a>
            : <strong>{lossOf(g)}</strong> {g.explanation}
          </p>
        ))}
        {data.alsoMissed.length > 0 && (
          <p>
            <Badge tone="bad">Missed records</Badge> <bdi>{firstFew(data.alsoMissed)}</bdi>
          </p>
        )}
      </div>
    </Card>
  );
}

import { useEffect, useState } from "preact/hooks";
import { readOnce, useWatch, type Watched } from "../api";
import { Dialog, Pending } from "../dialog";
import { count, duration, moment } from "../format";
import type { Cluster, Promotion, Standby } from "../types";
import { Answer, Card, Headline, Notes, Page, Stat } from "../ui";

export function StandbyPage() {
  const watched = useWatch<Cluster>("cluster");
  return (
    <Page title="Standby" about="This cluster's side of a pair of clusters." watched={watched}>
      {(c) =>
        c.standby || watched.role ? (
          <>
            <Headline {...c.headline} />
            <Notes notes={[c.note]} />
            {c.standby?.peer && <Figures standby={c.standby} />}
            {c.problems.map((p) => (
              <Answer key={p.title} problem={p} link />
            ))}
            {c.standby && <Details standby={c.standby} />}
          </>
        ) : (
          <p class="empty">
            This cluster is not part of a pair. <code>highwater standby follow</code> makes an empty cluster its standby.
          </p>
        )
      }
    </Page>
  );
}

function Figures({ standby: s }: { standby: Standby }) {
  const silent = s.peerRole === "unknown";
  return (
    <div class="stats">
      <Stat label="This cluster" value={s.role} detail={`in term ${s.term}`} />
      <Stat label="Its peer" value={silent ? "no answer" : s.peerRole || "no role"} tone={silent ? "bad" : undefined} detail={s.peer} />
      {s.role === "standby" && (
        <>
          <Stat label="Behind" value={duration(s.lag)} detail="since the copy was complete" />
          <Stat
            label="Records not copied"
            value={s.behind === null ? "Unknown" : s.behind > 0 ? count(s.behind) : "None known"}
            detail={
              s.behind === null ? "only the primary knows its newest ones" : s.behind > 0 ? "at least" : "the primary may have newer ones"
            }
          />
        </>
      )}
      {s.role === "primary" && <Stat label="The standby's lag" value="Unknown" detail="only the standby knows it" />}
    </div>
  );
}

function Details({ standby: s }: { standby: Standby }) {
  const [asking, setAsking] = useState(false);
  const changesRoles = s.commands.some((c) => c.verb !== "status");
  const ask = s.commands.some((c) => c.verb === "promote") && (
    <button type="button" onClick={() => setAsking(true)}>
      Is it safe to promote?
    </button>
  );
  return (
    <>
      {s.commands.length > 0 && (
        <Card title={changesRoles ? "Change the roles" : "How far is the standby behind?"} aside={ask}>
          <div class="prose">
            {s.loss && <p>{s.loss}</p>}
            {s.commands.map((c) => (
              <div key={c.verb} class="field">
                <span>{c.when}:</span>
                <pre>{c.line}</pre>
              </div>
            ))}
            {changesRoles && <p class="muted">A command shows its plan, and asks before it changes anything.</p>}
          </div>
        </Card>
      )}
      {s.notes.length > 0 && (
        <Card title="Notes">
          <div class="prose">
            <Sentences all={s.notes} />
          </div>
        </Card>
      )}
      {asking && <Plan key={`${s.role} ${s.peerRole}`} onClose={() => setAsking(false)} />}
    </>
  );
}

function Sentences({ all }: { all: string[] }) {
  return (
    <>
      {all.map((sentence) => (
        <p key={sentence}>{sentence}</p>
      ))}
    </>
  );
}

function verdictOf({ obstacles, risks, steps }: Promotion): Cluster["headline"] {
  if (obstacles.length > 0) return { tone: "bad", text: "No, it is not possible." };
  if (risks.length > 0) return { tone: "bad", text: "No, it is not safe." };
  if (steps.length === 0) return { tone: "good", text: "This cluster was promoted already." };
  return { tone: "warn", text: "Yes, if you are sure that the other cluster is down." };
}

function Plan({ onClose }: { onClose: () => void }) {
  const [{ data: plan, error }, setAnswer] = useState<Watched<Promotion>>({});
  const [asked] = useState(Date.now);
  useEffect(() => readOnce<Promotion>("promotion", {}, () => true, setAnswer), []);
  return (
    <Dialog title="Is it safe to promote?" onClose={onClose}>
      {plan ? (
        <>
          <Headline {...verdictOf(plan)} />
          <Sentences all={[...plan.obstacles, ...plan.risks, ...plan.notes]} />
          {plan.steps.length > 0 && <p class="muted">The plan: {plan.steps.join(" ")}</p>}
          <p class="muted">This is the answer of {moment(asked).slice(0, 19)}. The command judges again.</p>
        </>
      ) : (
        <Pending error={error} />
      )}
    </Dialog>
  );
}

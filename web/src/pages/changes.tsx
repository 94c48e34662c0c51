import { useEffect, useRef, useState } from "preact/hooks";
import { useWatch } from "../api";
import { duration, moment } from "../format";
import { authorOf, type Change, detailsOf, isHarmful, mayHaveUser, sentenceOf, type Timeline, timeOf } from "../history/changes";
import { setParameter } from "../router";
import { Card, counted, emptyOrUnknown, matches, Notes, Page, Search, Switch } from "../ui";

const pageSize = 100;

const second = (ms: number) => moment(ms).slice(0, 19);

export function Changes({ query }: { query: URLSearchParams }) {
  return (
    <Page
      title="What changed?"
      about="Elections, nodes that left, reassignments and administrative changes, the newest first."
      watched={useWatch<Timeline>("changes")}
    >
      {(timeline) => <Content timeline={timeline} query={query} />}
    </Page>
  );
}

/** The parameter before hides later changes. from and to highlight those of a chart's mark. */
function Content({ timeline: t, query }: { timeline: Timeline; query: URLSearchParams }) {
  const [before = 0, from = 0, to = 0] = ["before", "from", "to"].map((name) => Number(query.get(name)) || 0);
  const isMarked = (c: Change) => timeOf(c) >= from && timeOf(c) <= to;
  const found = t.events
    .filter((c) => (!before || timeOf(c) <= before) && (!query.has("users") || mayHaveUser(c)))
    .filter((c) => !query.has("q") || matches(query, sentenceOf(c), detailsOf(c), authorOf(c), c.action))
    .reverse();
  const [pages, setPages] = useState(1);
  const shown = found.slice(0, Math.max(found.findIndex(isMarked), 0) + pages * pageSize);
  const list = useRef<HTMLOListElement>(null);
  useEffect(() => {
    list.current?.querySelector("[aria-current]")?.scrollIntoView({ block: "center" });
  }, [from, to]);
  const gaps = t.sources.filter((s) => s.error).map((s) => `What only node ${s.node} knows is missing: ${s.error}.`);
  const filters = (
    <div class="buttons">
      {before > 0 && (
        <button type="button" onClick={() => setParameter("before", "")}>
          Show later ones too
        </button>
      )}
      <Switch label="Hide the cluster's own" name="users" query={query} />
      <Search label="Filter changes" query={query} />
    </div>
  );
  return (
    <>
      <Notes notes={gaps} />
      <p class="muted">
        {t.since && `Known since ${second(Date.parse(t.since))}. Before that, changes or their users may be missing. `}
        The nodes keep this list in memory. The lasting record is their log, under the logger <code>highwater.changes</code>. An entry names
        ten partitions at most, so a filter or your ACLs may hide one that concerns your topic.
      </p>
      <Card title={counted(gaps, found.length, "change") + (before ? ` before ${second(before)}` : "")} aside={filters}>
        {found.length === 0 && (
          <p class="empty">
            {t.events.length > 0 ? "No change matches." : emptyOrUnknown(gaps, "Nothing has changed, or your ACLs hide it.")}
          </p>
        )}
        <ol class="changes" ref={list}>
          {shown.map((c, i) => (
            <li key={found.length - i} class={isHarmful(c) ? "bad" : mayHaveUser(c) ? "info" : ""} aria-current={isMarked(c) || undefined}>
              <div class="muted">
                <time dateTime={c.time}>{second(timeOf(c))}</time>
                {before > 0 && <p>{duration(before - timeOf(c))} earlier</p>}
              </div>
              <div>
                <p>{sentenceOf(c)}</p>
                <p class="muted">{authorOf(c)}</p>
                <Details text={detailsOf(c)} />
              </div>
            </li>
          ))}
        </ol>
        {found.length > shown.length && (
          <button type="button" onClick={() => setPages(pages + 1)}>
            Show older changes
          </button>
        )}
      </Card>
    </>
  );
}

function Details({ text }: { text: string }) {
  if (text.length <= 100) return <p class="muted">{text}</p>;
  return (
    <details class="muted">
      <summary>Details</summary>
      {text}
    </details>
  );
}

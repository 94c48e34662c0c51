import { useWatch } from "../api";
import { count, moment } from "../format";
import { type Column, numberColumn, Table, textColumn } from "../table";
import type { Flow, SavedPosition } from "../types";
import { Badge, Card, counted, emptyOrUnknown, Notes, Page } from "../ui";

const columns: Column<SavedPosition>[] = [
  textColumn("Topic on the source", (p) => p.topic, 32),
  numberColumn("Partition", (p) => p.partition, String),
  numberColumn("Next offset", (p) => p.next, count),
  numberColumn("Remaining", (p) => p.remaining, count),
  textColumn("Saved at", (p) => moment(p.time).slice(0, 19), 24),
];

export function Mirrors() {
  return (
    <Page
      title="Mirrors"
      about="The flows that copy into this cluster, by the positions that they have saved here."
      watched={useWatch<{ flows: Flow[]; notes: string[] }>("mirrors")}
    >
      {({ flows, notes }) => (
        <>
          <Notes notes={notes} />
          {flows.length === 0 && (
            <Card title={counted(notes, 0, "flow")}>
              <p class="empty">
                {emptyOrUnknown(notes, "No mirror that you may see copies into this cluster.")} <code>highwater mirror-maker</code> runs
                one.
              </p>
            </Card>
          )}
          {flows.map((f) => (
            <Card
              key={f.source}
              title={`${f.source} → this cluster`}
              aside={
                f.processes.length > 0 ? (
                  <Badge tone="good">Runs on {f.processes.join(", ")}</Badge>
                ) : (
                  <Badge tone="warn">No process is known</Badge>
                )
              }
            >
              <Table
                label={`Table of the positions from ${f.source}`}
                rows={f.partitions}
                columns={columns}
                empty={emptyOrUnknown(notes, "No position was saved lately.")}
              />
            </Card>
          ))}
          {flows.length > 0 && (
            <p class="muted">
              The figures are as old as the positions. <code>highwater mirror status</code> also asks the source, and lists quiet partitions
              too.
            </p>
          )}
        </>
      )}
    </Page>
  );
}

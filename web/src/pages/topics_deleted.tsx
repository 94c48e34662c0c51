import { useWatch } from "../api";
import { count, many, moment, size } from "../format";
import { type Column, numberColumn, Table } from "../table";
import type { DeletedTopic } from "../types";
import { Badge, Card, Gaps, Notes } from "../ui";

const columns: Column<DeletedTopic>[] = [
  { title: "Topic", cell: (t) => t.name, order: (t) => t.name, width: 24 },
  {
    title: "Copies",
    cell: (t) => (t.incomplete > 0 ? <Badge tone="warn">{count(t.incomplete)} incomplete</Badge> : <Badge tone="good">Complete</Badge>),
    order: (t) => -t.incomplete,
    width: 18,
  },
  { title: "Deleted", cell: (t) => moment(t.deleted), order: (t) => -t.deleted, width: 26 },
  { title: "Kept until", cell: (t) => moment(t.until), order: (t) => t.until, width: 26 },
  numberColumn("Partitions", (t) => t.partitions, count),
  numberColumn("Size", (t) => t.bytes, size),
];

export function DeletedTopics() {
  const { data, error } = useWatch<{ topics: DeletedTopic[]; notes: string[] }>("deleted");
  if (!data?.topics.length) return <Gaps what="Deleted topics" reasons={error ? [error] : (data?.notes ?? [])} />;
  return (
    <Card title={many(data.topics.length, "deleted topic")} aside={<code>highwater undelete --topic NAME</code>}>
      <Notes notes={data.notes} />
      <Table label="Table of deleted topics" rows={data.topics} columns={columns} empty="" />
    </Card>
  );
}

import { useWatch } from "../api";
import { duration, firstFew, many } from "../format";
import { type Column, numberColumn, Table, textColumn } from "../table";
import type { Transaction } from "../types";
import { Answer, Badge, Card, counted, emptyOrUnknown, Gaps, matches, Page, Search } from "../ui";

const longOpen = 60e3; // the default of transaction.timeout.ms

const columns: Column<Transaction>[] = [
  textColumn("Transactional id", (t) => t.id, 32),
  {
    title: "State",
    cell: (t) => <Badge tone={t.open > longOpen ? "warn" : t.open >= 0 ? "info" : "plain"}>{t.state}</Badge>,
    order: (t) => t.state,
    width: 20,
  },
  numberColumn("Open for", (t) => (t.open < 0 ? null : t.open), duration),
  numberColumn("Timeout", (t) => t.timeout, duration),
  numberColumn("Producer", (t) => t.producer, String),
  numberColumn("Coordinator", (t) => t.coordinator, String),
  textColumn("Partitions", (t) => firstFew(t.partitions) || "–", 32),
];

export function Transactions({ query }: { query: URLSearchParams }) {
  return (
    <Page
      title="Transactions"
      about="Consumers with read_committed wait behind the oldest open transaction of a partition."
      watched={useWatch<{ transactions: Transaction[]; missing: string[] }>("transactions")}
    >
      {({ transactions, missing }) => {
        const rows = transactions.filter((t) => matches(query, t.id, ...t.partitions));
        const old = transactions.filter((t) => t.open > longOpen);
        return (
          <>
            <Gaps what="Transactions" reasons={missing} />
            {old.length > 0 && (
              <Answer
                problem={{
                  harms: false,
                  state: 0,
                  title: `Open for more than a minute: ${many(old.length, "transaction")}`,
                  partitions: firstFew([...new Set(old.flatMap((t) => t.partitions))]),
                  causes: [],
                  advice:
                    "Look at their producers. The coordinator aborts a transaction at its timeout. kafka-transactions.sh forceTerminateTransaction ends one now.",
                }}
              />
            )}
            <Card
              title={counted(missing, rows.length, "transactional id")}
              aside={<Search label="Find an id or a partition" query={query} />}
            >
              <Table
                label="Table of transactions"
                rows={rows}
                columns={columns}
                empty={emptyOrUnknown(missing, query.has("q") ? "No transaction matches." : "There are no transactions that you may see.")}
              />
            </Card>
          </>
        );
      }}
    </Page>
  );
}

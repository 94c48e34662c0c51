import type { ComponentChildren as Children } from "preact";
import { useMemo, useState } from "preact/hooks";

export interface Column<Row> {
  title: string;
  cell: (row: Row) => Children;
  /** Makes the column sortable. */
  order?: (row: Row) => number | string;
  number?: boolean;
  /** Its share of a long table, in characters. */
  width?: number;
}

// A long table draws only the rows near those that are visible. They must all have the same height.
const longTable = 100;
const rowHeight = 40;
const drawn = 40;
const above = 6;

const collator = new Intl.Collator("en", { numeric: true });

function compare(a: number | string, b: number | string): number {
  return typeof a === "number" && typeof b === "number" ? a - b : collator.compare(`${a}`, `${b}`);
}

export function Table<Row>({ label, columns, rows, empty }: { label: string; columns: Column<Row>[]; rows: Row[]; empty: Children }) {
  const [sort, setSort] = useState<{ title: string; down: boolean }>();
  const [top, setTop] = useState(0);
  const order = columns.find((c) => c.title === sort?.title)?.order;
  const sorted = useMemo(
    () => (order ? [...rows].sort((a, b) => compare(order(a), order(b)) * (sort?.down ? -1 : 1)) : rows),
    [rows, order, sort],
  );
  if (rows.length === 0) return <p class="empty">{empty}</p>;
  const long = rows.length > longTable;
  const first = long ? Math.max(Math.min(top - above, rows.length - drawn), 0) : 0;
  const shown = long ? sorted.slice(first, first + drawn) : sorted;
  const widths = columns.map((c) => c.width ?? 14);
  return (
    <section
      class={long ? "table long" : "table"}
      aria-label={label}
      // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
      tabIndex={0}
      onScroll={(e) => setTop(Math.floor(e.currentTarget.scrollTop / rowHeight))}
    >
      <table aria-rowcount={rows.length + 1} style={long ? { minWidth: `${widths.reduce((a, b) => a + b)}ch` } : {}}>
        <thead>
          <tr aria-rowindex={1}>
            {columns.map((c, i) => (
              <th
                key={c.title}
                scope="col"
                class={c.number ? "number" : ""}
                style={long ? { width: `${widths[i]}ch` } : {}}
                aria-sort={sort?.title === c.title ? (sort.down ? "descending" : "ascending") : undefined}
              >
                {c.order ? (
                  <button
                    type="button"
                    onClick={() => setSort({ title: c.title, down: sort?.title === c.title ? !sort.down : !!c.number })}
                  >
                    {c.title}
                  </button>
                ) : (
                  c.title
                )}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {first > 0 && <tr key="above" style={{ height: `${first * rowHeight}px` }} />}
          {shown.map((row, i) => (
            <Line key={first + i} index={first + i} row={row} columns={columns} />
          ))}
          {long && <tr key="below" style={{ height: `${(rows.length - first - shown.length) * rowHeight}px` }} />}
        </tbody>
      </table>
    </section>
  );
}

/** A row. Scrolling doesn't build it again. */
function Line<Row>({ index, row, columns }: { index: number; row: Row; columns: Column<Row>[] }) {
  return useMemo(
    () => (
      <tr aria-rowindex={index + 2}>
        {columns.map((c) => (
          <td key={c.title} class={c.number ? "number" : ""}>
            {c.cell(row)}
          </td>
        ))}
      </tr>
    ),
    [index, row, columns],
  );
}

/** A column of text. */
export const textColumn = <Row,>(title: string, text: (row: Row) => string, width?: number): Column<Row> => ({
  title,
  cell: (row) => <bdi>{text(row)}</bdi>,
  order: text,
  width,
});

/** A column of numbers, of which some may be unknown. */
export function numberColumn<Row>(
  title: string,
  value: (row: Row) => number | null | undefined,
  format: (n: number) => string,
): Column<Row> {
  const cell = (row: Row) => {
    const n = value(row);
    return n === null || n === undefined ? "–" : format(n);
  };
  return { title, cell, order: (row) => value(row) ?? -1, number: true };
}

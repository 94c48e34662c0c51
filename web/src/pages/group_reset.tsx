import { useState } from "preact/hooks";
import { change } from "../api";
import { Dialog, Field, Pending, useAnswer } from "../dialog";
import { count, localTime, many, sum } from "../format";
import { numberColumn, Table, textColumn } from "../table";
import type { Reset } from "../types";

const targets = {
  earliest: "The start of the log",
  latest: "The end of the log",
  time: "A time",
  offset: "An offset",
  shift: "So many offsets further",
};

export function ResetOffsets({ group, topics, onClose }: { group: string; topics: string[]; onClose: () => void }) {
  const [topic, setTopic] = useState("");
  const [partition, setPartition] = useState("");
  const [to, setTo] = useState("earliest");
  const [time, setTime] = useState(() => localTime(Date.now() - 3600e3));
  const [amount, setAmount] = useState("1");
  const hasAmount = to === "offset" || to === "shift";
  const number = to === "time" ? new Date(time).getTime() : hasAmount ? Number(amount || Number.NaN) : 0;
  const valid = Number.isSafeInteger(number) && /^\d{0,9}$/.test(partition);
  const step = { action: "reset-offsets", group, topic, partition: Number(partition || -1), to, number };
  const { data: rows, error } = useAnswer<Reset[]>(valid ? step : null);
  const skipped = sum(rows?.map((r) => Math.max(r.skipped, 0)) ?? []);
  const again = sum(rows?.map((r) => Math.max(-r.skipped, 0)) ?? []);
  const unplaced = rows?.filter((r) => r.from < 0) ?? [];
  const maySkip = sum(unplaced.map((r) => r.maySkip ?? 0));
  const run = () => change({ ...step, offsets: rows });
  const override =
    skipped > 0 ? "Go on, although the group skips records" : maySkip > 0 ? "Go on, although the group may skip records" : undefined;
  const plan = rows?.map((r) => r.from);
  return (
    <Dialog title="Reset the offsets" action={{ label: "Reset", override, step, plan, disabled: !rows, run }} onClose={onClose}>
      <Field label="Topic">
        <select value={topic} onChange={(e) => setTopic(e.currentTarget.value)}>
          <option value="">All in which the group has offsets</option>
          {topics.map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </Field>
      <Field label="Only partition">
        <input inputMode="numeric" placeholder="All" value={partition} onInput={(e) => setPartition(e.currentTarget.value)} />
      </Field>
      <Field label="Move to">
        <select value={to} onChange={(e) => setTo(e.currentTarget.value)}>
          {Object.entries(targets).map(([value, title]) => (
            <option key={value} value={value}>
              {title}
            </option>
          ))}
        </select>
      </Field>
      {to === "time" && (
        <Field label="Local time">
          <input type="datetime-local" step="1" value={time} onInput={(e) => setTime(e.currentTarget.value)} />
        </Field>
      )}
      {hasAmount && (
        <Field label="Number" hint={to === "shift" ? "A negative number goes back." : undefined}>
          <input type="number" value={amount} onInput={(e) => setAmount(e.currentTarget.value)} />
        </Field>
      )}
      {valid && !rows && <Pending error={error} />}
      {rows && (
        <>
          <p class={`notice ${skipped > 0 ? "bad" : "info"}`} role="status">
            The group skips {many(skipped, "offset")}, and reads {count(again)} again.
          </p>
          {unplaced.length > 0 && (
            <p class={`notice ${maySkip > 0 ? "bad" : "info"}`}>
              The group has no position in {many(unplaced.length, "partition")}, and gets one.{" "}
              {maySkip > 0 && `It may skip up to ${many(maySkip, "offset")} there.`}
            </p>
          )}
          <Table<Reset>
            label="Table of new offsets"
            rows={rows}
            empty=""
            columns={[
              textColumn("Partition", (r) => `${r.topic}-${r.partition}`),
              numberColumn("Now", (r) => (r.from < 0 ? null : r.from), count),
              numberColumn("New", (r) => r.to, count),
            ]}
          />
          <p class="muted">
            Consumers that assign their own partitions are no members. Stop them too, or they commit their old offsets again.
          </p>
          {to === "shift" && <p class="muted">A shift leaves out the partitions in which the group has no position.</p>}
        </>
      )}
    </Dialog>
  );
}

import { useState } from "preact/hooks";
import { change } from "../api";
import { Dialog, Field, Pending, useAnswer } from "../dialog";
import { count, duration, many, size } from "../format";
import { numberColumn, Table, textColumn } from "../table";
import type { Config, Expiry, SettingPlan } from "../types";
import { Notes } from "../ui";

/** Adds the unit, so that a missing zero stands out. */
function spelled(key: string, value: string): string {
  const unit = key.endsWith(".ms") ? duration : key.endsWith(".bytes") ? size : undefined;
  return unit && Number(value) > 0 ? `${value} (${unit(Number(value))})` : value || "nothing";
}

export function EditSetting({ topic, config, onClose }: { topic: string; config: Config; onClose: () => void }) {
  const [value, setValue] = useState(config.value);
  const [inherit, setInherit] = useState(false);
  const step = { action: "set-setting", topic, setting: config.name, value, default: inherit };
  const { data: plan, error } = useAnswer<SettingPlan>(step);
  const danger = !!(plan?.warnings.length || plan?.expiry?.offsets || plan?.expiry?.groups.length || plan?.expiry?.notes.length);
  const run = () => change({ ...step, old: plan?.old });
  return (
    <Dialog
      title={`Set ${config.name}`}
      action={{
        label: danger ? "Set it anyway" : "Set it",
        override: danger ? "Go on, although records can be lost" : undefined,
        step,
        plan: [plan?.old, plan?.warnings, plan?.expiry?.groups.map((g) => g.id)], // the counts change with every record
        disabled: !plan,
        run,
      }}
      onClose={onClose}
    >
      <Field label="New value">
        <input value={value} disabled={inherit} onInput={(e) => setValue(e.currentTarget.value)} />
      </Field>
      {config.own && (
        <label class="switch">
          <input type="checkbox" checked={inherit} onChange={(e) => setInherit(e.currentTarget.checked)} /> Use the brokers' default
        </label>
      )}
      {plan ? (
        <>
          <p role="status">
            From {spelled(config.name, plan.old)} to {spelled(config.name, plan.new)}.
          </p>
          <Notes notes={plan.warnings} />
          {plan.expiry && <Expiring expiry={plan.expiry} />}
        </>
      ) : (
        <Pending error={error} />
      )}
    </Dialog>
  );
}

function Expiring({ expiry: e }: { expiry: Expiry }) {
  return (
    <>
      <Notes notes={e.notes} />
      {e.offsets === 0 && e.notes.length === 0 && <p>No record is beyond the new retention yet.</p>}
      {e.offsets > 0 && (
        <p class="notice bad">
          Retention deletes {e.estimated && "about "}
          {count(e.offsets)} of {many(e.total, "offset")}
          {e.bytes >= 0 && `, roughly ${size(e.bytes)}`}. It deletes whole segments, so some go later. It can't be undone.
        </p>
      )}
      {e.groups.length > 0 && <p class="notice warn">These groups have unread records, and get less time for them.</p>}
      <Table<Expiry["groups"][number]>
        label="Table of groups that would miss records"
        rows={e.groups}
        empty="No group that you may see is known to have unread records here."
        columns={[
          textColumn("Group", (g) => g.id),
          numberColumn("Would miss", (g) => g.offsets, count),
          numberColumn("Also unread", (g) => g.later, count),
        ]}
      />
    </>
  );
}

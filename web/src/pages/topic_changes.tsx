// The dialogs that change a topic, apart from its settings.

import { useState } from "preact/hooks";
import { change } from "../api";
import { type Action, Dialog, Field, type Judgement, Safety, useJudgement } from "../dialog";
import { duration, many, size } from "../format";
import { go } from "../router";
import type { Move, Partition, Topic } from "../types";
import { TopicUsers, useTopicUsers } from "./clients";

/** The button of a step that highwater safe has judged. The server judges again unless it is forced. */
function judged(label: string, step: object | null, { data: verdict, error }: Judgement): Action {
  const force = !!error || verdict?.safe === false;
  const impossible = verdict?.reasons.some((r) => r.kind === "invalid" || r.kind === "impossible");
  return {
    label: force ? `${label} anyway` : label,
    override: force ? `Go on, although it is not ${verdict ? "safe" : "known to be safe"}` : undefined,
    step,
    plan: verdict?.reasons.map((r) => (r.kind === "no-space" ? r.kind : r.text)), // its bytes change with each write
    disabled: !(verdict || error) || impossible,
    run: () => change({ ...step, force }),
  };
}

export function SetMinISR({ topic, onClose }: { topic: Topic; onClose: () => void }) {
  const [text, setText] = useState(`${topic.minIsr || 1}`);
  const step = /^[1-9]\d{0,3}$/.test(text) ? { action: "min-isr", topic: topic.name, minIsr: Number(text) } : null;
  const judgement = useJudgement(step);
  return (
    <Dialog title="Set min.insync.replicas" action={judged("Set it", step, judgement)} onClose={onClose}>
      <Field label="Replicas that a write with acks=all needs">
        <input type="number" min="1" value={text} onInput={(e) => setText(e.currentTarget.value)} />
      </Field>
      {step && <Safety step={`set it to ${text}`} judgement={judgement} />}
      {step && step.minIsr < topic.minIsr && (
        <p class="notice warn">An acknowledged record may then exist on only {many(step.minIsr, "node")}.</p>
      )}
    </Dialog>
  );
}

export function Reassign({ partition: p, move, onClose }: { partition: Partition; move?: Move; onClose: () => void }) {
  const [text, setText] = useState((move?.target ?? p.replicas).join(", "));
  const [cancelling, setCancelling] = useState(false);
  const words = text.split(/[\s,]+/).filter(Boolean);
  const valid = words.length > 0 && words.every((word) => /^\d{1,9}$/.test(word));
  const step = valid && !cancelling ? { action: "reassign", topic: p.topic, partition: p.partition, replicas: words.map(Number) } : null;
  const judgement = useJudgement(step);
  if (cancelling) return <CancelMove partition={p} onClose={onClose} />;
  const copied = `${p.tier ? "at most " : ""}${p.bytes > 0 ? size(p.bytes) : "the log"}`;
  return (
    <Dialog title={`Reassign ${p.topic}-${p.partition}`} action={judged("Reassign", step, judgement)} onClose={onClose}>
      {move && (
        <p class="notice info">
          It is moving to {move.target.join(", ")}. Other brokers replace that target.{" "}
          <button type="button" class="small" onClick={() => setCancelling(true)}>
            Cancel the move
          </button>
        </p>
      )}
      <Field label="Brokers" hint={`Their ids, the preferred leader first. Each new one copies ${copied}. The console sets no throttle.`}>
        <input value={text} onInput={(e) => setText(e.currentTarget.value)} />
      </Field>
      {!valid && <p class="notice warn">Enter the ids of brokers, such as 1, 2, 3.</p>}
      {step && <Safety step={`move it to ${words.join(", ")}`} judgement={judgement} />}
    </Dialog>
  );
}

function CancelMove({ partition: p, onClose }: { partition: Partition; onClose: () => void }) {
  const step = { action: "cancel-move", topic: p.topic, partition: p.partition };
  const judgement = useJudgement(step);
  return (
    <Dialog
      title={`Cancel the move of ${p.topic}-${p.partition}`}
      action={judged("Cancel the move", step, judgement)}
      dismiss="Let it go on"
      onClose={onClose}
    >
      <p>The new replicas are deleted. A throttle of the move stays until the tool that has set it removes it.</p>
      <Safety step="go back to its earlier replicas" judgement={judgement} />
    </Dialog>
  );
}

const coordinatorTopics = ["__consumer_offsets", "__transaction_state", "__share_group_state"];

export function DeleteTopic({ topic, tiered, keeps, onClose }: { topic: Topic; tiered: boolean; keeps: number; onClose: () => void }) {
  const [typed, setTyped] = useState("");
  const users = useTopicUsers(topic.name);
  const run = () => change({ action: "delete-topic", topic: topic.name }).then(() => go("topics"));
  const ofCoordinator = coordinatorTopics.includes(topic.name);
  const kept = keeps > 0 && !ofCoordinator;
  if (topic.protected) {
    return (
      <Dialog title={`${topic.name} is protected`} onClose={onClose}>
        {ofCoordinator ? (
          <p>It has the state of all groups or transactions.</p>
        ) : (
          <p>
            It matches <code>{topic.protected}</code> in <code>highwater.protected.topics</code>. Change that config to delete it.
          </p>
        )}
      </Dialog>
    );
  }
  return (
    <Dialog
      title={`Delete ${topic.name}`}
      action={{
        label: kept ? "Delete the topic" : "Delete for good",
        danger: true,
        disabled: typed !== topic.name || !(users.data || users.error),
        run,
      }}
      onClose={onClose}
    >
      <p class="notice bad">
        This deletes {topic.bytes > 0 ? `${size(topic.bytes)} of` : "all"} records in {many(topic.partitions, "partition")}, on all replicas
        {tiered && ", and all records in remote storage"}.{" "}
        {kept ? `For ${duration(keeps)}, highwater undelete can bring it back, unless a disk fills up.` : "It can't be undone."}
      </p>
      <TopicUsers users={users} />
      {!!users.data?.total && (
        <p>
          With <code>auto.create.topics.enable</code>, these clients can create it again, with the default settings. Stop them first.
        </p>
      )}
      <Field label="Type the topic's name">
        <input value={typed} autocomplete="off" onInput={(e) => setTyped(e.currentTarget.value)} />
      </Field>
    </Dialog>
  );
}

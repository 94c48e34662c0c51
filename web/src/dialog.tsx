// Dialogs that ask whether a step is safe, or that change the cluster.

import type { ComponentChildren as Children } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";
import { describe, post, type Watched } from "./api";
import { firstFew } from "./format";
import type { Harm, Verdict } from "./types";

interface DialogProps {
  title: string;
  /** Without it, the dialog only informs. */
  action?: { label: string; danger?: boolean; disabled?: boolean; run: (form: FormData) => Promise<unknown> };
  onClose: () => void;
  children: Children;
}

export function Dialog({ title, action, onClose, children }: DialogProps) {
  const ref = useRef<HTMLDialogElement>(null);
  const id = useId();
  const [state, setState] = useState<{ busy?: boolean; error?: string }>({});
  useEffect(() => ref.current?.showModal(), []);
  const submit = (form: HTMLFormElement) => {
    if (state.busy || action?.disabled) return;
    setState({ busy: true });
    action?.run(new FormData(form)).then(
      () => ref.current?.close(),
      (error) => setState({ error: describe(error) }),
    );
  };
  return (
    <dialog ref={ref} aria-labelledby={id} onClose={onClose}>
      <form
        onSubmit={(e) => {
          e.preventDefault();
          submit(e.currentTarget);
        }}
      >
        <h2 id={id}>{title}</h2>
        {children}
        {state.error && (
          <p class="notice bad" role="alert">
            {state.error}
          </p>
        )}
        <div class="buttons">
          <button type="button" onClick={() => ref.current?.close()}>
            {action ? "Cancel" : "Close"}
          </button>
          {action && (
            <button type="submit" class={action.danger ? "danger" : "primary"} disabled={action.disabled}>
              {action.label}
            </button>
          )}
        </div>
      </form>
    </dialog>
  );
}

/** Shows the dialog of a change, unless the cluster would refuse it because of its role. */
export function OnPrimary({ watched, onClose, children }: { watched: Watched<unknown>; onClose: () => void; children: Children }) {
  if (!watched.refusal) return <>{children}</>;
  return (
    <Dialog title="Not in this cluster" onClose={onClose}>
      <p class="notice warn">{watched.refusal}</p>
    </Dialog>
  );
}

export function Field({ label, hint, children }: { label: string; hint?: string; children: Children }) {
  return (
    // biome-ignore lint/a11y/noLabelWithoutControl: the children are the control
    <label class="field">
      <span>{label}</span>
      {children}
      {hint && <small class="muted">{hint}</small>}
    </label>
  );
}

export type Judgement = Watched<Verdict>;

/** Asks whether a step is safe, or what it does. With null, it asks nothing. */
export function useAnswer<T>(step: object | null): Watched<T> {
  const question = JSON.stringify(step);
  const [answer, setAnswer] = useState<Watched<T> & { question?: string }>({});
  useEffect(() => {
    if (question === "null") return;
    let wanted = true;
    const timer = setTimeout(
      () =>
        // the user may still be typing
        post<T>("ask", JSON.parse(question))
          .then(
            (data) => ({ data }),
            (error) => ({ error: describe(error) }),
          )
          .then((result) => wanted && setAnswer({ question, ...result })),
      200,
    );
    return () => {
      wanted = false;
      clearTimeout(timer);
    };
  }, [question]);
  return answer.question === question ? answer : {};
}

export const useJudgement = useAnswer<Verdict>;

/** Stands in for an answer that is on its way, or has failed. */
export function Pending({ error }: { error?: string }) {
  return (
    <p class={`notice ${error ? "warn" : "plain"}`} role="status">
      {error ?? "Asking what would happen …"}
    </p>
  );
}

function harm(risk: Harm): string {
  return [
    risk.quorum && "the controllers would lose their majority",
    risk.offline && `${firstFew(risk.offline)} would go offline`,
    risk.noWrites && `${firstFew(risk.noWrites)} would stop accepting writes`,
  ]
    .filter(Boolean)
    .join("; ");
}

export function Safety({ step, judgement: { data: verdict, error } }: { step: string; judgement: Judgement }) {
  const reasons = verdict?.reasons ?? [];
  const risks = [
    ...(verdict?.risks ?? []).slice(0, 5).map((r) => `without node ${r.node}, ${harm(r)}`),
    ...(verdict?.rackRisks ?? []).slice(0, 5).map((r) => `without rack ${r.rack}, ${harm(r)}`),
  ];
  return (
    <div role="status" class={`notice safety ${verdict ? (verdict.safe ? "good" : "bad") : error ? "warn" : "plain"}`}>
      <strong>
        {verdict
          ? `${verdict.safe ? "Yes, it is" : "No, it is not"} safe to ${step}.`
          : (error ?? `Asking whether it is safe to ${step} …`)}
      </strong>
      {reasons.length > 0 && (
        <ul>
          {reasons.slice(0, 5).map((r) => (
            <li key={r.text}>{r.text}</li>
          ))}
          {reasons.length > 5 && <li>and {reasons.length - 5} more</li>}
        </ul>
      )}
      {verdict?.safe && <p>After that, one more failure would {risks.length > 0 ? "hurt:" : "not hurt."}</p>}
      {verdict?.safe && risks.length > 0 && (
        <ul>
          {risks.map((text) => (
            <li key={text}>{text}</li>
          ))}
        </ul>
      )}
      {verdict?.safe && verdict.votersWithoutRack && (
        <p>The racks of these controllers are unknown: {verdict.votersWithoutRack.join(", ")}.</p>
      )}
    </div>
  );
}

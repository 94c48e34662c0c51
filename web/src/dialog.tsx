// Dialogs that ask whether a step is safe, or that change the cluster.

import type { ComponentChildren as Children } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";
import { describe, post, type Watched } from "./api";
import { firstFew } from "./format";
import type { Harm, Verdict } from "./types";

export interface Action {
  label: string;
  danger?: boolean;
  disabled?: boolean;
  /** What the user must agree to first. The consent ends when the plan changes. */
  override?: string;
  /** What the user has entered, and what the dialog shows of its effects. */
  step?: unknown;
  plan?: unknown;
  run: (form: FormData) => Promise<unknown>;
}

interface DialogProps {
  title: string;
  /** Without it, the dialog only informs. */
  action?: Action;
  /** The label of the button that changes nothing. */
  dismiss?: string;
  onClose: () => void;
  children: Children;
}

export function Dialog({ title, action, dismiss = action ? "Cancel" : "Close", onClose, children }: DialogProps) {
  const ref = useRef<HTMLDialogElement>(null);
  const id = useId();
  const question = JSON.stringify(action?.step);
  const plan = JSON.stringify([action?.step, action?.plan]);
  const [state, setState] = useState<{ busy?: boolean; error?: string }>({});
  const [agreed, setAgreed] = useState<string>();
  const blocked = !!action?.disabled || (!!action?.override && agreed !== plan);
  useEffect(() => {
    ref.current?.showModal();
    ref.current?.scrollTo(0, 0); // the focus may be on the last button
  }, []);
  useEffect(() => setAgreed(undefined), [plan]);
  useEffect(() => setState(({ busy }) => ({ busy })), [question]); // an error was about another step
  const submit = (form: HTMLFormElement) => {
    if (state.busy || blocked) return;
    setState({ busy: true });
    action?.run(new FormData(form)).then(
      () => ref.current?.close(),
      (error) => {
        if (ref.current?.open) setState({ error: describe(error) });
        else dispatchEvent(new CustomEvent("failed", { detail: `${title}: ${describe(error)}` })); // the user didn't wait
      },
    );
  };
  return (
    <dialog ref={ref} aria-labelledby={id} onClose={onClose}>
      <form
        onKeyDown={(e) => action?.override && e.key === "Enter" && e.target instanceof HTMLInputElement && e.preventDefault()}
        onSubmit={(e) => {
          e.preventDefault();
          submit(e.currentTarget);
        }}
      >
        <h2 id={id}>{title}</h2>
        {children}
        {action?.override && !action.disabled && (
          <label class="switch">
            <input type="checkbox" checked={agreed === plan} onChange={(e) => setAgreed(e.currentTarget.checked ? plan : undefined)} />{" "}
            {action.override}
          </label>
        )}
        {state.error && (
          <p class="notice bad" role="alert">
            The last attempt: {state.error}
          </p>
        )}
        <div class="buttons">
          <button type="button" onClick={() => ref.current?.close()}>
            {dismiss}
          </button>
          {action && (
            <button type="submit" class={action.danger || action.override ? "danger" : "primary"} disabled={blocked}>
              {action.label}
            </button>
          )}
        </div>
      </form>
    </dialog>
  );
}

const confirmationMs = 20_000;

/** Shows what the last change has done, also on the next page. */
export function Confirmation() {
  const [done, setDone] = useState<{ text: string; failed: boolean }>();
  useEffect(() => {
    const show = (event: Event) => setDone({ text: (event as CustomEvent<string>).detail, failed: event.type === "failed" });
    const listening = new AbortController();
    for (const type of ["done", "failed"]) addEventListener(type, show, { signal: listening.signal });
    return () => listening.abort();
  }, []);
  useEffect(() => {
    const timer = setTimeout(setDone, confirmationMs);
    return () => clearTimeout(timer);
  }, [done]);
  return (
    <div class="confirmation" role="status">
      {done && <p class={`notice ${done.failed ? "bad" : "good"}`}>{done.text}</p>}
    </div>
  );
}

interface IfAllowedProps {
  /** Has the refusal of a cluster that takes no such change in its role. */
  watched?: Watched<unknown>;
  /** The action, and its topic. */
  step?: object;
  onClose: () => void;
  children: Children;
}

/** Shows the dialog of a change, unless the cluster's role or the user's ACLs would refuse it. */
export function IfAllowed({ watched, step, onClose, children }: IfAllowedProps) {
  const { data: denial } = useAnswer<string>(step && !watched?.refusal ? { ...step, permission: true } : null);
  if (!watched?.refusal && !denial) return <>{children}</>;
  return (
    <Dialog title={denial ? "Not allowed" : "Not in this cluster"} onClose={onClose}>
      <p class="notice warn">{denial || watched?.refusal}</p>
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

const typingMs = 200;
const refreshMs = 2000;

/** Asks whether a step is safe, or what it does, and keeps the answer up to date. With null, it asks nothing. */
export function useAnswer<T>(step: object | null): Watched<T> {
  const question = JSON.stringify(step);
  const [answer, setAnswer] = useState<Watched<T> & { question?: string }>({});
  useEffect(() => {
    if (question === "null") return;
    let wanted = true;
    const ask = async () => {
      const began = performance.now();
      if (!document.hidden) {
        const result = await post<T>("ask", JSON.parse(question)).then(
          (data) => ({ data }),
          (error) => ({ error: describe(error) }),
        );
        if (!wanted) return;
        setAnswer({ question, ...result });
      }
      timer = setTimeout(ask, Math.max(refreshMs, 4 * (performance.now() - began))); // a large cluster is asked less often
    };
    let timer = setTimeout(ask, typingMs);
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
      {verdict?.unchecked?.slice(0, 5).map((text) => (
        <p key={text}>Note: {text}.</p>
      ))}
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

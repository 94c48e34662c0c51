import { useState } from "preact/hooks";
import { describe, post, useSession, useWatch } from "../api";
import { Dialog, Safety, useJudgement } from "../dialog";
import { count, duration, moment } from "../format";
import { topicAddress } from "../router";
import type { Lab, LabNode } from "../types";
import { Badge, Card, Page, Stat, type Tone } from "../ui";
import { Guide } from "./lab_guide";
import { Logs } from "./lab_logs";
import { type Controls, type Fault, remedy, role } from "./lab_nodes";

const act = (lab: string, node = 0) => post("do", { action: "lab", lab, node });

export function LabPage() {
  const [error, setError] = useState("");
  const [asked, setAsked] = useState<{ fault: Fault; node: number }>();
  const { write } = useSession();
  const controls: Controls = {
    run: (action, node) =>
      act(action, node).then(
        () => setError(""),
        (failure) => setError(describe(failure)),
      ),
    confirm: (fault, node) => setAsked({ fault, node }),
  };
  return (
    <Page
      live
      title="Lab"
      about="Real nodes on this machine. Make them fail, and watch one partition survive."
      watched={useWatch<Lab>("lab")}
    >
      {(lab) => (
        <>
          <Guide lab={lab} controls={controls} />
          {error && (
            <p class="notice bad" role="alert">
              {error}
            </p>
          )}
          <div class="cards nodes">
            {lab.nodes.map((n) => (
              <NodeCard key={n.id} node={n} lab={lab} controls={write ? controls : undefined} />
            ))}
          </div>
          <Card title="The log on each replica" aside={lab.partition && <a href={`${topicAddress(lab.topic)}/messages`}>{lab.topic}-0</a>}>
            {lab.partition ? <Logs lab={lab} /> : <p class="empty">The log appears when the producer starts.</p>}
          </Card>
          <div class="halves">
            <Load lab={lab} controls={controls} />
            <Card title="What happened">
              {lab.events.length === 0 ? (
                <p class="empty">Nothing has failed yet.</p>
              ) : (
                // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
                <ol class="events" aria-label="Events, the newest first" aria-live="polite" tabIndex={0}>
                  {[...lab.events].reverse().map((e) => (
                    <li key={`${e.at} ${e.text}`} class={e.kind}>
                      <time>{moment(e.at).slice(11, 21)}</time>
                      <span>{e.text}</span>
                    </li>
                  ))}
                </ol>
              )}
            </Card>
          </div>
          {asked && <Confirm {...asked} onClose={() => setAsked(undefined)} />}
        </>
      )}
    </Page>
  );
}

const faults: Record<Fault, [verb: string, effect: string]> = {
  kill: ["Kill", "Its process ends at once, as with kill -9."],
  freeze: ["Freeze", "Its process stands still, as silent as a host without power."],
  cut: ["Cut", "It loses all traffic with the other nodes. Clients still reach it."],
};

function Confirm({ fault, node, onClose }: { fault: Fault; node: number; onClose: () => void }) {
  const judgement = useJudgement({ action: "stop", node });
  const [verb, effect] = faults[fault];
  return (
    <Dialog title={`${verb} node ${node}?`} action={{ label: `${verb} it`, danger: true, run: () => act(fault, node) }} onClose={onClose}>
      <p>{effect}</p>
      <Safety step={`stop node ${node}`} judgement={judgement} />
    </Dialog>
  );
}

const conditions: Record<LabNode["condition"], [Tone, string]> = {
  running: ["good", "Running"],
  starting: ["info", "Starting"],
  dead: ["bad", "Dead"],
  frozen: ["info", "Frozen"],
  cut: ["warn", "Cut off"],
};

function NodeCard({ node: n, lab, controls }: { node: LabNode; lab: Lab; controls?: Controls }) {
  const [tone, name] = conditions[n.condition];
  const cure = remedy(n, lab);
  const offered: Fault[] = n.condition === "dead" ? [] : cure ? ["kill"] : ["kill", "freeze", "cut"];
  return (
    <section class={`card node ${n.condition} ${lab.partition?.leader === n.id ? "leads" : ""}`} aria-label={`Node ${n.id}`}>
      <header>
        <h2>Node {n.id}</h2>
        <Badge tone={tone}>{name}</Badge>
      </header>
      <p>
        <strong>{role(n, lab)}</strong>
        {lab.controller === n.id && <span class="muted"> · active controller</span>}
      </p>
      {controls && (
        <div class="buttons">
          {cure && (
            <button type="button" class="primary" onClick={() => controls.run(cure[0], n.id)}>
              {cure[1]}
            </button>
          )}
          {offered.map((fault) => (
            <button key={fault} type="button" onClick={() => controls.confirm(fault, n.id)}>
              {faults[fault][0]}
            </button>
          ))}
        </div>
      )}
    </section>
  );
}

function Load({ lab: { load }, controls }: { lab: Lab; controls: Controls }) {
  const choice = (action: string, label: string, chosen: boolean) => (
    <button type="button" aria-pressed={chosen} onClick={() => controls.run(action)}>
      {label}
    </button>
  );
  return (
    <Card
      title="Producer and consumer"
      aside={
        <div class="choice">
          {choice("acks-all", "acks=all", load.running && load.acksAll)}
          {choice("acks-1", "acks=1", load.running && !load.acksAll)}
          {choice("pause", "Off", !load.running)}
        </div>
      }
    >
      <div class="counters">
        <Stat label="Sent" value={count(load.sent)} />
        <Stat label="Acknowledged" value={count(load.acknowledged)} />
        <Stat label="Read" value={count(load.read)} />
        <Stat label="Lost" value={count(load.lost)} tone={load.lost ? "bad" : "good"} />
        <Stat label="Doubled" value={count(load.doubled)} tone={load.doubled ? "bad" : "good"} />
        <Stat label="Longest wait" value={duration(load.longestWait)} />
      </div>
    </Card>
  );
}

// The lab's steps. They follow from the lab's state, so they also fit after a detour.

import type { Lab } from "../types";
import { type Controls, remedy } from "./lab_nodes";

interface Step {
  number: number;
  title: string;
  text: string;
  button?: [label: string, press: () => void];
}

const steps = 5;

/** Returns the election that has replaced a node since it last worked. That may be noticed before its fault. */
function replacement({ events }: Lab, node: number) {
  const own = events.filter((e) => e.node === node);
  const began = own.slice(own.map((e) => e.kind).lastIndexOf("repair") + 1).find((e) => e.kind === "fault");
  return own.filter((e) => e.kind === "election" && e.at >= (began?.at ?? 0) - 1000).at(-1);
}

function nextStep(lab: Lab, { run, confirm }: Controls): Step {
  const { partition: p, load, events } = lab;
  const broken = lab.nodes.filter((n) => n.condition !== "running");
  const [first] = broken;
  const cure = first && remedy(first, lab);
  const repair: Step["button"] = first &&
    cure && [cure[1].endsWith(" all") ? cure[1] : `${cure[1]} node ${first.id}`, () => run(cure[0], first.id)];
  const last = (kind: string) => events.filter((e) => e.kind === kind).at(-1);
  if (2 * broken.length > lab.nodes.length) {
    return {
      number: 3,
      title: "Most nodes are gone",
      button: repair,
      text: "The controllers have no majority, so nobody can elect a leader or change the ISR. The high watermark stands still: the cluster refuses writes rather than risk them.",
    };
  }
  if (!p || (!load.running && !first)) {
    return {
      number: 1,
      title: "Write some records",
      button: ["Start the producer", () => run("acks-all")],
      text: `A producer writes five records a second with acks=all. The leader acknowledges each one when all replicas in sync have it.`,
    };
  }
  if (first?.condition === "cut" && !load.acksAll && (p.leader === first.id || replacement(lab, first.id))) {
    return {
      number: 5,
      title: load.lost ? "Acknowledged records are lost" : "Watch the counters",
      button: repair,
      text: "Until a leader notices that it is cut off, it acknowledges records that only it has. The next leader writes others at those offsets. When the old one returns, it drops its own.",
    };
  }
  if (first?.condition === "starting") {
    return { number: 3, title: `Node ${first.id} is starting`, text: "It reads its log, and then asks the leader for what it has missed." };
  }
  if (first) {
    const election = replacement(lab, first.id);
    const elected = election && p.leader !== first.id;
    return {
      number: 3,
      title: elected ? "See who leads next, and why" : `Node ${first.id} is missing`,
      button: repair,
      text: elected
        ? election.text
        : p.leader === first.id
          ? "The others are about to notice, and the controller will then elect a leader from the ISR."
          : "It was only a follower. Once it has left the ISR, the others go on without it.",
    };
  }
  if (p.isr.length < p.replicas.length) {
    return { number: 3, title: "Catching up", text: "The node copies what it has missed, and then joins the ISR again." };
  }
  if (!last("election")) {
    return {
      number: 2,
      title: "Kill the leader",
      button: [`Kill node ${p.leader}`, () => confirm("kill", p.leader)],
      text: `Node ${p.leader} leads, and the others copy its log. Records below the high watermark are committed: every replica in sync has them. Will any be lost?`,
    };
  }
  if (load.acksAll) {
    return {
      number: 4,
      title: load.lost ? "Records were lost" : "Nothing was lost",
      button: ["Switch to acks=1", () => run("acks-1")],
      text: "All logs are equal again, and the consumer has read every acknowledged record. Now let the leader acknowledge records alone, without waiting for copies.",
    };
  }
  if (load.lost) {
    return {
      number: 5,
      title: "That is why acks=all matters",
      button: ["Switch to acks=all", () => run("acks-all")],
      text: "The logs are equal again, but records that the producer believed safe are gone. Repeat that fault with acks=all, and the producer waits instead.",
    };
  }
  return {
    number: 5,
    title: "Cut the leader off",
    button: [`Cut node ${p.leader}`, () => confirm("cut", p.leader)],
    text: "The producer will still reach it, but the other nodes won't. Watch the end of its log, and the counter of lost records.",
  };
}

export function Guide({ lab, controls }: { lab: Lab; controls: Controls }) {
  const { number, title, text, button } = nextStep(lab, controls);
  return (
    <section class="card guide" aria-label="Guide">
      <div role="status">
        <span class="label">
          Step {number} of {steps}
        </span>
        <h2>{title}</h2>
        <p>{text}</p>
      </div>
      {button && (
        <button type="button" class="primary" onClick={button[1]}>
          {button[0]}
        </button>
      )}
    </section>
  );
}

// The faults and roles of nodes, for all parts of the lab's page.

import type { Lab, LabNode } from "../types";

export type Fault = "kill" | "freeze" | "cut";

export interface Controls {
  run: (action: string, node?: number) => void;
  confirm: (fault: Fault, node: number) => void;
}

/** Returns the action that ends a node's fault, and its label. */
export function remedy({ condition }: LabNode, { nodes }: Lab): [action: string, label: string] | undefined {
  return condition === "dead"
    ? ["restart", "Restart"]
    : condition === "frozen"
      ? ["thaw", "Thaw"]
      : condition === "cut"
        ? ["heal", nodes.filter((n) => n.condition === "cut").length > 1 ? "Reconnect all" : "Reconnect"]
        : undefined;
}

export function role(n: LabNode, { partition: p }: Lab): string {
  if (!p) return "Broker";
  if (p.leader === n.id) return "Leader";
  if (n.condition === "cut" && n.believes?.leader === n.id) return "Thinks it leads";
  return p.isr.includes(n.id) ? "Follower, in sync" : "Out of sync";
}

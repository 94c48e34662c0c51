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

/** Only a controller changes the leader and the ISR, so they may still list a node that has failed. */
export function role(n: LabNode, { partition: p, controller }: Lab): string {
  if (!p) return "Broker";
  const works = n.condition === "running";
  if (p.leader === n.id) return works ? "Leader" : "Still listed as the leader";
  if (n.condition === "cut" && n.believes?.leader === n.id) return "Thinks it leads";
  if (!p.isr.includes(n.id)) return "Out of sync";
  return works && controller > 0 ? "Follower, in sync" : "Still listed in the ISR";
}

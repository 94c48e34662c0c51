// The brokers' history, and how a page keeps it up to date.

import { usePoll } from "../api";
import type { Change } from "./changes";

export type Metric =
  "bytesIn" | "bytesOut" | "recordsIn" | "bytesCopied" | "produceTime" | "quotaPause" | "fetchTime" | "lagRecords" | "lagSeconds";

/** A point that is not known is -1. */
export type Lines = Partial<Record<Metric, number[]>>;

export interface Named {
  name: string;
  lines: Lines;
  /** Points before this one lack the part of some broker. */
  complete: number;
}

/** All times are in milliseconds. */
export interface History {
  from: number;
  step: number;
  until: number;
  points: number;
  pause: number;
  brokers: { id: number; began?: number; lines?: Lines; error?: string; missing?: number }[];
  topics: Named[];
  groups: Named[];
  events: Change[];
}

export const useHistory = (parameters: Record<string, string>) => usePoll<History>("history", parameters, (h) => h.pause);

// The brokers' history, and how a page keeps it up to date.

import { useEffect, useState } from "preact/hooks";
import { readOnce, type Watched } from "../api";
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
  brokers: { id: number; began?: number; lines?: Lines; error?: string }[];
  topics: Named[];
  groups: Named[];
  events: Change[];
}

const retryMs = 3000;

/** Asks again and again, because a browser has only six connections for all streams to a host. */
export function useHistory(parameters: Record<string, string>): Watched<History> {
  const [state, setState] = useState<Watched<History>>({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    const again = () => setRound(round + 1);
    let timer = 0;
    const update = ({ data, error }: Watched<History>) => {
      setState((old) => ({ data: data ?? old.data, error }));
      timer = window.setTimeout(again, data?.pause ?? retryMs);
    };
    const cancel = document.hidden ? undefined : readOnce("history", parameters, () => true, update);
    document.addEventListener("visibilitychange", again);
    return () => {
      document.removeEventListener("visibilitychange", again);
      cancel?.();
      clearTimeout(timer);
    };
  }, [JSON.stringify(parameters), round]);
  return state;
}

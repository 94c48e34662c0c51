// The events of the timeline, as sentences.

import { count, many } from "../format";

export interface Change {
  time: string;
  action: string;
  kind?: string;
  name?: string;
  key?: string;
  old?: string;
  new?: string;
  detail?: string;
  /** The number of changes of partitions, of which only the first few are listed. */
  count?: number;
  partitions?: { topic: string; partition: number; old?: string; new?: string }[];
  author?: { principal: string; address: string; clientId: string };
  /** No user has asked for it. Without this and an author, the user is unknown. */
  byCluster?: boolean;
  loggedBy?: number;
}

export interface Timeline {
  events: Change[];
  since?: string;
  sources: { node: number; error?: string }[];
}

export const timeOf = (c: Change) => Date.parse(c.time);

const none = "(none)";
const harmful = ["fence", "lose-leader", "elect-unclean-leader", "accept-loss", "skip-lost"];

export const isHarmful = (c: Change) => harmful.includes(c.action);

/** Reports whether a change may have affected a topic. */
export function concernsTopic(c: Change, topic: string): boolean {
  if (c.kind === "topic") return c.name === topic;
  const listed = c.partitions ?? [];
  return !c.count || c.count > listed.length || listed.some((p) => p.topic === topic);
}

function subject({ kind, name }: Change): string {
  if (kind === "entity") return name ?? "";
  if (kind === "clientMetrics") return `the subscription ${name}`;
  return name ? `${kind} ${name}` : "the cluster";
}

function outcome(c: Change): string {
  if (!c.new || (c.new === c.old && c.new === "[hidden]")) return "changed";
  if (c.new === none) return `was removed (it was ${c.old || "empty"})`;
  return !c.old || c.old === none ? `was set to ${c.new}` : `changed from ${c.old} to ${c.new}`;
}

export function sentenceOf(c: Change): string {
  const it = subject(c);
  const only = c.count === 1 && c.partitions?.[0];
  const partitions = only ? `partition ${only.topic}-${only.partition}` : many(c.count ?? 0, "partition");
  const sentences: Record<string, string> = {
    "create-topic": `${it} was created with ${many(Number(c.new), "partition")}`,
    "undelete-topic": `${it} was undeleted`,
    "delete-topic": `${it} was deleted`,
    "purge-topic": `the deleted ${it} was purged`,
    "add-partitions": `${it} grew from ${c.old} to ${c.new} partitions`,
    "alter-config": `the setting ${c.key} of ${it} ${outcome(c)}`,
    "alter-quota": `the quota ${c.key} of ${it} ${outcome(c)}`,
    "alter-log-level": `the log level of ${c.key} on ${it} ${outcome(c)}`,
    "alter-feature": `${it} ${outcome(c)}`,
    "alter-token": `the expiry of ${it} ${outcome(c)}`,
    "alter-credential": `the ${c.key} password of ${it} was ${c.new === none ? "removed" : "set"}`,
    "alter-log-dirs": `the online log directories of ${it} ${outcome(c)}`,
    "create-acl": `an ACL for ${c.name} was added: ${c.new}`,
    "delete-acl": `an ACL for ${c.name} was removed: ${c.old}`,
    reassign: `a reassignment of ${partitions} began`,
    "cancel-reassignment": `the reassignment of ${partitions} was canceled`,
    "finish-reassignment": `the reassignment of ${partitions} finished`,
    "elect-leader": `${partitions} got a new leader`,
    "elect-unclean-leader": `${partitions} got a leader that was not in sync, so records may be lost`,
    "lose-leader": `${partitions} went offline without a leader`,
    "elect-controller": `node ${c.new} became the active controller`,
    register: `${it} registered`,
    unregister: `${it} was unregistered`,
    fence: `${it} left the cluster, and is fenced`,
    unfence: `${it} went into service`,
    "shut-down": `${it} began to shut down`,
    "add-voter": `${it} became a voter`,
    "remove-voter": `${it} is no longer a voter`,
    "move-replica": `${it} began to move ${partitions} to another log directory`,
    "delete-records": `old records of ${partitions} were deleted`,
    "delete-group": `${it} was deleted`,
    "delete-offsets": `the offsets of ${it} in ${partitions} were deleted`,
    "reset-offsets": `the offsets of ${it} in ${partitions} were reset`,
    "abort-transaction": `a transaction in ${partitions} was aborted`,
    "skip-lost": `${it} was told to skip lost records of ${partitions}`,
    "acknowledge-loss": `a loss of records on ${it} was acknowledged`,
    "accept-loss": `a loss of records in ${partitions} was accepted`,
    "revive-dir": `${it} began to revive a log directory`,
    "resume-tiered": `${it} was told to resume ${partitions} from remote storage`,
    "order-standby": `the cluster got a command about its role${c.new && c.new !== c.old ? `, which ${outcome(c)}` : ""}`,
    restore: `the backup ${c.new} was restored`,
  };
  const text = sentences[c.action] ?? `${c.count ? partitions : it}: ${c.action}`;
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}

/** Returns the partitions with their values, and other facts. */
export function detailsOf(c: Change): string {
  const parts = (c.partitions ?? []).map((p) => `${p.topic}-${p.partition}${p.new ? `: ${p.old ? `${p.old} → ` : ""}${p.new}` : ""}`);
  const more = (c.count ?? 0) - parts.length;
  return [...parts, parts.length > 0 && more > 0 && `${count(more)} more`, c.detail].filter(Boolean).join(" · ");
}

const onlyByCluster = ["register", "fence", "unfence", "shut-down", "alter-log-dirs", "elect-controller", "finish-reassignment"];

/** Reports whether a user has made a change, or may have. */
export const mayHaveUser = (c: Change) => !c.byCluster && (!!c.author || !onlyByCluster.includes(c.action));

export function authorOf(c: Change): string {
  const { author, loggedBy } = c;
  if (!mayHaveUser(c)) return "By the cluster itself";
  if (author) return `By ${author.principal} from ${author.address}${author.clientId && `, with the client ${author.clientId}`}`;
  const log = loggedBy === undefined ? "the controller that was active then" : `node ${loggedBy}`;
  return `It is unknown here who did this: see the log of ${log}`;
}

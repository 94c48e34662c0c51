// What the server sends. Package console has the same types in Go, and explains their fields.

export interface LoginForm {
  sasl: boolean;
  mechanisms: string[];
  certificate: boolean;
}

export interface Session {
  login: LoginForm | null;
  user: string;
  anonymous: boolean;
  node: string;
  cluster: string;
  version: string;
  listener: string;
  protocol: string;
  write: boolean;
  limited: string;
  lab: boolean;
}

/** Healthy, copying, under-replicated, unknown, refusing writes, offline. */
export type State = 0 | 1 | 2 | 3 | 4 | 5;

export interface Problem {
  harms: boolean;
  state: State;
  title: string;
  partitions: string;
  causes: string[];
  advice: string;
}

export interface Dir {
  path: string;
  failed: boolean;
  cordoned: boolean;
  logs: number;
  total: number;
  free: number;
}

export interface Broker {
  id: number;
  rack: string;
  address: string;
  state: "up" | "fenced" | "silent" | "unknown";
  leaders: number | null;
  replicas: number;
  lagging: number | null;
  dirs: Dir[];
  findings: string[];
}

export interface QuorumMember {
  id: number;
  voter: boolean;
  live: boolean;
  end: number;
  fetched: number;
  address: string;
}

export interface Quorum {
  leader: number;
  epoch: number;
  highWatermark: number;
  static: boolean;
  members: QuorumMember[];
}

export interface Topic {
  name: string;
  partitions: number;
  factor: number;
  minIsr: number;
  bytes: number;
  state: State;
  affected: number;
  protected: string;
}

export interface Move {
  topic: string;
  partition: number;
  target: number[];
  adding: number[];
  removing: number[];
  total: number;
  left: number | null;
  stuck: string;
}

export interface Partition {
  topic: string;
  partition: number;
  leader: number;
  replicas: number[];
  inSync: number[];
  required: number;
  bytes: number;
  state: State;
  epoch?: number;
  start?: number | null;
  end?: number | null;
  ends?: (number | null)[];
  why?: string[];
  tier?: { localStart: number; pending: number; stalled: boolean };
}

export interface Config {
  name: string;
  value: string;
  own: boolean;
}

export interface DeletedTopic {
  name: string;
  deleted: number;
  until: number;
  partitions: number;
  incomplete: number;
  bytes: number;
}

export interface Standby {
  role: string;
  term: number;
  peer: string;
  peerRole: string;
  lag: number;
  behind: number | null;
  loss: string;
  notes: string[];
  commands: { when: string; verb: string; line: string }[];
}

export interface Promotion {
  steps: string[];
  notes: string[];
  obstacles: string[];
  risks: string[];
}

export interface Cluster {
  headline: { tone: "good" | "info" | "warn" | "bad"; text: string };
  outdated: boolean;
  standby: Standby | null;
  keepsDeleted: number;
  problems: Problem[];
  pair?: string;
  note: string;
  brokers: Broker[];
  quorum: Quorum | null;
  topics: Topic[];
  moves: Move[] | null;
  partitions: Partition[];
  safeguards: Record<string, string> | null;
  topic: { configs: Config[]; note: string; denied: string[]; acls: string[][] } | null;
  written: number | null;
  at: number;
}

export interface Payload {
  text: string;
  binary: boolean;
  size: number;
  cut: boolean;
  from: number;
}

export type Fate = "aborted" | "open" | "held" | "unknown";

export interface Message {
  partition: number;
  offset: number;
  time: number;
  key: Payload | null;
  value: Payload | null;
  headers: { key: Payload | null; value: Payload | null }[];
  headerCount: number;
  marker: string;
  epoch: number;
  codec: string;
  producer: number;
  transactional: boolean;
  fate: "" | Fate;
}

export interface Found {
  messages: Message[];
  notes: string[];
  total: number;
  left: number;
  partition: number;
  offset: number;
  ended: boolean;
}

export interface Messages {
  topicId: string;
  partitions: number;
  messages: Message[];
  next: string;
  skipped: boolean;
  notes: string[];
}

export type Cause = "none" | "no-members" | "rebalancing" | "transaction" | "stuck" | "throttled" | "offline" | "slow" | "unknown";

export interface Amount {
  seconds: number;
  atLeast?: boolean;
  partial?: boolean;
  expiresInSeconds?: number;
  missed: number;
}

export interface GroupVerdict extends Amount {
  group: string;
  trend: "growing" | "steady" | "shrinking" | "unknown";
  cause: Cause;
  explanation: string;
  loss?: string;
}

export interface Lagging {
  groups: GroupVerdict[];
  total: number;
  alsoMissed: string[];
  partial: boolean;
}

export interface Position {
  verdict?: Amount & { cause: Cause };
  topic: string;
  partition: number;
  offset: number | null;
  end: number | null;
  lag: number | null;
}

export interface Group {
  verdict?: GroupVerdict;
  id: string;
  type: string;
  protocol: string;
  state: string;
  coordinator: number;
  topics: string[];
  lag: number | null;
  positions: Position[];
  positionsError?: string;
}

export interface Member {
  id: string;
  clientId: string;
  host: string;
  assigned: string[];
}

export interface Groups {
  groups: Group[];
  missing: string[];
  members: Member[];
  membersError: string;
  notes: string[];
  at: number;
}

export interface Transaction {
  id: string;
  state: string;
  coordinator: number;
  producer: number;
  open: number;
  timeout: number;
  partitions: string[];
}

export interface SavedPosition {
  topic: string;
  partition: number;
  next: number;
  remaining: number | null;
  time: number;
}

export interface Flow {
  source: string;
  processes: string[];
  partitions: SavedPosition[];
}

export interface TextTable {
  rows: string[][];
  note: string;
}

export interface Verdict {
  safe: boolean;
  reasons: { kind: string; text: string }[];
  risks: (Harm & { node: number })[];
  rackRisks?: (Harm & { rack: string })[];
  votersWithoutRack?: number[];
  unchecked?: string[];
}

export interface Harm {
  quorum: boolean;
  offline?: string[];
  noWrites?: string[];
}

export interface Leadership {
  leader: number;
  epoch: number;
  replicas: number[];
  isr: number[];
}

export interface LabNode {
  id: number;
  address: string;
  condition: "running" | "starting" | "dead" | "frozen" | "cut";
  believes: Leadership | null;
  highWatermark: number;
  log: { epoch: number; from: number; to: number }[];
}

export interface LabEvent {
  at: number;
  kind: "fault" | "repair" | "election" | "isr" | "truncation";
  node: number;
  text: string;
}

export interface Lab {
  topic: string;
  partition: Leadership | null;
  minIsr: number;
  controller: number;
  nodes: LabNode[];
  events: LabEvent[];
  load: {
    running: boolean;
    acksAll: boolean;
    sent: number;
    acknowledged: number;
    read: number;
    lost: number;
    doubled: number;
    longestWait: number;
  };
}

export interface Reset {
  topic: string;
  partition: number;
  from: number;
  to: number;
  skipped: number;
  maySkip?: number;
}

export interface Expiry {
  offsets: number;
  total: number;
  bytes: number;
  estimated: boolean;
  groups: { id: string; offsets: number; later: number }[];
  notes: string[];
}

export interface SettingPlan {
  old: string;
  new: string;
  warnings: string[];
  expiry: Expiry | null;
}

export interface Use {
  name: string;
  agoMs: number;
  bytesPerSecond?: number;
}

export interface Client {
  user: string;
  clientId: string;
  address: string;
  software?: string;
  listener: string;
  brokers: number[];
  connections: number;
  idleMs: number;
  perSecond: { requests?: number; bytesIn?: number; bytesOut?: number; errors?: number; throttledMs?: number };
  lastError?: Use;
  writes?: Use[];
  reads?: Use[];
  groups?: Use[];
  oldVersions?: Use[];
  refusedVersions?: Use[];
}

export interface Clients {
  clients: Client[];
  total: number;
  notes: string[];
  young: string[];
}

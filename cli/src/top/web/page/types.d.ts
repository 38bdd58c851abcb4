// The data that the server sends (docs/spec/cli.md), and what the page derives from it.
// Only the type checker reads this file.

interface State {
  time_ms: number;
  networks: string[];
  troubles: Trouble[];
  warnings: Trouble[];
  nodes: Peer[];
  streams: Topic[];
  calls: Topic[];
  groups: Topic[];
  collections: Topic[];
  contents: Content[];
  note: string | null;
  states: Record<string, string>;
  events: { number: number; time_ms: number; tone: Tone; text: string }[];
}

interface Trouble {
  cause: string;
  title: string;
  network: string;
  subject: string | null;
  content: string | null;
  nodes: string[];
  text: string;
  advice: string;
}

interface Peer {
  network: string;
  name: string;
  id: string;
  state: "silent" | "lost" | "refuses" | "up" | "private" | "new" | "stopping" | "left";
  rtt_ms: number | null;
  clock_ms: number | null;
  version: string | null;
  uptime_ms: number | null;
  peers: number | null;
  reachability: string | null;
  tags: string[];
  tag_names?: string[];
  host: string | null;
  pid: number | null;
  addresses: string[];
}

interface Topic {
  kind: "stream" | "function" | "group" | "collection";
  network: string;
  name: string;
  id: string;
  form: string;
  type: string | null;
  state: string;
  trouble: string | null;
  rate: number | null;
  bytes_per_second: number | null;
  lag: number;
  failed: number;
  leader?: string | null;
  term?: number;
  applied?: number;
  missing?: string[];
  voter_names?: Record<string, string>;
  parts: Part[];
  unreported: string[];
}

interface Part {
  node: string;
  id: string;
  role: string;
  live: boolean;
  state: Peer["state"];
  rate: number | null;
  backlog: number;
  partners: { id: string }[];
  member?: { term: number; voters: string[] };
}

/** A collection of a store, or a job queue. */
interface Content {
  network: string;
  subject: string;
  id: string;
  name: string;
  kind: string;
  label: string;
  type: string | null;
  entries: number | null;
  bytes: number | null;
  rate: number | null;
  state: string;
  trouble: string | null;
  jobs: Jobs | null;
  more_workers?: boolean;
}

interface Jobs {
  backlog: number;
  unacknowledged: number;
  oldest_ms: number | null;
  workers: number;
  dead_letters: number;
}

interface Plot {
  now: number;
  window: number;
  samples: { second: number; rate: number; lag: number }[];
}

type Tone = "good" | "neutral" | "warn" | "bad";

/** Something that can be selected. Its `key` is unique in the page, and its `series` are plotted. */
interface Selectable {
  key: string;
  name: string;
  network: string;
  series: string[];
  problems: Problem[];
  tone: Tone;
  status: string;
}

interface NodeItem extends Selectable {
  is: "node";
  peer: Peer;
  leads: boolean;
  parts: { topic: TopicItem; part: Part }[];
}

interface TopicItem extends Selectable {
  is: "topic";
  topic: Topic;
  contents: ContentItem[];
  voters: { name: string; leads: boolean; missing: boolean }[];
}

interface ContentItem extends Selectable {
  is: "content";
  content: Content;
  owner: TopicItem;
}

interface RoleItem extends Selectable {
  is: "role";
  /** What the nodes have in common. */
  basis: string;
  nodes: NodeItem[];
  /** The groups and collections that have members only in this role. */
  groups: TopicItem[];
}

type Item = NodeItem | TopicItem | ContentItem | RoleItem;

interface Problem extends Trouble {
  key: string;
  tone: "bad" | "warn";
  /** The key of the item to show for it. */
  target?: string;
}

/** Topics of one kind that connect the same roles, and share their arrows. */
interface Flow {
  key: string;
  kind: "stream" | "function" | "shared";
  topics: TopicItem[];
  from: string[];
  to: string[];
}

interface Model {
  networks: { name: string; roles: RoleItem[]; flows: Flow[] }[];
  items: Map<string, Item>;
  /** The problems, and then the warnings. */
  problems: Problem[];
}

/** A place in a row of the map. One with neither a role nor a flow is a lane for an arrow. */
interface Cell {
  key: string;
  role?: RoleItem;
  flow?: Flow;
}

/** A line through one cell in each row, from top to bottom. */
interface Arrow {
  flow: Flow;
  role: string;
  cells: string[];
  isSource: boolean;
  head: "top" | "bottom" | null;
}

interface View {
  selected: string | null;
  /** The keys of the roles and flows that are unfolded. */
  unfolded: Set<string>;
}

type Child = Node | string | false | null | undefined;

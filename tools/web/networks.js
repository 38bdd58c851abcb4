// Builds states with shapes that would take too many processes to run.

import { createHash } from "node:crypto";

export const HOSTILE = '<img src=x onerror="window.attacked=1">';

const idOf = (name) => createHash("sha256").update(name).digest("hex");

export const node = (name, tags = [], more = {}) => ({
  ...{ network: "shop", name, id: idOf(name), state: "up", rtt_ms: 1, clock_ms: 0, version: "0.2.0" },
  ...{ uptime_ms: 60_000, peers: 3, reachability: "", tags, tag_names: tags, host: "a", pid: 1, addresses: [] },
  ...more,
});

/** `ends` has the names of the nodes for each of their roles. The first member leads. */
export function topic(kind, name, ends, more = {}) {
  const voters = ends.member ?? ends.replica ?? [];
  const member = voters.length || ends.eventual ? { term: 1, voters: voters.map(idOf) } : undefined;
  const parts = Object.entries(ends).flatMap(([role, names]) =>
    names.map((node) => ({ node, id: idOf(node), role, live: true, state: "up", rate: 5, backlog: 0, partners: [], member })),
  );
  return {
    ...{ kind, network: "shop", name, id: idOf(name), type: name, state: "ok", trouble: null, rate: 1234 },
    ...{ bytes_per_second: null, lag: 0, failed: 0, parts, unreported: [], leader: voters[0], term: 1, missing: [] },
    ...{ form: kind, voter_names: Object.fromEntries(voters.map((voter) => [idOf(voter), voter])) },
    ...more,
  };
}

export function state(nodes, topics, more = {}) {
  const of = (kind) => topics.filter((it) => it.kind === kind);
  return {
    networks: [...new Set(nodes.map((it) => it.network))],
    ...{ nodes, streams: of("stream"), calls: of("function"), groups: of("group"), collections: of("collection") },
    ...{ troubles: [], warnings: [], contents: [], states: {}, events: [], note: null },
    ...more,
  };
}

/** Two networks with a cycle, a loop, every kind of topic, nodes without reports, and awkward names. */
export function tangle() {
  const long = "an-extraordinarily-long-name-".repeat(4);
  const api = ["api-1", "api-2"];
  const workers = Array.from({ length: 12 }, (_, index) => `worker-${index + 1}`);
  const stores = ["مخزن-1", "倉庫-2", `\u202e${long}`];
  const nodes = [
    ...api.map((name) => node(name, ["api", "prod"])),
    ...workers.map((name) => node(name, ["worker", "prod"])),
    ...stores.map((name) => node(name, [long, "prod"])),
    node(HOSTILE, [HOSTILE], { host: HOSTILE }),
    node("mailer"),
    node("1a2b3c", [], { state: "private", version: null, uptime_ms: null }),
    node("lonely", [], { network: HOSTILE }),
  ];
  const topics = [
    ...[..."abcdef"].map((letter) => topic("stream", `jobs.${letter}`, { producer: api, consumer: workers })),
    topic("stream", "results", { producer: workers, consumer: api }),
    topic("stream", "gossip", { producer: workers, consumer: workers }),
    topic("stream", HOSTILE, { producer: api, consumer: [HOSTILE, "mailer"] }, { trouble: "rule", state: long }),
    topic("stream", "#a1b2c3", {}, { unreported: ["1a2b3c"], state: "not reported", rate: null }),
    topic("function", long, { caller: [...workers, ...api], handler: stores }),
    topic("function", "unused", { handler: ["mailer"] }, { rate: 0 }),
    topic("group", "Ledger", { member: stores }),
    topic("collection", "mails", { replica: [...api, "mailer"] }),
    topic("collection", "carts", { eventual: api }),
  ];
  const problem = { cause: "rule", network: "shop", subject: idOf(HOSTILE), nodes: [idOf(HOSTILE)] };
  const jobs = { backlog: 7, unacknowledged: 0, oldest_ms: 9000, workers: 0, dead_letters: 0 };
  const content = (name, kind, more) => ({
    ...{ network: "shop", subject: idOf("mails"), id: idOf(kind + name), name, kind, label: `${kind} ${name}` },
    ...{ type: name, entries: 123_456, bytes: 987_654_321, rate: 1234, state: "ok", trouble: null, jobs: null },
    ...more,
  });
  const advice = "Compare the `require` predicate.";
  return state(nodes, topics, {
    troubles: [{ ...problem, title: "requirement not met", text: `${HOSTILE} ${long}`, advice }],
    contents: [content(HOSTILE, "queue", { jobs }), content(`${long}1`, "priority-queue"), content(`${long}2`, "map")],
    events: [{ number: 1, time_ms: 0, tone: "good", text: `${HOSTILE} joined` }],
  });
}

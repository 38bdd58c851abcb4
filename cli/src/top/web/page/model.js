// Turns the server's state into what the page shows: nodes, roles, topics and problems.

import { byName, compare } from "./format.js";
import { assignRoles } from "./roles.js";

/** How long an arrow outlasts its last node, so that a failover does not rearrange the map. */
const ARROW_RETENTION_MS = 60_000;
/** The prefix of the functions of JSON access, which the terminal hides too. */
const INTERNAL = "mosaik.json/";

/** @type {Record<Peer["state"], [Tone, string]>} */
const NODE_STATES = {
  up: ["good", "up"],
  silent: ["bad", "silent"],
  lost: ["bad", "lost"],
  refuses: ["warn", "refuses"],
  private: ["neutral", "no report"],
  new: ["neutral", "new"],
  stopping: ["neutral", "stopping"],
  left: ["neutral", "left"],
};

/** When each role was last at an end of a topic. @type {WeakMap<Item, Map<string, number>[]>} */
const lastSeen = new WeakMap();

/** The key of `history.rs`. @type {(kind: string, id: string) => string} */
const seriesOf = (kind, id) => `${kind}.${id.slice(0, 16)}`;

/** @type {(network: string, id: string) => string} */
export const nodeKey = (network, id) => `node.${id} ${network}`;

/** @type {(state: State, before: Model["items"]) => Model} */
export function buildModel(state, before) {
  /** @type {(tone: Problem["tone"]) => (it: Trouble) => Problem} */
  const toned = (tone) => (it) => {
    const place = it.subject ? `${it.subject} ${it.content}` : it.nodes;
    return { ...it, tone, key: `problem ${it.title} ${it.network} ${place}` };
  };
  const problems = [...state.troubles.map(toned("bad")), ...state.warnings.map(toned("warn"))];
  const shown = [...state.streams, ...state.calls, ...state.groups, ...state.collections].filter(
    (topic) => topic.kind !== "function" || topic.trouble || !topic.name.startsWith(INTERNAL),
  );
  /** @type {Model["items"]} */
  const items = new Map();
  const networks = state.networks.map((name) => {
    const own = problems.filter((it) => it.network === name);
    const peers = state.nodes.filter((it) => it.network === name);
    const nodes = new Map(peers.map((peer) => [peer.id, nodeItem(peer, own)]));
    const topics = shown.filter((it) => it.network === name).map((it) => topicItem(it, state, own));
    for (const topic of topics.sort(byName)) addParts(topic, nodes);
    nodes.forEach(markProblems);
    const roles = assignRoles([...nodes.values()], before);
    const contents = topics.flatMap((topic) => topic.contents);
    for (const item of [...nodes.values(), ...topics, ...contents, ...roles]) items.set(item.key, item);
    for (const item of [...contents, ...topics, ...nodes.values()]) {
      const isOwn = (/** @type {Problem} */ it) => item.is !== "content" || it.content;
      for (const problem of item.problems.filter(isOwn)) problem.target ??= item.key;
    }
    return { name, roles, flows: connect(topics, roles, before, state.time_ms) };
  });
  return { networks, items, problems };
}

/** @type {(peer: Peer, all: Problem[]) => NodeItem} */
function nodeItem(peer, all) {
  const [tone, status] = NODE_STATES[peer.state];
  return {
    is: "node",
    key: nodeKey(peer.network, peer.id),
    name: peer.name,
    network: peer.network,
    series: [seriesOf("node", peer.id)],
    peer,
    problems: all.filter((it) => it.tone === "bad" && !it.content && it.nodes.includes(peer.id)),
    tone,
    status,
    leads: false,
    parts: [],
  };
}

/** @type {(topic: Topic, state: State, all: Problem[]) => TopicItem} */
function topicItem(topic, state, all) {
  const series = seriesOf(topic.kind, topic.id);
  const key = `${series} ${topic.network}`;
  const status = state.states[key] ?? topic.state;
  const voters = Object.entries(topic.voter_names ?? {}).map(([id, name]) => {
    return { name, leads: name === topic.leader, missing: topic.missing?.includes(id) ?? false };
  });
  /** @type {TopicItem} */
  const item = {
    is: "topic",
    key,
    name: topic.name,
    network: topic.network,
    series: [series],
    topic,
    contents: [],
    voters: voters.sort((a, b) => compare(a.name, b.name)),
    problems: all.filter((it) => it.subject === topic.id),
    tone: topic.trouble ? "bad" : status === "ok" ? "good" : topic.parts.length ? "warn" : "neutral",
    status,
  };
  const own = state.contents.filter((it) => it.subject === topic.id && it.network === topic.network);
  item.contents = own.map((content) => contentItem(content, item)).sort(byName);
  return item;
}

/** @type {(content: Content, owner: TopicItem) => ContentItem} */
function contentItem(content, owner) {
  const series = seriesOf("content", content.id);
  const own = owner.problems.filter((it) => it.content === content.label);
  return {
    is: "content",
    key: `${series} ${content.network}`,
    name: content.name,
    network: content.network,
    series: [series],
    content,
    owner,
    problems: [...own, ...owner.problems.filter((it) => !it.content)],
    tone: own[0]?.tone ?? (content.state === "ok" ? "good" : "neutral"),
    status: content.state,
  };
}

/** @type {(topic: TopicItem, nodes: Map<string, NodeItem>) => void} */
function addParts(topic, nodes) {
  for (const part of topic.topic.parts) {
    const node = nodes.get(part.id);
    if (!node) continue;
    node.parts.push({ topic, part });
    node.leads ||= topic.topic.leader === node.name;
  }
}

/** Tells a node that causes a problem from one that only suffers from it. @type {(node: NodeItem) => void} */
function markProblems(node) {
  if (node.tone === "bad" || node.peer.state === "left" || node.peer.state === "new") return;
  for (const { cause, subject, title } of node.problems) {
    const own = node.parts.filter(({ topic }) => topic.topic.id === subject);
    if ((cause === "voter_missing" || cause === "no_quorum") && own.length) continue;
    if (cause !== "stuck_consumer" || !own.length || own.some(({ part }) => part.role !== "producer")) {
      [node.tone, node.status] = ["bad", title];
      return;
    }
    [node.tone, node.status] = ["warn", "blocked"];
  }
}

/**
 * Returns the flows between roles. A group within one role is added to that role instead.
 * @type {(topics: TopicItem[], roles: RoleItem[], before: Model["items"], now: number) => Flow[]}
 */
function connect(topics, roles, before, now) {
  const byKey = new Map(roles.map((role) => [role.key, role]));
  const byNode = new Map(roles.flatMap((role) => role.nodes.map((node) => [node.peer.id, role.key])));
  const ids = new Map(roles.flatMap((role) => role.nodes.map((node) => [node.name, node.peer.id])));
  /** @type {Map<string, Flow>} */
  const flows = new Map();
  for (const item of topics) {
    const seen = lastSeen.get(before.get(item.key) ?? item) ?? [new Map(), new Map()];
    lastSeen.set(item, seen);
    const [from, to] = ends(item.topic, ids).map((nodes, side) => {
      for (const id of nodes) seen[side].set(byNode.get(id) ?? "", now);
      for (const [role, time] of seen[side]) {
        if (!byKey.has(role) || now - time > ARROW_RETENTION_MS) seen[side].delete(role);
      }
      return [...seen[side].keys()].sort();
    });
    const kind = item.topic.kind === "stream" || item.topic.kind === "function" ? item.topic.kind : "shared";
    // The members that serve a created topic both publish and subscribe, so an arrow would tell nothing.
    const isInside = item.topic.form === "topic" && to.every((role) => role === from[0]);
    if ((kind === "shared" || isInside) && from.length === 1) {
      byKey.get(from[0])?.groups.push(item);
      continue;
    }
    const key = JSON.stringify([item.network, kind, from, to]);
    /** @type {Flow} */
    const flow = flows.get(key) ?? { key, kind, from, to, topics: [] };
    flow.topics.push(item);
    flows.set(key, flow);
  }
  return [...flows.values()];
}

/** Returns the ids of a topic's senders or members, and those of its receivers.
 * @type {(topic: Topic, ids: Map<string, string>) => string[][]} */
function ends(topic, ids) {
  const having = (/** @type {string} */ role) => topic.parts.filter((part) => part.role === role);
  // A node without reports is known from what it advertises, and from the reports of its partners.
  const providers = topic.unreported.map((name) => ids.get(name) ?? "");
  const idsOf = (/** @type {{id: string}[]} */ all) => all.map((it) => it.id);
  if (topic.kind === "stream") {
    const partners = having("producer").flatMap((part) => part.partners);
    return [[...idsOf(having("producer")), ...providers], idsOf([...having("consumer"), ...partners])];
  }
  if (topic.kind === "function") return [idsOf(having("caller")), [...idsOf(having("handler")), ...providers]];
  return [[...idsOf(topic.parts), ...providers], []];
}

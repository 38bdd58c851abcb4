// Decides the role of each node (CLI-10).
//
// Tags and activities change with leadership, and vanish with a crash. A role is therefore derived
// from what a node has had since its start, so that the node stays in its box.

import { byName, compare, count, verb } from "./format.js";

/** @typedef {{tags: string[], does: string[], settled: boolean}} Traits */
/** @typedef {{node: NodeItem} & Traits} Known */

/** The uptime within which a node is expected to add its tags and open its topics. */
const STARTUP_MS = 5000;
/** Tags that name a passing state. A page that has just opened cannot have seen them change. */
const PASSING = /^(leader|follower|candidate|primary|standby)$/i;
/** A tag whose text no node has reported. */
const UNNAMED = /^#[0-9a-f]{6}$/;

/** The traits of the listed nodes. @type {WeakMap<NodeItem, Traits>} */
const traits = new WeakMap();

/**
 * Groups the nodes of one network. `before` has the items of the previous update.
 * @type {(nodes: NodeItem[], before: Map<string, Item>) => RoleItem[]}
 */
export function assignRoles(nodes, before) {
  const known = nodes.toSorted(byName).map((node) => {
    const old = before.get(node.key);
    const own = observe(node, old?.is === "node" ? traits.get(old) : undefined);
    traits.set(node, own);
    return { node, ...own };
  });
  const tags = rankTags(known);
  // Names such as node-1 and node-2 tell nothing if all nodes have them.
  const namesDiffer = new Set(nodes.map(stem)).size > 1;
  const groups = Map.groupBy(known, ({ node, ...own }) => {
    const tag = tags.find((it) => own.tags.includes(it));
    if (tag !== undefined) return `tag ${tag}`;
    if (!node.peer.version) return "unknown";
    const isNumbered = stem(node) !== node.name.replace(/#[0-9a-f]+$/, "");
    return (namesDiffer && isNumbered) || !own.does.length ? `name ${stem(node)}` : `does ${own.does}`;
  });
  return [...groups].map(([key, members]) => describe(key, members, known)).sort(byName);
}

/** @type {(node: NodeItem, old: Traits | undefined) => Traits} */
function observe(node, old) {
  const { state, uptime_ms: uptime, tag_names: names = node.peer.tags } = node.peer;
  if (old && state !== "up" && (old.settled || old.does.length)) return old;
  const tags = names.filter((tag) => tag.trim() && !PASSING.test(tag));
  const settled = (uptime ?? 0) >= STARTUP_MS;
  if (!old?.settled) return { tags, does: activities(node), settled };
  const kept = old.tags.filter((tag) => tags.includes(tag));
  // A node that has replaced all its tags has a new role.
  const isRetagged = old.tags.length > 0 && !kept.length && tags.length > 0;
  const stable = isRetagged ? tags : kept.length ? kept : old.tags;
  return { tags: stable, does: old.does.length ? old.does : activities(node), settled: true };
}

/** Returns what is most typical of a node: its groups, or else its traffic, or else its collections.
 * @type {(node: NodeItem) => string[]} */
function activities(node) {
  const levels = [["group"], ["stream", "function"], ["collection"]];
  const own = node.parts.filter(({ topic }) => topic.topic.form !== "topic");
  const found = levels.map((kinds) => own.filter(({ topic }) => kinds.includes(topic.topic.kind)));
  const parts = found.find((it) => it.length) ?? [];
  return [...new Set(parts.map(({ topic, part }) => `${verb(part)} ${topic.name}`))].sort(compare);
}

/**
 * Orders the tags by how well they name a role. The best are common, and their nodes do the same.
 * That prefers `trader` both to `buyer` and to a region.
 * @type {(known: Known[]) => string[]}
 */
function rankTags(known) {
  const holders = Map.groupBy(known.flatMap((it) => it.tags.map((tag) => ({ tag, ...it }))), (it) => it.tag);
  const scored = [...holders].map(([tag, all]) => {
    const active = all.filter((it) => it.does.length);
    const isAlike = active.length
      ? active[0].does.some((activity) => active.every((it) => it.does.includes(activity)))
      : all.length < known.length || all.some((it) => it.tags.length === 1);
    return { tag, score: isAlike ? all.length : -all.length };
  });
  return scored.sort((a, b) => b.score - a.score || compare(a.tag, b.tag)).map((it) => it.tag);
}

/** Returns a node's name without its number or id. @type {(node: NodeItem) => string} */
const stem = (node) => node.name.replace(/#[0-9a-f]+$/, "").replace(/[-_.]?\d+$/, "") || "node";

/** Returns the tags that exactly these nodes have. Nothing tells which of them is the role, and which a region.
 * @type {(members: Known[], known: Known[]) => string[]} */
function ownTags(members, known) {
  const inside = new Set(members.map((it) => it.node));
  const own = members[0].tags.filter((tag) => known.every((it) => it.tags.includes(tag) === inside.has(it.node)));
  const named = own.filter((tag) => !UNNAMED.test(tag));
  return (named.length ? named : own).sort(compare);
}

/** @type {(key: string, members: Known[], known: Known[]) => RoleItem} */
function describe(key, members, known) {
  const nodes = members.map((it) => it.node);
  const { network } = nodes[0];
  const stems = new Set(nodes.map(stem));
  const does = members[0].does.join(", ");
  let name = stems.size === 1 ? stem(nodes[0]) : does;
  let basis = key.startsWith("does ") ? `no tag; ${does}` : "no tag; grouped by name";
  if (key.startsWith("tag ")) {
    name = ownTags(members, known).join(", ") || key.slice(4);
    basis = `the nodes that are tagged ${name}`;
  }
  if (key === "unknown") [name, basis] = ["unknown", "no tag and no report"];
  const affected = nodes.filter((node) => node.tone === "bad" || node.tone === "warn").length;
  return {
    is: "role",
    key: JSON.stringify([network, key]),
    name,
    network,
    basis,
    nodes,
    groups: [],
    series: nodes.flatMap((node) => node.series),
    problems: [...new Set(nodes.flatMap((node) => node.problems))],
    tone: nodes.some((node) => node.tone === "bad") ? "bad" : affected ? "warn" : "neutral",
    status: affected ? `${affected} of ${nodes.length} affected` : count(nodes.length, "node"),
  };
}

// Shows each network as boxes of roles, with labelled arrows between them.

import { drawArrows } from "./arrows.js";
import { h, label, patch, status, svg } from "./dom.js";
import { amount, count, holding, rate, size, UNITS } from "./format.js";
import { columns, isWide, layOut, nodeWidth } from "./layout.js";

/** The most nodes, topics, contents and voters that a box shows while it is folded. */
const FOLDED_NODES = 6;
const FOLDED_TOPICS = 4;
const FOLDED_CONTENTS = 12;
const SHOWN_VOTERS = 7;
/** What a folded box prefers to show. Nodes that are down and leaders come before these. */
const WEIGHTS = { bad: 2, warn: 1, good: 0, neutral: 0 };
/** The horizontal padding of a network in style.css. */
const PADDING = 24;

/** @type {(map: HTMLElement, model: Model, note: string | null, view: View) => void} */
export function showMap(map, model, note, view) {
  const width = map.clientWidth - PADDING;
  const layouts = model.networks.map(({ roles, flows }) => layOut(roles, flows, width));
  const networks = model.networks.map(({ name }, index) => {
    const rows = layouts[index].rows.map((row) =>
      h("div", { class: "row" }, ...row.map((it) => cell(it, width, view))),
    );
    const graph = h("div", { class: "graph" }, svg("svg", { "data-keep": true, "aria-hidden": true }), ...rows);
    return h(
      "div",
      { class: "network", "data-key": `network ${name}` },
      h("h2", {}, "Network", label(name)),
      h("div", { class: "scroller" }, graph),
    );
  });
  const hint = note && h("p", { class: networks.length ? "note" : "note empty" }, note.replaceAll("`", ""));
  patch(map, hint, ...networks, networks.length > 0 && legend());
  map.querySelectorAll(".graph").forEach((graph, index) => drawArrows(graph, layouts[index].arrows, model, view));
}

/** @type {(cell: Cell, width: number, view: View) => Element} */
function cell({ key, role, flow }, width, view) {
  if (flow) {
    const topics = fold(key, flow.topics, FOLDED_TOPICS, view, (it) => topicBox(it, view));
    return h("div", { class: `flow ${flow.kind}${isWide(flow, width) ? " wide" : ""}`, "data-key": key }, ...topics);
  }
  if (!role) return h("div", { class: "lane", "data-key": key });
  const total = role.nodes.length > 1 && h("span", { class: "faint" }, count(role.nodes.length, "node"));
  const hidesProblems = role.tone !== "neutral" && role.nodes.length > FOLDED_NODES;
  const measures = { "data-columns": columns(role, width), "data-node-width": nodeWidth(role) };
  // A store says more than the topics that its members serve.
  const groups = role.groups.toSorted((a, b) => Number(a.topic.form === "topic") - Number(b.topic.form === "topic"));
  return h(
    "div",
    { class: "role", role: "group", "aria-label": role.name, "data-key": key, ...measures },
    button(role, "heading", view, label(role.name), hidesProblems ? status(role.tone, role.status) : total),
    h("div", { class: "nodes" }, ...fold(key, role.nodes, FOLDED_NODES, view, (it) => nodeButton(it, view))),
    ...fold(`groups ${key}`, groups, FOLDED_TOPICS, view, (it) => topicBox(it, view)),
  );
}

/**
 * Shows at most `limit` elements, unless the list is unfolded. Problems and leaders stay visible.
 * @template {Item} T
 * @param {string} key
 * @param {T[]} items
 * @param {number} limit
 * @param {View} view
 * @param {(item: T) => Element} show
 */
function fold(key, items, limit, view, show) {
  if (items.length <= limit) return items.map(show);
  const isOpen = view.unfolded.has(key);
  const weight = (/** @type {Item} */ it) =>
    WEIGHTS[it.tone] + (it.is === "node" ? (isDown(it) ? 4 : Number(it.leads) * 3) : activity(it));
  const kept = new Set(items.toSorted((a, b) => weight(b) - weight(a)).slice(0, limit - 1));
  const toggle = h(
    "button",
    { class: "more", "data-key": `fold ${key}`, "data-fold": key, "aria-expanded": isOpen },
    isOpen ? "Show fewer" : `+ ${items.length - kept.size} more`,
  );
  return [...items.filter((it) => isOpen || kept.has(it)).map(show), toggle];
}

/** A fraction that prefers what holds much. It changes only with the order of magnitude, so that rows stay.
 * @type {(item: Item) => number} */
function activity(item) {
  if (item.is === "topic") return item.contents.length ? 0.5 : 0;
  return item.is === "content" && item.content.entries ? String(item.content.bytes).length / 100 : 0;
}

/** @type {(node: NodeItem) => boolean} */
const isDown = (node) => node.peer.state === "silent" || node.peer.state === "lost";

/** @type {(item: Item, kind: string, view: View, ...children: Child[]) => Element} */
function button(item, kind, view, ...children) {
  const attributes = { class: `${kind} ${item.tone}`, "data-key": `map ${item.key}`, "data-select": item.key };
  return h("button", { ...attributes, "aria-pressed": item.key === view.selected }, ...children);
}

/** @type {(node: NodeItem, view: View) => Element} */
function nodeButton(node, view) {
  const leader = node.leads && h("span", { class: "leader" }, node.tone === "good" ? "★ leader" : "★");
  const state = status(node.tone, node.status, isDown(node) ? "✕" : undefined);
  const kind = isDown(node) ? "node down" : "node";
  return button(node, kind, view, label(node.name), h("span", { class: "line" }, state, leader));
}

/** Shows a topic above its collections and queues. @type {(item: TopicItem, view: View) => Element} */
function topicBox(item, view) {
  const rows = fold(`contents ${item.key}`, item.contents, FOLDED_CONTENTS, view, (it) => contentButton(it, view));
  return h("div", { class: "holder", "data-key": `holder ${item.key}` }, topicButton(item, view), ...rows);
}

/** @type {(item: ContentItem, view: View) => Element} */
function contentButton(item, view) {
  const { content } = item;
  const faint = (/** @type {string} */ kind, /** @type {string} */ text) => h("span", { class: `faint ${kind}` }, text);
  const isFlagged = item.tone === "bad" || item.tone === "warn";
  return button(
    item,
    "content",
    view,
    label(item.name),
    isFlagged ? status(item.tone, item.status) : faint("name", content.kind),
    faint("figure", holding(content)),
    faint("figure extra", content.bytes === null ? "" : size(content.bytes)),
    h("span", { class: "figure extra rate" }, rate(content.rate)),
  );
}

/** @type {(item: TopicItem, view: View) => Element} */
function topicButton(item, view) {
  const { topic, voters, contents } = item;
  const kind = topic.form === "store" ? `store of ${count(contents.length, "collection")}` : topic.form;
  const present = voters.filter((voter) => !voter.missing).length;
  let figure = topic.lag > 0 && `${topic.kind === "function" ? "open" : "lag"} ${amount(topic.lag)}`;
  if (voters.length) figure = `${present}/${voters.length} voters`;
  // The name of the consumer matters more, and needs the room.
  if (topic.trouble === "stuck_consumer") figure = false;
  const speed = h("span", { class: "rate", title: `${UNITS[topic.kind]} per second` }, rate(topic.rate));
  const state = item.tone === "good" ? h("span", { class: "name faint" }, kind) : status(item.tone, item.status);
  return button(
    item,
    "topic",
    view,
    h("span", { class: "line" }, label(item.name), speed),
    h("span", { class: "line" }, state, h("span", { class: "faint" }, figure)),
    voters.length > 0 && voterList(voters),
  );
}

/** @type {(voters: TopicItem["voters"]) => Element} */
function voterList(voters) {
  const shown = voters.filter((voter, index) => index < SHOWN_VOTERS || voter.leads).map((voter) => {
    const [kind, mark] = voter.leads ? ["leads", "★"] : voter.missing ? ["missing", "✕"] : ["votes", "✓"];
    const sign = h("span", { class: "mark", role: "img", "aria-label": kind }, mark);
    return h("span", { class: `voter ${kind}` }, sign, label(voter.name));
  });
  return h("span", { class: "voters" }, ...shown);
}

function legend() {
  const line = (/** @type {string} */ kind, /** @type {string} */ text) => {
    const sample = svg("g", { class: `arrow ${kind}` }, svg("path", { class: "line", d: "M0 5h26" }));
    return h("li", {}, svg("svg", { width: 26, height: 10, "aria-hidden": true }, sample), text);
  };
  return h(
    "ul",
    { class: "legend", "aria-label": "Legend" },
    line("stream", "stream"),
    line("function", "calls"),
    line("shared", "shared state"),
    ...["★ leader", "✓ voter", "▲ problem", "◆ warning", "✕ down"].map((text) => h("li", {}, text)),
  );
}

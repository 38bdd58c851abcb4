// Shows the details of the selected node, role or topic.

import { h, label, patch, status } from "./dom.js";
import { amount, compare, duration, holding, rate, size, UNITS, verb } from "./format.js";
import { nodeKey } from "./model.js";
import { advice, withShortIds } from "./panels.js";
import { figure } from "./plot.js";

/** The most rows of a table, and the most problems. */
const MAX_ROWS = 100;
const MAX_PROBLEMS = 3;

/** @typedef {[name: string, value: string | number | false | null | undefined]} Fact */

/** @type {(panel: HTMLElement, item: Item | undefined, plot: Plot | null) => void} */
export function showDetails(panel, item, plot) {
  const close = h("button", { class: "close", "data-key": "close", "data-close": true, "aria-label": "Close" }, "✕");
  if (!item) {
    patch(panel, h("div", { class: "line" }, h("h2", {}, "Gone"), close), h("p", {}, "This is no longer listed."));
    return;
  }
  const kind = item.is === "topic" ? item.topic.form : item.is === "content" ? item.content.kind : item.is;
  const problems = item.problems.slice(0, MAX_PROBLEMS).map((problem) => {
    const text = h("p", {}, ...withShortIds(`${problem.title}: ${problem.text}`));
    return h("div", { class: problem.tone === "bad" ? "problem" : "warning" }, text, advice(problem));
  });
  patch(
    panel,
    h("div", { class: "line" }, h("h2", {}, kind), close),
    h("h3", {}, h("bdi", {}, item.name)),
    status(item.tone, item.status),
    h("div", { class: "plots", "data-key": "plots" }, ...plots(item, plot)),
    h("div", { "data-key": "problems" }, ...problems),
    ...particulars(item),
  );
}

/** @type {(item: Item) => Child[]} */
function particulars(item) {
  if (item.is === "node") return ofNode(item);
  if (item.is === "role") return ofRole(item);
  return item.is === "topic" ? ofTopic(item) : ofContent(item);
}

/** @type {(item: Item, plot: Plot | null) => Element[]} */
function plots(item, plot) {
  if (!plot?.samples.length) return [h("p", { class: "faint" }, plot && "No traffic has been recorded.")];
  if (item.is === "content") {
    const unit = UNITS[item.owner.topic.kind];
    return [figure(plot, "rate", `${unit}/s`), figure(plot, "lag", item.content.jobs ? "waiting" : "entries")];
  }
  const unit = item.is === "topic" ? UNITS[item.topic.kind] : "messages";
  const isFunction = item.is === "topic" && item.topic.kind === "function";
  return [figure(plot, "rate", `${unit}/s`), figure(plot, "lag", isFunction ? "open calls" : "lag")];
}

/** @type {(node: NodeItem) => Child[]} */
function ofNode({ peer, parts }) {
  const rows = parts.map(({ topic, part }) => [link(topic.key, topic.name), ...figures(topic, part)]);
  return [
    facts([
      ["Tags", (peer.tag_names ?? peer.tags).join(", ")],
      ["Host", peer.host],
      ["Process", peer.pid],
      ["Addresses", peer.addresses.join(", ")],
      ["Up for", peer.uptime_ms !== null && duration(peer.uptime_ms)],
      ["Round trip", peer.rtt_ms !== null && duration(peer.rtt_ms)],
      ["Clock", Math.abs(peer.clock_ms ?? 0) >= 50 && offset(peer.clock_ms ?? 0)],
      ["Peers", peer.peers],
      ["Version", peer.version],
    ]),
    table(["Topic", "Part", "Rate", "Waiting"], rows),
    facts([["Network", peer.network], ["Reachability", peer.reachability], ["Id", peer.id]]),
  ];
}

/** @type {(ms: number) => string} */
const offset = (ms) => `${duration(Math.abs(ms))} ${ms < 0 ? "behind" : "ahead"}`;

/** @type {(role: RoleItem) => Child[]} */
function ofRole({ nodes, basis, network }) {
  const does = new Set(nodes.flatMap((node) => node.parts.map(({ topic, part }) => `${verb(part)} ${topic.name}`)));
  const worstFirst = nodes.toSorted((a, b) => Number(b.tone === "bad") - Number(a.tone === "bad"));
  const rows = worstFirst.map((node) => [link(node.key, node.name), status(node.tone, node.status)]);
  return [
    facts([["Role", basis], ["Activity", [...does].join(", ")], ["Network", network]]),
    table(["Node", "State"], rows),
  ];
}

/** @type {(item: TopicItem) => Child[]} */
function ofTopic(item) {
  const { topic, voters, contents } = item;
  // The few consumers of a stream must not vanish behind its many producers.
  const sides = [...Map.groupBy(topic.parts, (part) => part.role).values()].sort((a, b) => a.length - b.length);
  const parts = sides.flatMap((side) => side.sort((a, b) => compare(a.node, b.node)));
  const rows = parts.map((part) => [link(nodeKey(topic.network, part.id), part.node), ...figures(item, part)]);
  const held = contents.map((it) => [link(it.key, it.name), it.content.kind, holding(it.content)]);
  return [
    facts([
      ["Type", topic.type],
      ["Leader", voters.length > 0 && (topic.leader ?? "none")],
      ["Voters", voters.map((voter) => voter.name + (voter.missing ? " (missing)" : "")).join(", ")],
      ["Term", topic.term],
      ["Applied", topic.applied],
      ["Bytes/s", topic.bytes_per_second !== null && amount(topic.bytes_per_second)],
      [topic.kind === "stream" ? "Missed" : "Failed", topic.failed > 0 && topic.failed],
      ["No report", topic.unreported.join(", ")],
      ["Network", topic.network],
    ]),
    table(["Node", "Part", "Rate", "Waiting"], rows),
    table(["Name", "Kind", "Holds"], held),
  ];
}

/** @type {(item: ContentItem) => Child[]} */
function ofContent({ content: { type, entries, bytes, jobs, more_workers, network }, owner }) {
  return [
    facts([
      ["Type", type],
      ["Entries", !jobs && entries],
      ["Size", bytes !== null && size(bytes)],
      ["Waiting", jobs?.backlog],
      ["Running", jobs?.unacknowledged],
      ["Oldest", typeof jobs?.oldest_ms === "number" && duration(jobs.oldest_ms)],
      ["Workers", more_workers ? (jobs?.workers ? `${jobs.workers}+` : "busy") : jobs?.workers],
      ["Dead letters", jobs?.dead_letters],
      ["Network", network],
    ]),
    table(["Part of", "State"], [[link(owner.key, owner.name), status(owner.tone, owner.status)]]),
  ];
}

/** @type {(item: TopicItem, part: Part) => Child[]} */
function figures({ topic }, part) {
  if (part.state === "left" || part.state === "new") return [status("neutral", part.state), "–", "–"];
  if (!part.live) return [status("bad", "down", "✕"), "–", "–"];
  let role = part.role;
  if (part.member && role !== "eventual") role = part.member.voters.includes(part.id) ? "voter" : "non-voter";
  // Only handlers count calls.
  return [topic.leader === part.node ? "★ leader" : role, rate(role === "caller" ? null : part.rate), amount(part.backlog)];
}

/** @type {(key: string, name: string) => Element} */
const link = (key, name) => h("button", { class: "link", "data-key": `link ${key}`, "data-select": key }, label(name));

/** Lists the facts that have a value. @type {(all: Fact[]) => Element} */
function facts(all) {
  const known = all.filter(([, value]) => value || value === 0);
  return h("dl", {}, ...known.flatMap(([name, value]) => [h("dt", {}, name), h("dd", {}, String(value))]));
}

/** @type {(titles: string[], rows: Child[][]) => Child} */
function table(titles, rows) {
  const body = rows.slice(0, MAX_ROWS).map((cells) => h("tr", {}, ...cells.map((cell) => h("td", {}, cell))));
  const caption = rows.length > MAX_ROWS && h("caption", { class: "faint" }, `${MAX_ROWS} of ${rows.length}`);
  const head = h("thead", {}, h("tr", {}, ...titles.map((title) => h("th", {}, title))));
  return rows.length > 0 && h("table", {}, caption, head, h("tbody", {}, ...body));
}

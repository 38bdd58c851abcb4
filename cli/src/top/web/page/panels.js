// Shows the header, the problems and the recent events.

import { byId, h, patch, status } from "./dom.js";
import { clock, count } from "./format.js";

/** The most problems and warnings that are listed. They arrive with the most severe first. */
const MAX_PROBLEMS = 50;

/** @type {(state: State, model: Model, isStale: boolean) => void} */
export function showHeader(state, model, isStale) {
  const roles = model.networks.flatMap((network) => network.roles).length;
  const networks = model.networks.length > 1 ? ` in ${model.networks.length} networks` : "";
  patch(byId("summary"), `${count(state.nodes.length, "node")}, ${count(roles, "role")}${networks}`);
  const [tone, text] = isStale ? /** @type {const} */ (["warn", "Stale"]) : health(state);
  patch(byId("health"), status(tone, text));
  document.title = `${text} · mosaik top`;
}

/** @type {(state: State) => [Tone, string]} */
function health({ troubles, warnings, nodes }) {
  if (troubles.length) return ["bad", count(troubles.length, "problem")];
  if (!nodes.length) return ["neutral", "No nodes"];
  if (warnings.length) return ["warn", count(warnings.length, "warning")];
  // Without reports, a lost quorum would look healthy.
  const reporting = nodes.filter((node) => node.state === "up").length;
  const isComplete = reporting > 0 && !nodes.some((node) => node.state === "private");
  return isComplete ? ["good", "No problems"] : ["neutral", `${reporting} of ${count(nodes.length, "node")} report`];
}

/** @type {(state: State, model: Model) => void} */
export function showProblems(state, model) {
  const { problems } = model;
  const cards = problems.slice(0, MAX_PROBLEMS).map((problem, index) => {
    const { key, target, network } = problem;
    const where = state.networks.length > 1 && h("bdi", { class: "name faint" }, network);
    const heading = h("span", { class: "line" }, status(problem.tone, problem.title), where);
    const hasNewAdvice = problems[index - 1]?.advice !== problem.advice;
    return h(
      "li",
      { class: problem.tone === "bad" ? "problem" : "warning", "data-key": key },
      target ? h("button", { "data-key": `show ${key}`, "data-select": target }, heading) : heading,
      h("p", {}, ...withShortIds(problem.text)),
      hasNewAdvice && advice(problem),
    );
  });
  const rest = problems.length - cards.length;
  const none = health(state)[0] === "good" ? "None." : "None known. Nodes without a report may have some.";
  patch(
    byId("problems"),
    h("h2", {}, "Problems"),
    cards.length ? h("ul", {}, ...cards) : h("p", { class: "faint" }, none),
    rest > 0 && h("p", { class: "faint" }, `${rest} more are marked on the map.`),
  );
}

/** Cuts peer ids on the screen. A click selects a whole one, for a command. @type {(text: string) => Child[]} */
export const withShortIds = (text) =>
  text.split(/\b([0-9a-f]{64})\b/).map((piece, index) => (index % 2 ? h("code", { class: "id" }, piece) : piece));

/** Advice is the CLI's own text, in which backticks enclose code. @type {(problem: Problem) => Element} */
export function advice(problem) {
  const pieces = problem.advice.split("`").map((text, index) => (index % 2 ? h("code", {}, text) : text));
  return h("p", { class: "advice" }, ...pieces);
}

/** @type {(events: State["events"]) => void} */
export function showEvents(events) {
  const rows = events.map(({ number, time_ms: time, tone, text }) =>
    h(
      "li",
      { "data-key": number },
      h("time", { class: "faint" }, clock(time)),
      status(tone),
      h("span", {}, ...withShortIds(text)),
    ),
  );
  const list = rows.length ? h("ol", {}, ...rows) : h("p", { class: "faint" }, "None yet.");
  patch(byId("events"), h("h2", {}, "Recent events"), list);
}

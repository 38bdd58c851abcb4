// Polls the server, handles input, and keeps the page up to date.

import { showDetails } from "./details.js";
import { byId, patch, setNames } from "./dom.js";
import { clock } from "./format.js";
import { showMap } from "./map.js";
import { buildModel } from "./model.js";
import { showEvents, showHeader, showProblems } from "./panels.js";

const POLL_MS = 500;
/** How long a request may take before it is made again. */
const REQUEST_TIMEOUT_MS = 10_000;
/** Data is stale if the server has sent nothing newer for this long. It has new data every second. */
const STALE_MS = 3000;
/** The most nodes that are added up in a role's plot, which keeps the request within the server's limit. */
const MAX_SERIES = 2000;

const FAILURES = {
  slow: "mosaik top is not answering. It may be suspended or busy. This page keeps trying.",
  gone: "mosaik top cannot be reached. This page keeps trying. If you restarted it, open the new address that it printed.",
  refused: "mosaik top was restarted, and this address is no longer valid. Open the new address that it printed.",
};

/** The selection is in the address, so that it outlasts a reload. @type {View} */
const view = { selected: new URLSearchParams(location.hash.slice(1)).get("item"), unfolded: new Set() };
/** @type {State | null} */
let state = null;
/** @type {Model} */
let model = { networks: [], items: new Map(), problems: [] };
/** The plot of the selected item. @type {Plot | null} */
let plot = null;
/** @type {"gone" | "refused" | null} */
let failure = null;
let updatedAt = performance.now();
/** The key of the element that gets the focus back when the details close. */
let opener = "";

/** @type {(path: string) => Promise<Response>} */
const get = (path) => fetch(path, { signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) });

async function poll() {
  /** @type {State | null} */
  let fresh = null;
  try {
    const response = await get("state");
    if (response.ok) fresh = await response.json();
    failure = response.ok ? null : response.status === 403 ? "refused" : "gone";
  } catch (error) {
    failure = error instanceof DOMException && error.name === "TimeoutError" ? null : "gone";
  }
  setTimeout(poll, POLL_MS);
  if (!fresh || fresh.time_ms === state?.time_ms) return;
  state = fresh;
  model = buildModel(state, model.items);
  setNames([...model.items.values()].filter((it) => it.is !== "role").map((it) => it.name));
  updatedAt = performance.now();
  render();
  await loadPlot();
}

async function loadPlot() {
  const item = model.items.get(view.selected ?? "");
  if (!item) return;
  const query = `network=${encodeURIComponent(item.network)}&keys=${item.series.slice(0, MAX_SERIES)}`;
  // The next poll reports a failure.
  const loaded = await get(`history?${query}`).then((response) => response.json()).catch(() => null);
  if (!loaded || item.key !== view.selected) return;
  plot = loaded;
  showDetails(byId("details"), model.items.get(item.key), plot);
}

function render() {
  if (!state) return;
  const focused = document.activeElement?.getAttribute("data-key");
  showProblems(state, model);
  showEvents(state.events);
  byId("details").hidden = view.selected === null;
  if (view.selected !== null) showDetails(byId("details"), model.items.get(view.selected), plot);
  showMap(byId("map"), model, state.note, view);
  showFreshness();
  // An element that has moved to another row is a new one.
  if (focused && document.activeElement?.getAttribute("data-key") !== focused) find(focused)?.focus();
}

function showFreshness() {
  // A hidden page polls rarely, so its data ages without any fault.
  const isLate = !document.hidden && performance.now() - updatedAt > STALE_MS;
  const isStale = failure !== null || isLate;
  const since = state ? `Stale: this is the network as of ${clock(state.time_ms)}.` : "No data.";
  patch(byId("stale"), isStale && `${since} ${FAILURES[failure ?? "slow"]}`);
  document.body.classList.toggle("stale", isStale);
  if (state) showHeader(state, model, isStale);
}

/** @type {(key: string) => HTMLElement | null} */
const find = (key) => document.querySelector(`button[data-key="${CSS.escape(key)}"]`);

/** @type {(key: string | null) => void} */
function select(key) {
  view.selected = key;
  history.replaceState(null, "", key === null ? location.pathname : `#${new URLSearchParams({ item: key })}`);
  plot = null;
  render();
  if (key === null) {
    find(opener)?.focus();
    return;
  }
  byId("details").scrollTop = 0;
  byId("details").focus();
  find(`map ${key}`)?.scrollIntoView({ block: "nearest", inline: "nearest" });
  void loadPlot();
}

document.addEventListener("click", ({ target }) => {
  const control = target instanceof Element && target.closest("[data-select], [data-fold], [data-close]");
  if (!control) return;
  const folded = control.getAttribute("data-fold");
  const key = control.getAttribute("data-select");
  if (folded !== null) {
    if (!view.unfolded.delete(folded)) view.unfolded.add(folded);
    render();
    return;
  }
  if (!byId("details").contains(control)) opener = control.getAttribute("data-key") ?? `map ${key}`;
  select(key);
});

document.addEventListener("keydown", ({ key }) => {
  if (key === "Escape" && view.selected !== null) select(null);
});

// A page that becomes visible gets the time for one poll before its data counts as stale.
document.addEventListener("visibilitychange", () => {
  updatedAt = Math.max(updatedAt, performance.now() - STALE_MS + 3 * POLL_MS);
});

window.addEventListener("resize", render);
setInterval(showFreshness, POLL_MS);
void poll();

// Formats numbers and lists.

const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const BYTES = new Intl.NumberFormat("en", { notation: "compact", style: "unit", unit: "byte", unitDisplay: "narrow" });

/** Orders names so that `node-2` precedes `node-10`. */
export const compare = new Intl.Collator("en", { numeric: true }).compare;

/** @type {(a: {name: string, key: string}, b: {name: string, key: string}) => number} */
export const byName = (a, b) => compare(a.name, b.name) || compare(a.key, b.key);

/** @type {(value: number) => string} */
export const amount = (value) => COMPACT.format(value < 10 ? Math.round(value * 10) / 10 : Math.round(value));

/** @type {(value: number | null) => string} */
export const rate = (value) => (value === null ? "–" : `${amount(value)}/s`);

/** @type {(bytes: number) => string} */
export const size = (bytes) => BYTES.format(bytes).replace("K", "k").replace("BB", "GB");

/** @type {(number: number, noun: string) => string} */
export const count = (number, noun) => `${number} ${noun}${number === 1 ? "" : "s"}`;

/** @type {(ms: number) => string} */
export function duration(ms) {
  const size = Math.abs(ms);
  if (size < 1e3) return `${amount(ms)} ms`;
  if (size < 120e3) return `${Math.round(ms / 1e3)} s`;
  return size < 7200e3 ? `${Math.round(ms / 60e3)} min` : `${Math.round(ms / 3600e3)} h`;
}

/** @type {(ms: number) => string} */
export const clock = (ms) => new Date(ms).toTimeString().slice(0, 8);

/** What a topic's rate counts. */
export const UNITS = { stream: "items", function: "calls", group: "commands", collection: "writes" };

/** @type {Record<string, string>} */
const VERBS = { producer: "produces", consumer: "consumes", handler: "serves", caller: "calls", member: "member of" };

/** Says what a node does in a topic, in words that precede its name. @type {(part: Part) => string} */
export const verb = (part) => VERBS[part.role] ?? "replicates";

/** Says how much a collection or queue holds. @type {(content: Content) => string} */
export function holding({ kind, jobs, entries }) {
  if (jobs) return `${amount(jobs.backlog)} waiting`;
  if (entries === null) return "–";
  if (kind === "lock") return entries ? "in use" : "free";
  return `${amount(entries)} ${entries === 1 ? "entry" : "entries"}`;
}

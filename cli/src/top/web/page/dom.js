// Creates and updates elements. Strings only ever become text nodes and attribute values.

/** @typedef {Record<string, string | number | boolean | undefined>} Attributes */

/** Characters with which a name could reverse the text that follows it. */
const DIRECTION_CONTROLS = /[\u202a-\u202e\u2066-\u2069]/g;

/** @type {(tag: string, attributes?: Attributes, ...children: Child[]) => Element} */
export const h = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);

/** @type {typeof h} */
export const svg = (tag, attributes = {}, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/** @type {(element: Element, attributes: Attributes, children: Child[]) => Element} */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== undefined) element.setAttribute(name, String(value));
  }
  for (const child of children) {
    if (child) element.append(typeof child === "string" ? child.replace(DIRECTION_CONTROLS, "\ufffd") : child);
  }
  return element;
}

/** @type {(id: string) => HTMLElement} */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @type {(element: Node) => string} */
const keyOf = (element) => (element instanceof Element && element.getAttribute("data-key")) || element.nodeName;

/**
 * Gives `parent` these children. Existing elements are reused, so that focus, scroll positions and
 * selected text survive. The content of an element with `data-keep` is left alone.
 * @type {(parent: Element, ...children: Child[]) => void}
 */
export function patch(parent, ...children) {
  const wanted = [...fill(document.createElement("div"), {}, children).childNodes];
  /** @type {Map<string, ChildNode[]>} */
  const existing = new Map();
  for (const old of parent.childNodes) {
    existing.set(keyOf(old), [...(existing.get(keyOf(old)) ?? []), old]);
  }
  const result = wanted.map((fresh) => update(existing.get(keyOf(fresh))?.shift(), fresh));
  for (const unused of [...existing.values()].flat()) unused.remove();
  let next = parent.firstChild;
  for (const child of result) {
    if (child === next) next = child.nextSibling;
    else parent.insertBefore(child, next);
  }
}

/** @type {(old: ChildNode | undefined, fresh: ChildNode) => ChildNode} */
function update(old, fresh) {
  if (old?.nodeName !== fresh.nodeName) return fresh;
  if (old.isEqualNode(fresh)) return old;
  if (old instanceof Element && fresh instanceof Element) {
    for (const name of old.getAttributeNames()) {
      if (!fresh.hasAttribute(name)) old.removeAttribute(name);
    }
    for (const { name, value } of fresh.attributes) {
      if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    }
    if (!old.hasAttribute("data-keep")) patch(old, ...fresh.childNodes);
  } else {
    old.nodeValue = fresh.nodeValue;
  }
  return old;
}

/** The shortest common start of two names that a label may cut. */
const COMMON_START = 6;
/** Where each name begins to differ from the most similar one. @type {Map<string, number>} */
const differences = new Map();

/** Tells `label` which names it has to keep apart. @type {(names: string[]) => void} */
export function setNames(names) {
  differences.clear();
  const sorted = [...new Set(names)].sort();
  sorted.slice(1).forEach((name, index) => {
    const before = sorted[index];
    let length = 0;
    // Other scripts may run from right to left, and must not be split.
    while (name[length] === before[length] && name[length] <= "~") length++;
    for (const it of [before, name]) differences.set(it, Math.max(differences.get(it) ?? 0, length));
  });
}

/** A name from a peer. If it does not fit, the part that it shares with another is cut first.
 * @type {(text: string) => Element} */
export function label(text) {
  const common = differences.get(text) ?? 0;
  if (common < COMMON_START) return h("bdi", { class: "name", title: text }, text);
  const parts = [text.slice(0, common - 2), text.slice(common - 2)].map((part) => h("span", {}, part));
  return h("bdi", { class: "name split", title: text }, ...parts);
}

/** Each tone has a shape, so that no state is told by colour alone. */
const MARKS = { good: "●", neutral: "○", warn: "◆", bad: "▲" };

/** @type {(tone: Tone, text?: string, mark?: string) => Element} */
export const status = (tone, text, mark = MARKS[tone]) =>
  h("span", { class: `status ${tone}`, title: text }, h("span", { class: "mark", "aria-hidden": true }, mark), text);

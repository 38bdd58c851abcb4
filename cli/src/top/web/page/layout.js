// Arranges roles and flows in rows, so that data flows downwards.
//
// Every label has a cell of its own, and an arrow that passes a row gets a lane in it, so nothing
// overlaps. The result depends only on who is connected to whom, and never on a figure.

/** The sizes of style.css, in pixels. */
const NODE_WIDTHS = [152, 204, 256];
const LETTER_WIDTH = 8;
const NODE_PADDING = 24;
const ROLE_PADDING = 16;
const FLOW_WIDTH = 240;
const WIDE_FLOW_WIDTH = 440;
const GAP = 20;
/** The room that a row leaves for lanes. */
const LANES = 60;
/** How often the rows are reordered to reduce crossings. */
const SWEEPS = 4;

/** Returns the width that fits the names of a role's nodes. @type {(role: RoleItem) => number} */
export function nodeWidth(role) {
  const needed = NODE_PADDING + LETTER_WIDTH * Math.max(...role.nodes.map((node) => node.name.length));
  return NODE_WIDTHS.find((it) => it >= needed) ?? Math.max(...NODE_WIDTHS);
}

/** Returns how many nodes a role has room for side by side. @type {(role: RoleItem, width: number) => number} */
export function columns(role, width) {
  const room = Math.floor((width - ROLE_PADDING - LANES / 2) / nodeWidth(role));
  const least = role.groups.some((it) => it.contents.length) ? 3 : role.groups.length ? 2 : 1;
  const wanted = role.nodes.length === 4 ? 2 : role.nodes.length;
  return Math.max(1, Math.min(Math.max(wanted, least), room, 3));
}

/** Returns true if a flow needs the room for a table of contents. @type {(flow: Flow, width: number) => boolean} */
export const isWide = (flow, width) => width >= WIDE_FLOW_WIDTH + LANES && flow.topics.some((it) => it.contents.length);

/** @type {(roles: RoleItem[], flows: Flow[], width: number) => {rows: Cell[][], arrows: Arrow[]}} */
export function layOut(roles, flows, width) {
  const ranks = rank(roles, flows);
  const connected = new Set(flows.flatMap((flow) => [...flow.from, ...flow.to]));
  // Roles without arrows, such as seeds, stand beside the last ones.
  const last = Math.max(0, ...roles.map((role) => ranks(role.key)));
  /** @type {(Cell & {layer: number})[]} */
  const cells = [
    ...roles.map((role) => ({ key: role.key, role, layer: connected.has(role.key) ? ranks(role.key) : last })),
    ...flows.map((flow) => ({ key: flow.key, flow, layer: layerOf(flow, ranks) })),
  ];
  const layers = Map.groupBy(cells.sort((a, b) => a.layer - b.layer), (cell) => cell.layer);
  const rows = [...layers.values()].flatMap((layer) => wrap(layer, width));
  const arrows = route(rows, flows);
  reduceCrossings(rows, arrows);
  return { rows, arrows };
}

/** Gives each role an even layer below those that send to it, ignoring the arrow that closes a cycle.
 * @type {(roles: RoleItem[], flows: Flow[]) => (role: string) => number} */
function rank(roles, flows) {
  /** @type {Map<string, string[]>} */
  const targets = new Map(roles.map((role) => [role.key, []]));
  for (const flow of flows) {
    for (const source of flow.from) targets.get(source)?.push(...flow.to.filter((it) => it !== source));
  }
  const receivers = new Set([...targets.values()].flat());
  const visited = new Set();
  /** @type {string[]} */
  const order = [];
  const visit = (/** @type {string} */ role) => {
    if (visited.has(role)) return;
    visited.add(role);
    targets.get(role)?.forEach(visit);
    order.unshift(role);
  };
  [...targets.keys()].sort((a, b) => Number(receivers.has(a)) - Number(receivers.has(b))).forEach(visit);
  /** @type {Map<string, number>} */
  const layers = new Map();
  for (const role of order) {
    const above = [...layers].filter(([other]) => targets.get(other)?.includes(role));
    layers.set(role, Math.max(0, ...above.map(([, layer]) => layer + 2)));
  }
  return (role) => layers.get(role) ?? 0;
}

/** Returns the odd layer of a flow's label. @type {(flow: Flow, ranks: (role: string) => number) => number} */
function layerOf(flow, ranks) {
  const from = flow.from.map(ranks);
  const to = flow.to.map(ranks);
  if (!from.length) return to.length ? Math.min(...to) - 1 : -1;
  const isDownward = flow.kind !== "shared" && Math.max(...from) < Math.min(...to);
  return (isDownward ? Math.max(...from) : Math.min(...from, ...to)) + 1;
}

/** Splits a layer into rows that fit. @type {(layer: Cell[], width: number) => Cell[][]} */
function wrap(layer, width) {
  /** @type {Cell[][]} */
  const rows = [];
  let used = Infinity;
  for (const cell of layer) {
    const ofFlow = cell.flow && isWide(cell.flow, width) ? WIDE_FLOW_WIDTH : FLOW_WIDTH;
    const size = GAP + (cell.role ? columns(cell.role, width) * nodeWidth(cell.role) + ROLE_PADDING : ofFlow);
    if (used + size > width - LANES) {
      rows.push([]);
      used = 0;
    }
    rows[rows.length - 1].push(cell);
    used += size;
  }
  return rows;
}

/** Returns an arrow for each end of each flow, and adds their lanes to the rows.
 * @type {(rows: Cell[][], flows: Flow[]) => Arrow[]} */
function route(rows, flows) {
  const rowOf = new Map(rows.flatMap((row, index) => row.map((cell) => [cell.key, index])));
  /** @type {(flow: Flow, role: string, isSource: boolean) => Arrow} */
  const arrow = (flow, role, isSource) => {
    const [top, bottom] = [role, flow.key].sort((a, b) => (rowOf.get(a) ?? 0) - (rowOf.get(b) ?? 0));
    const cells = [top];
    for (let index = (rowOf.get(top) ?? 0) + 1; index < (rowOf.get(bottom) ?? 0); index++) {
      // The arrows of a flow that run in the same direction share a lane.
      const key = `lane ${index} ${isSource} ${flow.key}`;
      if (!rows[index].some((cell) => cell.key === key)) rows[index].push({ key });
      cells.push(key);
    }
    const head = (top === role) === isSource ? "bottom" : "top";
    return { flow, role, isSource, cells: [...cells, bottom], head: flow.kind === "shared" ? null : head };
  };
  return flows.flatMap((flow) => [
    ...flow.from.map((role) => arrow(flow, role, true)),
    ...flow.to.map((role) => arrow(flow, role, false)),
  ]);
}

/** Moves each cell towards the mean position of its neighbours. @type {(rows: Cell[][], arrows: Arrow[]) => void} */
function reduceCrossings(rows, arrows) {
  const steps = arrows.flatMap(({ cells }) => cells.slice(1).map((lower, index) => [cells[index], lower]));
  const neighbours = Map.groupBy([...steps, ...steps.map((step) => step.toReversed())], ([key]) => key);
  const positions = (/** @type {Cell[]} */ row) => new Map(row.map((it, at) => [it.key, (at + 0.5) / row.length]));
  for (let sweep = 0; sweep < SWEEPS; sweep++) {
    const ordered = sweep % 2 ? rows.toReversed() : rows;
    for (let index = 1; index < ordered.length; index++) {
      const fixed = positions(ordered[index - 1]);
      const wanted = positions(ordered[index]);
      for (const key of wanted.keys()) {
        const near = (neighbours.get(key) ?? []).flatMap(([, other]) => fixed.get(other) ?? []);
        if (near.length) wanted.set(key, near.reduce((a, b) => a + b) / near.length);
      }
      ordered[index].sort((a, b) => (wanted.get(a.key) ?? 0) - (wanted.get(b.key) ?? 0));
    }
  }
}

// Tests the page in headless Chromium. cli/tests/web.rs runs this file, with the CLI's path in CLI.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";

import { Cluster } from "./cluster.js";
import { HOSTILE, node, state, tangle, topic } from "./networks.js";
import { eventually, Site, TIME_FACTOR } from "./site.js";

/** How much later than `top --json` the map may show a change. */
const DELAY_MAX_MS = 3000 * TIME_FACTOR;

const site = new Site(process.env.CLI);
after(() => site.close());
afterEach(() => assert.deepEqual(site.faults.splice(0), []));

/** Returns the names of the nodes in each role. */
const roles = (page) =>
  page.$$eval(".role", (all) => {
    const names = (role) => [...role.querySelectorAll(".node .name")].map((name) => name.textContent);
    return Object.fromEntries(all.map((role) => [role.ariaLabel, names(role)]));
  });

const boxes = (page) => page.$$eval(".row > *", (all) => all.map((it) => JSON.stringify(it.getBoundingClientRect())));

/** Runs in the page. Returns the visible texts that overlap, and the arrows that cross a box. */
function collisions() {
  const meet = (a, b) =>
    Math.min(a.right, b.right) - Math.max(a.left, b.left) > 1 &&
    Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > 2;
  const labels = [];
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const range = new Range();
    range.selectNode(texts.currentNode);
    for (let { left, right, top, bottom } of range.getClientRects()) {
      for (let parent = texts.currentNode.parentElement; parent; parent = parent.parentElement) {
        if (getComputedStyle(parent).overflowX === "visible") continue;
        const clip = parent.getBoundingClientRect();
        [left, right] = [Math.max(left, clip.left), Math.min(right, clip.right)];
        // The map's labels count even while they are scrolled out of view.
        if (parent.id !== "map") [top, bottom] = [Math.max(top, clip.top), Math.min(bottom, clip.bottom)];
      }
      labels.push({ left, right, top, bottom, node: texts.currentNode });
    }
  }
  const found = labels.flatMap((a, index) => {
    const others = labels.slice(index + 1).filter((b) => a.node !== b.node && meet(a, b));
    return others.map((b) => `${a.node.data} | ${b.node.data}`);
  });
  for (const graph of document.querySelectorAll(".graph")) {
    const origin = graph.getBoundingClientRect();
    const cells = [...graph.querySelectorAll(".role, .flow")].map((cell) => cell.getBoundingClientRect());
    for (const line of graph.querySelectorAll(".arrow .line")) {
      for (let at = line.getTotalLength(); at > 0; at -= 20) {
        const point = line.getPointAtLength(at);
        const [x, y] = [origin.left + point.x, origin.top + point.y];
        const isCovered = cells.some((it) => x > it.left && x < it.right && y > it.top + 1 && y < it.bottom - 1);
        if (isCovered) found.push(`an arrow at ${x},${y}`);
      }
    }
  }
  if (labels.length < 10) found.push("the page has hardly any text");
  if (document.documentElement.scrollWidth > innerWidth) found.push("the page is wider than the window");
  return found;
}

async function assertNoCollisions(page) {
  for (const width of [380, 900, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    await page.evaluate(() => new Promise(requestAnimationFrame));
    assert.deepEqual(await page.evaluate(collisions), [], `at a width of ${width}`);
  }
}

/** Opens a page that gets made-up states. `show` resolves once the page shows the one that it is given. */
async function withStates(first) {
  const top = await site.top();
  let current = first;
  let number = 1;
  const answer = (route) => {
    const events = [...current.events, { number: 0, time_ms: 0, tone: "good", text: `state ${number}.` }];
    return route.fulfill({ json: { ...current, events, time_ms: Date.now() } });
  };
  const page = await site.open(top.url, {}, (page) => page.route("**/state", answer));
  const show = (next) => {
    current = next;
    return page.getByText(`state ${++number}.`).waitFor();
  };
  await show(first);
  const close = async () => {
    await page.close();
    top.kill();
  };
  return { page, show, close };
}

test("the map follows real nodes through the death of their leader", async () => {
  const top = await site.top();
  const page = await site.open(top.url);
  await page.getByText("No node of this user is running").waitFor();

  // The CLI shows spaces in names as underscores.
  const names = ["a", "b", "c"].map((letter) => `<img/src=x/onerror=attacked=1>${letter}`);
  const options = ["--founders", "3", "--listen", "127.0.0.1:0", "--log", "error"];
  const serve = (name) => site.start(site.cli, ["serve", name.at(-1), "--name", name, "--tag", HOSTILE, ...options]);
  const members = new Map(names.map((name) => [name, serve(name)]));
  await eventually(async () => (await site.start(site.cli, ["create", "map", "stock"]).ended) === 0);
  const json = site.start(site.cli, ["top", "--json", "--interval", "250ms"]);
  const leaderOf = ({ text }) => {
    const { groups, collections } = JSON.parse(text);
    return [...groups, ...collections].find((it) => it.voters === 3);
  };
  const group = await eventually(() => leaderOf(json.lines.at(-1))?.leader && leaderOf(json.lines.at(-1)));
  const box = page.locator(`#map .topic[data-select*="${group.id.slice(0, 16)}"]`);
  await box.locator(".voter.leads", { hasText: group.leader }).waitFor();
  await box.getByText("3/3 voters").waitFor();
  await eventually(async () => String((await roles(page))[HOSTILE]) === String(names));
  const before = await roles(page);

  // The page takes the times itself, so that they do not include the delays of the test.
  await box.evaluate((box, dead) => {
    window.times = {};
    const observe = () => {
      const down = [...document.querySelectorAll(".node.down .name")];
      if (down.some((name) => name.textContent === dead)) window.times.down ??= Date.now();
      if ((box.querySelector(".voter.leads .name")?.textContent ?? dead) !== dead) window.times.elected ??= Date.now();
    };
    new MutationObserver(observe).observe(document.body, { subtree: true, childList: true, attributes: true });
  }, group.leader);
  json.lines.length = 0;
  members.get(group.leader).kill("SIGKILL");
  const isDown = ({ text }) => JSON.parse(text).nodes.some((it) => it.name === group.leader && it.state === "silent");
  const isElected = (line) => (leaderOf(line)?.leader ?? group.leader) !== group.leader;
  for (const [change, isShown] of [["down", isDown], ["elected", isElected]]) {
    const printed = await eventually(() => json.lines.find(isShown));
    const delay = (await eventually(() => page.evaluate((it) => window.times[it], change))) - printed.time;
    console.log(`${change}: the map changed ${delay} ms after top --json`);
    assert.ok(delay <= DELAY_MAX_MS, `${change} took ${delay} ms`);
  }

  assert.deepEqual(await roles(page), before);
  await page.locator("#problems .problem", { hasText: group.leader }).locator(".advice").first().waitFor();
  for (const event of ["stopped responding", "became the leader"]) {
    await page.locator("#events").getByText(event).first().waitFor();
  }
  await assertNoCollisions(page);
  await box.click();
  await page.locator("#details .plot path").first().waitFor({ state: "attached" });
  assert.deepEqual(await page.evaluate(() => [window.attacked, document.images.length]), [undefined, 1]);
  await page.close();
  for (const child of [top, json, ...members.values()]) child.kill("SIGKILL");
});

/** Returns the events of a page, oldest first. */
const events = async (page) => (await page.locator("#events li > :last-child").allTextContents()).reverse();
const health = (page, text) => page.locator("#health").getByText(text).waitFor();
const nodeIs = (page, name, text) => page.locator("#map .node", { hasText: name }).getByText(text).waitFor();

test("a store shows what it holds under the names of its user", async () => {
  const cluster = await Cluster.start(site, "shop", ["orders-db-eu-west-1", "orders-db-eu-west-2", "orders-db-eu-west-3"]);
  const created = [["map", "stock"], ["queue", "mails"], ["queue", "bills"], ["topic", "news"]];
  for (const words of created) await cluster.run("create", ...words);
  for (const words of [["put", "stock", "pears", "1"], ["push", "mails", "1"], ["push", "mails", "2"]]) {
    await cluster.run(...words);
  }
  await cluster.run("pause", "bills");
  const top = await site.top();
  const page = await site.open(top.url);
  const row = (name) => page.locator("#map .content", { hasText: name });
  await row("stock").getByText("1 entry").waitFor();
  await row("bills").getByText("paused").waitFor();
  await row("mails").getByText("no worker").waitFor();
  assert.match(await row("stock").textContent(), /^stockmap1 entry\d+B/);
  assert.match(await row("mails").textContent(), /2 waiting/);
  await page.locator("#map .topic", { hasText: "store of 3 collections" }).getByText("3/3 voters").waitFor();
  await page.locator("#map .topic.good", { hasText: "news" }).waitFor();
  await health(page, "2 warnings");
  await page.locator("#problems .advice", { hasText: "mosaik resume bills" }).waitFor();
  const isCut = (all) => all.some((it) => it.scrollWidth > it.clientWidth);
  assert.ok(!(await page.$$eval(".node .name > :last-child", isCut)), "names end differently");
  await assertNoCollisions(page);

  await row("mails").click();
  await page.reload();
  await page.locator("#details .plot", { hasText: "waiting" }).getByText("peak 2").waitFor();
  assert.doesNotMatch(await page.locator("body").textContent(), /_names|mosaik\.json/);

  // Another project has a store of the same name, and stops cleanly.
  const blog = await Cluster.start(site, "blog", ["blogger"]);
  await page.keyboard.press("Escape");
  // A node is up before its store is open, and only the voter of a reported store is missed.
  await nodeIs(page, "blogger", "leader");
  await blog.stop("blogger", "SIGTERM");
  await nodeIs(page, "blogger", "left");
  await page.locator("#problems .warning", { hasText: "blogger shut down" }).waitFor();
  assert.equal(await page.locator("#problems .problem").count(), 0);
  assert.doesNotMatch(String(await events(page)), /wrong network|timed out/);
  await page.close();
  for (const running of [top, cluster]) running.kill("SIGKILL");
});

test("CLI-12: the map follows a rolling restart, a crash and the loss of all members", async () => {
  const names = ["db-a", "db-b", "db-c"];
  const cluster = await Cluster.start(site, "depot", names);
  await cluster.run("create", "map", "stock");
  const top = await site.top("-n", "depot");
  const page = await site.open(top.url);
  const isWhole = async () => {
    await page.getByText("3/3 voters").waitFor();
    await health(page, "No problems");
  };
  await isWhole();
  for (const name of names) {
    await cluster.stop(name, "SIGTERM");
    await nodeIs(page, name, "left");
    await health(page, "1 warning");
    cluster.serve(name);
    await isWhole();
  }
  const restarts = await events(page);
  for (const name of names) assert.ok(restarts.includes(`${name} came back`), String(restarts));
  assert.doesNotMatch(String(restarts), /timed out|voter missing/);

  await cluster.stop("db-c", "SIGKILL");
  await page.locator("#events").getByText("db-c timed out").waitFor();
  cluster.serve("db-c");
  await isWhole();
  const since = async (text) => (await events(page)).slice((await events(page)).lastIndexOf(text) + 1);
  await eventually(async () => String(await since("db-c timed out")).includes("ended: "));
  assert.equal((await since("db-c timed out")).find((it) => it.startsWith("db-c")), "db-c came back");

  await Promise.all(["db-a", "db-b"].map((name) => cluster.stop(name, "SIGKILL")));
  await page.locator("#problems").getByText("1 of 3 voters reachable").waitFor();
  await cluster.stop("db-c", "SIGKILL");
  // A node that nobody misses is forgotten 30 s after it has timed out.
  await page.locator("#problems").getByText(/db-c has not responded for (5\ds|\d[.\d]*min)/).waitFor();
  await page.locator("#problems .problem", { hasText: "0 of 3 voters reachable" }).waitFor();
  for (const name of names) await nodeIs(page, name, "lost");
  await page.locator("#map .content", { hasText: "stock" }).waitFor();
  const outage = (await events(page)).findLastIndex((it) => it.startsWith("no quorum"));
  assert.doesNotMatch(String((await events(page)).slice(outage)), /ended/);

  names.forEach((name) => cluster.serve(name));
  await isWhole();
  await eventually(async () => String((await events(page)).slice(outage)).includes("ended: "));
  await page.close();
  for (const running of [top, cluster]) running.kill("SIGKILL");
});

test("a large role folds, and the keyboard reaches its nodes", async () => {
  const top = await site.top("--demo", "--nodes", "200");
  const page = await site.open(top.url, { colorScheme: "dark" });
  const sensors = page.getByRole("group", { name: "sensor" });
  await sensors.getByText("+ 190 more").waitFor();
  await assertNoCollisions(page);
  await sensors.getByText("+ 190 more").press("Enter");
  assert.equal(await sensors.locator(".node").count(), 195);

  const focused = () => page.evaluate(() => document.activeElement.querySelector(".name")?.textContent);
  await page.keyboard.press("Shift+Tab");
  assert.equal(await focused(), "sensor-195");
  await page.keyboard.press("Enter");
  await page.locator("#details h3", { hasText: "sensor-195" }).waitFor();
  await page.keyboard.press("Escape");
  assert.ok(await page.locator("#details").isHidden());
  const rates = () => page.locator("#map .rate").allTextContents();
  const old = String(await rates());
  await eventually(async () => String(await rates()) !== old);
  assert.equal(await focused(), "sensor-195");
  await assertNoCollisions(page);
  await page.close();
  top.kill();
});

test("names stay text, and nothing overlaps in a tangled network", async () => {
  const { page, close } = await withStates(tangle());
  await assertNoCollisions(page);
  for (const kind of ["heading", "node", "topic", "content"]) {
    await page.locator(`#map .${kind}`, { hasText: HOSTILE }).click();
    assert.equal(await page.locator("#details h3").textContent(), HOSTILE);
    assert.deepEqual(await page.evaluate(collisions), []);
  }
  assert.deepEqual(await page.evaluate(() => [window.attacked, document.images.length]), [undefined, 1]);
  await close();
});

test("CLI-10: neither figures nor a failover move a node or a box", async () => {
  const exchange = (leader, others, rate) => {
    const tags = (name) => (name === leader ? ["prod", "matcher", "active"] : ["prod", "matcher"]);
    const nodes = [
      ...["m1", "m2", "m3"].map((name) => node(name, tags(name), others[name])),
      ...["buyer", "seller"].map((name) => node(name, ["prod", "trader", name])),
      node("alpha", leader === "m1" ? [] : ["busy"]),
      node("beta"),
    ];
    return state(nodes, [
      topic("group", "Book", { member: ["m1", "m2", "m3"] }, { leader, rate }),
      topic("stream", "Order", { producer: ["buyer", "seller"], consumer: leader ? [leader] : [] }, { rate }),
      topic("stream", "Fill", { producer: leader ? [leader] : [], consumer: ["alpha", "beta"] }, { rate, lag: rate }),
    ]);
  };
  const { page, show, close } = await withStates(exchange("m1", {}, 1));
  const expected = { trader: ["buyer", "seller"], matcher: ["m1", "m2", "m3"], "consumes Fill": ["alpha", "beta"] };
  const before = await boxes(page);
  const dead = { m1: { state: "silent", uptime_ms: null } };
  for (const next of [exchange("m1", {}, 987_654), exchange(null, dead, 0), exchange("m2", dead, 50)]) {
    await show(next);
    assert.deepEqual(await roles(page), expected);
    assert.deepEqual(await boxes(page), before);
  }
  await close();
});

test("CLI-10: a role shows all its tags, and a stream without a producer is a warning", async () => {
  const nodes = [node("a", ["worker", "eu", "", "#0fcf94"]), node("b", ["eu", "worker"]), node("c", ["api"])];
  const lonely = topic("stream", "Order", { consumer: ["a"] }, { state: "no producer" });
  const warning = { cause: "nobody", title: "no producer", network: "shop", subject: lonely.id, nodes: [] };
  const warnings = [{ ...warning, text: "stream Order", advice: "Start one." }];
  const { page, close } = await withStates(state(nodes, [lonely], { warnings }));
  assert.deepEqual(await roles(page), { "eu, worker": ["a", "b"], api: ["c"] });
  assert.equal(await page.locator("#health").textContent(), "◆1 warning");
  assert.equal(await page.locator("#problems .warning").textContent(), "◆no producerstream OrderStart one.");
  await assertNoCollisions(page);
  await close();
});

test("a stuck consumer is told from the producers that it blocks", async () => {
  const nodes = ["sensor", "archive", "gateway"].map((name) => node(name));
  const stream = topic("stream", "Reading", { producer: ["sensor"], consumer: ["archive", "gateway"] });
  const problem = { cause: "stuck_consumer", network: "shop", subject: stream.id, text: "", advice: "" };
  const troubles = [{ ...problem, title: "stuck consumer", nodes: [nodes[0].id, nodes[1].id] }];
  const { page, close } = await withStates(state(nodes, [stream], { troubles }));
  const shown = await page.locator(".node").allTextContents();
  assert.deepEqual(shown, ["sensor◆blocked", "archive▲stuck consumer", "gateway●up"]);
  await close();
});

test("the page says when its data is stale, and recovers", async () => {
  const top = await site.top();
  const page = await site.open(top.url);
  const alert = page.getByRole("alert");
  await page.getByText("No nodes").waitFor();
  top.kill("SIGSTOP");
  await alert.getByText(/^Stale: .* not answering/).waitFor();
  top.kill("SIGCONT");
  await page.getByText("No nodes").waitFor();
  top.kill("SIGINT");
  assert.equal(await top.ended, 0);
  await alert.getByText("cannot be reached").waitFor();
  await site.top("--port", new URL(top.url).port);
  await alert.getByText("was restarted").waitFor();
});

// Takes the screenshot of the README: the seven processes of the demonstration, after its leader was killed.
//
//     cargo build --bin demo --bin mosaik && npm ci --prefix tools/web
//     node tools/web/screenshot.js [DIRECTORY_OF_THE_PROGRAMS]
//
// `demo` itself ends after ten seconds, and hides its nodes from each other's runtime directory. This
// script therefore starts the same nodes, with the names and tags of examples/demo/main.rs.

import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { eventually, Site } from "./site.js";

const NODES = {
  seed: "seed",
  "matcher-1": "matcher",
  "matcher-2": "matcher",
  "matcher-3": "matcher",
  buyer: "trader,buyer",
  seller: "trader,seller",
  subscriber: "subscriber",
};

const root = fileURLToPath(new URL("../..", import.meta.url));
const programs = resolve(process.argv[2] ?? join(root, "target/debug"));
const site = new Site(join(programs, "mosaik"));
try {
  const nodes = new Map();
  for (const [name, tags] of Object.entries(NODES)) {
    const variables = { MOSAIK_NAME: name, MOSAIK_TAG: tags, MOSAIK_DATA_DIR: name };
    nodes.set(name, site.start(join(programs, "demo"), ["node"], variables));
  }
  const page = await site.open((await site.top()).url, { viewport: { width: 1080, height: 796 } });
  await page.getByText("3/3 voters").waitFor();
  const leader = await page.locator(".voter.leads .name").textContent();
  nodes.get(leader).kill("SIGKILL");
  await page.locator(".voter.leads", { hasNotText: leader }).waitFor();
  await page.locator(".node.down").waitFor();
  await eventually(async () => {
    const rates = await page.locator(".topic .rate").allTextContents();
    const isSettled = (await page.locator(".flow .status").count()) === 0;
    return isSettled && rates.length === 3 && rates.every((rate) => parseFloat(rate) >= 20);
  });
  await page.screenshot({ path: join(root, "docs/images/map.png") });
} finally {
  await site.close();
}

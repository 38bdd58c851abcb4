// Runs `mosaik serve` processes that form one cluster.

import assert from "node:assert/strict";

import { eventually } from "./site.js";

export class Cluster {
  #site;
  #network;
  #founders;
  #members = new Map();

  /** Starts the members, and resolves once all are online. */
  static async start(site, network, names) {
    const cluster = new Cluster();
    [cluster.#site, cluster.#network, cluster.#founders] = [site, network, names.length];
    names.forEach((name) => cluster.serve(name));
    for (const name of names) {
      await eventually(async () => (await site.start(site.cli, ["groups", name, "--wait", "online"]).ended) === 0);
    }
    return cluster;
  }

  /** Starts a member, whose directory has its name. */
  serve(name) {
    const options = ["--name", name, "--founders", String(this.#founders), "--listen", "127.0.0.1:0", "--log", "error"];
    this.#members.set(name, this.#site.start(this.#site.cli, ["serve", name, "-n", this.#network, ...options]));
  }

  async stop(name, signal) {
    this.#members.get(name).kill(signal);
    await this.#members.get(name).ended;
  }

  /** Runs a data command, which has to succeed. */
  async run(...words) {
    const command = this.#site.start(this.#site.cli, [...words, "-n", this.#network, "--timeout", "60s"]);
    assert.equal(await command.ended, 0, String(words));
  }

  kill(signal) {
    this.#members.forEach((member) => member.kill(signal));
  }
}

/**
 * Planned restarts of a server on a disk, with and without a drain: alone, with mutual TLS, and in
 * a failover pair. Before each, every kind of holder stages half of a transfer, and it does the
 * rest at one of three moments of the restart. No sum may change, no job may fail, and no work may
 * be lost. That holds for the libraries of this checkout and of the last release.
 *
 * Only a program whose call without a lease fails in the outage may lose its work. Even that may
 * not change a sum, lose a job or make a dead letter.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { Client } from "@modelcontextprotocol/client";
import { StdioServerTransport } from "@modelcontextprotocol/server/stdio";
import { checkoutOf, lastRelease, type Release } from "../support/releases.ts";
import { Machine, type SetUp } from "./restart-machine.ts";
import { type Library, shellTransfer } from "./restart-programs.ts";
import { endsWithDrain, type Libraries, Round } from "./restart-round.ts";

/**
 * The rounds are numbered through the set-ups, and a round's number chooses its combination. With
 * nine rounds each, the first two set-ups cover all 18 combinations together. The pair is last: an
 * owner with a standby skips its drain, which leaves nine combinations.
 */
const setUps: readonly SetUp[] = [
  { name: "one server", hasStandby: false, hasTls: false },
  { name: "mutual TLS", hasStandby: false, hasTls: true },
  { name: "failover pair", hasStandby: true, hasTls: false },
];

/** Further restarts of a set-up would only repeat combinations. */
const restartsEachMax = 9;

/** `keepalive --every` and `mcp` hold through all restarts. @returns what checks and ends them */
async function holdThroughout(machine: Machine): Promise<() => Promise<void>> {
  const keeper = machine.shell(`eval "$(lockd acquire kept)"
    lockd keepalive --every 1s >/dev/null & trap 'kill $!' EXIT
    ${shellTransfer}; trap - EXIT; kill $!; lockd release >&2
    lockd get kept --public | tr -d ' \\n' | grep -q '"from":90,"to":110'`);
  await Promise.race([once(keeper.child.stdout, "data"), keeper.ended]);
  const { child } = machine.shell("exec lockd mcp");
  const agent = new Client({ name: "test", version: "1" });
  await agent.connect(new StdioServerTransport(child.stdout, child.stdin));
  const call = async (name: string, input: Record<string, unknown>): Promise<string> => {
    const { content, isError } = await agent.callTool({ name, arguments: input });
    assert(!isError, JSON.stringify(content));
    return JSON.stringify(content);
  };
  await call("lock", { name: "agent", why: "restarts" });
  await call("add_task", { text: "outlast the restarts" });
  const id = /the task ([\w-]+)/.exec(await call("take_task", {}))?.[1];
  return async () => {
    await call("finish_task", { id, outcome: "done" });
    await call("unlock", { name: "agent" });
    keeper.child.stdin.end("\n");
    assert.equal(await keeper.ended, undefined);
  };
}

async function libraryOf(release: Release | "this checkout"): Promise<Library> {
  return await import(`${await checkoutOf(release)}/dist/index.js`);
}

/** Restarts the server of each set-up `restartsWanted` times, or nine times if that is less. */
export async function runRestartChaos(restartsWanted: number): Promise<string> {
  const libraries: Libraries = {
    current: await libraryOf("this checkout"),
    released: await libraryOf(lastRelease),
  };
  const restartsEach = Math.min(restartsEachMax, restartsWanted);
  let transfers = 0;
  for (const [index, setUp] of setUps.entries()) {
    const first = index * restartsEach;
    await using machine = new Machine(setUp);
    await machine.start(endsWithDrain(first));
    const finish = await holdThroughout(machine);
    for (let number = first; number < first + restartsEach; number += 1) {
      await using round = new Round(machine, number);
      await round.hold(libraries);
      await round.restart();
      transfers += await round.check();
    }
    await finish();
  }
  const restarts = `${setUps.length * restartsEach} restarts in ${setUps.length} set-ups`;
  return `${restarts}: no sum has changed, and all ${transfers} required transfers are done`;
}

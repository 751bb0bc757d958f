/**
 * No request ends the server or gets `internal_error`. Every call of the operation table is drawn,
 * so a new call or field is covered without a line here.
 *
 * @example FUZZ_SEED=7 FUZZ_COUNT=50000 npx vitest run test/server/fuzz
 */
import { readFileSync } from "node:fs";
import { test } from "vitest";
import { keyCalls } from "../../../src/api/operations/keys.ts";
import type { AnyOperation } from "../../../src/api/operations/operation.ts";
import { queueCalls } from "../../../src/api/operations/queues.ts";
import { webSocketCalls } from "../../../src/api/websocket/packet-forms.ts";
import { Rng } from "../../sim/rng.ts";
import type { Settings } from "../../support/fleet.ts";
import { everyRoute } from "../../support/routes.ts";
import { IslandSites } from "../../support/served-islands.ts";
import { presenting } from "../tls-clients.ts";
import { FuzzClient, transports } from "./fuzz-client.ts";

const seed = Number(process.env.FUZZ_SEED ?? 1);
const count = Number(process.env.FUZZ_COUNT ?? 400);

/** More often than the rest, because the other calls need their leases and messages. */
const feeding = [keyCalls.acquire, queueCalls.enqueue, queueCalls.dequeue] as AnyOperation[];
const operations = everyRoute.map(({ operation }) => operation);

const alone = { "tc-join": "", self: "" };
const servers: readonly [name: string, settings: Settings][] = [
  ["in memory", { ...alone, store: "mem://" }],
  ["on a disk store", alone],
  ["on a shared log", { "tc-join": "", store: "aws://never-asked" }],
  ["that is an island", {}],
];

for (const [name, settings] of servers) {
  test(`a server ${name} survives ${count} requests of seed ${seed}`, async (context) => {
    const { expect } = context;
    const sites = await IslandSites.make(context, { count: 1 });
    const { url, logs, directory } = await sites.start(0, settings);
    const rng = new Rng(seed, name);
    // A server's certificate has every right and every role.
    const pem = readFileSync(`${directory}/server.pem`, "utf8");
    const client = new FuzzClient(url, presenting({ pem }), rng);
    context.onTestFinished(() => client.close());
    const succeeded = new Set<string>();
    const faults = new Map<string, string>();
    for (let made = 0; made < count; made += 1) {
      const operation = rng.pick(rng.chance(0.2) ? feeding : operations);
      const transport = rng.pick(
        webSocketCalls.has(operation) ? transports : transports.slice(0, 2),
      );
      const { sent, status, text } = await client.call(operation, transport);
      if (status === 200) succeeded.add(operation.path).add(transport);
      const panic = logs.splice(0).find(({ event }) => /panic|stream\.failure/.test(`${event}`));
      if (panic === undefined && !/"error":"internal(_error)?"/.test(text)) continue;
      const request = sent.replace(/(.{1,7}?)\1{30,}/gs, "$1…").slice(0, 900);
      const cause = `${operation.name}: ${String(panic?.error ?? text).slice(0, 500)}`;
      faults.set(cause, `request ${made} over ${transport}: ${request}`);
    }
    expect(Object.fromEntries(faults)).toEqual({});
    expect((await sites.client(0).describe({ key: "none" })).version).toBe(0);
    // The requests are right enough to get past the first checks.
    expect([...succeeded]).toEqual(expect.arrayContaining([...transports, "/v1/queue/enqueue"]));
  });
}

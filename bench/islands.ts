/**
 * Two islands and a witness as processes with mutual TLS, on durable disk stores. The baseline of a
 * commit is a local transaction on the same servers, measured alternately with it.
 *
 * node bench/islands.ts [commits|alone|doubt|leader]; needs `npm run build`
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Lockd } from "../src/api/lockd.ts";
import { systemRandom } from "../src/platform/random.ts";
import { IslandSites } from "../test/support/served-islands.ts";
import { type Measured, startLockd } from "./support/children.ts";
import { loadInChild } from "./support/load-in-child.ts";
import { median } from "./support/median.ts";

const [, , onlyPart] = process.argv;
const random = systemRandom();
const cleanUps: (() => unknown)[] = [];
const onTestFinished = (cleanUp: () => unknown): void => void cleanUps.unshift(cleanUp);
const sites = await IslandSites.make({ onTestFinished } as never, { count: 2 });

async function serve(index: number): Promise<Measured> {
  const { settings, tcBundle, directory } = sites.site(index);
  const { store = "", ...rest } = {
    ...settings,
    "tc-client-bundle": tcBundle,
    "tc-trust-dir": `${directory}/tc-trust.d`,
  };
  const server = await startLockd(
    String(store),
    Object.entries(rest).map(([name, value]) => `--${name}=${value}`),
  );
  onTestFinished(() => server.stop());
  return server;
}

/** Stages a change of one key on each of `islands`; returns the commit. */
async function staged(
  islands: readonly Lockd[],
  key: string,
  { ttlSeconds = 30, txnLocal = new Set(islands).size === 1 } = {},
) {
  const txnId = random.xid();
  const leases = [];
  for (const [at, island] of islands.entries()) {
    const lease = await island.acquire({
      key: `${key}/${at}`,
      owner: "bench",
      txnId,
      txnLocal,
      ttlSeconds,
    });
    await island.update(lease, Buffer.from('{"balance":100}'));
    leases.push(lease);
  }
  const [first = {}] = leases;
  return () => islands[0]?.release(first);
}

async function commits(leader: Lockd, other: Lockd): Promise<void> {
  const kinds = {
    local: [leader, leader],
    "at the leader": [leader, other],
    "at the other": [other, leader],
  };
  const rate = async (islands: readonly Lockd[], ms: number): Promise<number> => {
    const until = performance.now() + ms;
    let count = 0;
    const client = async (_: unknown, at: number): Promise<void> => {
      for (; performance.now() < until; count += 1) await (await staged(islands, `many/${at}`))();
    };
    await Promise.all(Array.from({ length: 64 }, client));
    return (count / ms) * 1_000;
  };
  for (const islands of Object.values(kinds)) await rate(islands, 2_000);
  const times = new Map(Object.keys(kinds).map((kind) => [kind, [] as number[]]));
  for (let round = 0; round < 300; round += 1) {
    for (const [kind, islands] of Object.entries(kinds)) {
      const commit = await staged(islands, "one");
      const from = performance.now();
      await commit();
      times.get(kind)?.push(performance.now() - from);
    }
  }
  const localMs = median(times.get("local") ?? []);
  const localRate = await rate(kinds.local, 4_000);
  for (const [kind, islands] of Object.entries(kinds)) {
    const ms = median(times.get(kind) ?? []);
    const perSecond = kind === "local" ? localRate : await rate(islands, 4_000);
    console.log(
      `commit of two keys, ${kind}: ${ms.toFixed(1)} ms = ${(ms / localMs).toFixed(1)} x local; ` +
        `64 clients: ${perSecond.toFixed(0)}/s = ${(perSecond / localRate).toFixed(2)} x`,
    );
  }
}

/**
 * A lone server with and without `--self`. Clients that say nothing get their outcomes by its vote.
 */
async function alone(): Promise<void> {
  const servers = [
    await startLockd(`disk://${sites.directory}/plain`),
    await startLockd(`disk://${sites.directory}/lone`, ["--self", "http://127.0.0.1:1"]),
  ];
  for (const server of servers) onTestFinished(() => server.stop());
  for (const cycle of ["threeCalls", "jointly"] as const) {
    const ratios: number[] = [];
    while (ratios.length < 9) {
      const rates: number[] = [];
      for (const server of servers) {
        const result = await loadInChild(server, { cycle, seconds: 2, connections: 64 });
        rates.push(result.cyclesPerSecond);
      }
      const [plain = 0, lone = 0] = rates;
      ratios.push(lone / plain);
    }
    console.log(`${cycle} with --self: ${median(ratios).toFixed(2)} x the rate without`);
  }
}

/** Of a minute, after the collections that follow a load. */
async function idlePercents(servers: readonly Measured[]): Promise<string[]> {
  await sleep(20_000);
  const before = servers.map((server) => server.cpuMicros());
  await sleep(60_000);
  return servers.map((one, at) => ((one.cpuMicros() - (before[at] ?? 0)) / 600_000).toFixed(2));
}

async function untilLed(island: Lockd, endpoint: string): Promise<void> {
  while ((await island.islands.status({})).leaderEndpoint !== endpoint) await sleep(100);
}

async function cluster(): Promise<void> {
  const servers = await Promise.all([serve(0), serve(1)]);
  await sites.untilJoined();
  const { leaderEndpoint, islands } = await sites.client(0).islands.status({});
  const at = leaderEndpoint === sites.site(0).url ? 0 : 1;
  const leader = sites.client(at);
  const other = sites.client(1 - at);
  const [dying, surviving] = at === 0 ? servers : [servers[1], servers[0]];
  const voters = islands.map(({ backendHash }) => ({ backendHash }));
  await leader.islands.nameVoters({ voters: [...voters, { store: sites.witnessUrl }] });
  if ((onlyPart ?? "commits") === "commits") await commits(leader, other);
  if (onlyPart === "commits") return;
  const inDoubt = onlyPart !== "leader";
  if (inDoubt) {
    // Only the leader votes now, so nothing can be decided without it.
    const { backendHash } = await leader.islands.status({});
    await leader.islands.nameVoters({ voters: [{ backendHash }] });
    await Promise.all(
      Array.from({ length: 1_000 }, (_, key) =>
        staged([other], `doubt/${key}`, { ttlSeconds: 20, txnLocal: false }),
      ),
    );
  }
  const from = performance.now();
  process.kill(dying.pid, "SIGKILL");
  await untilLed(other, sites.site(1 - at).url);
  console.log(`new leader after kill -9: ${((performance.now() - from) / 1_000).toFixed(0)} s`);
  if (!inDoubt) return;
  const { transactions } = await other.transactions.list({ inDoubt: true, limit: 1_000 });
  const plain = await startLockd(`disk://${sites.directory}/idle`);
  onTestFinished(() => plain.stop());
  const [own, baseline] = await idlePercents([surviving, plain]);
  console.log(`${transactions.length} in doubt: ${own} % CPU; an empty server: ${baseline} %`);
}

try {
  if (onlyPart !== "alone") await cluster();
  if ((onlyPart ?? "alone") === "alone") await alone();
} finally {
  for (const cleanUp of cleanUps) await cleanUp();
}

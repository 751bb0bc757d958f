/** Clients of islands in virtual time, whose decisions a test can intercept. */
import { onTestFinished } from "vitest";
import { LockdTransportError } from "../../../../src/api/errors.ts";
import type { Lockd, LockdCall } from "../../../../src/api/lockd.ts";
import type { DecideRequest } from "../../../../src/api/transactions.ts";
import { clientOver } from "../../../../src/client/client.ts";
import type { LockdClient, Transaction } from "../../../../src/client/types.ts";
import { untilAborted } from "../../../../src/platform/pause.ts";
import { Islands, type IslandsOptions } from "../../../support/islands.ts";

export type Decide = Lockd["transactions"]["decide"];

/** A client of whichever engine runs under that name, with a say in its decisions. */
export function clientOf(fixture: Islands, name: string, overrides: Partial<Lockd> = {}) {
  const engine = (): Lockd => {
    if (fixture.running.includes(name)) return fixture.engine(name);
    throw new LockdTransportError("transport", "connection refused");
  };
  const decide: Decide = (request, call) =>
    untilAborted(engine().transactions.decide(request), call?.signal);
  const site = { decisions: [] as DecideRequest[], real: decide, decide };
  const transactions = late(() => engine().transactions, {
    decide: async (request: DecideRequest, call?: LockdCall) => {
      site.decisions.push(request);
      return await site.decide(request, call);
    },
  });
  const groups = {
    islands: late(() => engine().islands),
    queues: late(() => engine().queues),
    attachments: late(() => engine().attachments),
    cluster: late(() => engine().cluster),
  };
  const lockd = late(engine, { ...groups, transactions, close: async () => {}, ...overrides });
  const client = clientOver(() => lockd, { clock: fixture.clock, random: { fraction: () => 0.5 } });
  onTestFinished(() => client.close());
  return Object.assign(site, { client });
}

/** An object whose methods are looked up when they are called. */
export function late<T extends object>(find: () => T, own: Partial<T> = {}): T {
  const method =
    (name: string | symbol) =>
    async (...words: unknown[]) =>
      await Reflect.apply(Reflect.get(find(), name) as () => unknown, find(), words);
  return new Proxy({} as T, { get: (_, name) => Reflect.get(own, name) ?? method(name) });
}

export async function founded(options: Partial<IslandsOptions> = {}) {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true, ...options });
  const leader = await fixture.elected();
  const other = leader === "a1" ? "b1" : "a1";
  const here = clientOf(fixture, leader);
  const there = clientOf(fixture, other);
  const runs = { count: 0 };
  const transfer = (last: (tx: Transaction) => unknown = () => {}) =>
    here.client.transaction(
      async (tx) => {
        runs.count += 1;
        await (await tx.acquire("account")).mutate("/cents=-5");
        await (await tx.on(there.client).acquire("account")).mutate("/cents=+5");
        await last(tx);
      },
      { islands: true, retries: 2 },
    );
  return { fixture, leader, other, here, there, runs, transfer };
}

export const centsAt = async ({ client }: { client: LockdClient }) =>
  (await client.loadOr("account", { cents: 0 })).cents;

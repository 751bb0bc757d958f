/** Clients that move money, end their transactions in every way there is, or just vanish. */
import type { Rng } from "../rng.ts";
import type { Server } from "./server.ts";
import type { Stage } from "./stage.ts";
import { Transfer } from "./transfer.ts";

export const accounts = ["u", "x", "y", "z"];

export class Clients {
  readonly transfers: Transfer[] = [];
  readonly #stage: Stage;
  readonly #rng: Rng;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#rng = stage.rng.fork("clients");
  }

  begin({ namesCluster = false } = {}): Transfer {
    const transfer = new Transfer(this.#stage, this.transfers.length + 1);
    transfer.namesCluster = namesCluster;
    this.transfers.push(transfer);
    return transfer;
  }

  async run(forMs: number): Promise<void> {
    const { scheduler } = this.#stage;
    const rng = this.#rng;
    const untilMs = scheduler.now + forMs;
    const pauseMs = rng.pick([1_500, 3_000, 6_000]);
    const running: Promise<void>[] = [];
    while (scheduler.now < untilMs) {
      await scheduler.sleep(rng.between(0, pauseMs));
      running.push(this.#transfer(rng.pick(this.#stage.living)));
    }
    await Promise.all(running);
  }

  async #transfer(home: Server): Promise<void> {
    const { scheduler } = this.#stage;
    const rng = this.#rng;
    const transfer = this.begin({ namesCluster: rng.chance(0.5) });
    transfer.ttlSeconds = rng.pick([2, 5, 10, 30]);
    // An island that was alone may join others meanwhile, and a client is not told when one leaves.
    const known = this.#stage.clusterOf(home);
    const anywhere = (): Server => rng.pick([...known, home, ...this.#stage.clusterOf(home)]);
    const isWhole = await this.#stageAll(transfer, home, anywhere);
    for (let pauses = rng.pick([0, 0, 0, 0, 0, 0, 1, 2]); pauses > 0; pauses -= 1) {
      await scheduler.sleep(rng.between(0, 8_000));
      if (rng.chance(0.5)) await transfer.keepAlive();
    }
    const afterwards = async (mostMs: number): Promise<void> => {
      await scheduler.sleep(rng.between(0, mostMs));
      if (rng.chance(0.3)) await transfer.replay(anywhere());
      else {
        const state = transfer.isMeant && rng.chance(0.3) ? "commit" : "rollback";
        await transfer.decide(anywhere(), state);
      }
    };
    const rivals = [10, 3_000, 30_000].filter(() => rng.chance(0.3)).map(afterwards);
    const state = isWhole && rng.chance(0.85) ? "commit" : "rollback";
    for (let tries = rng.pick([0, 1, 1, 2, 3, 3, 3]); tries > 0; tries -= 1) {
      const byPart = transfer.parts.length > 0 && rng.chance(0.5);
      const outcome = await (byPart
        ? transfer.endBy(rng.pick(transfer.parts), state)
        : transfer.decide(anywhere(), state));
      if (outcome !== undefined) break;
    }
    await Promise.all(rivals);
  }

  async #stageAll(transfer: Transfer, home: Server, anywhere: () => Server): Promise<boolean> {
    const rng = this.#rng;
    const first = rng.below(accounts.length);
    const enter = (server: Server, at: number, amount: number): Promise<boolean> => {
      const key = accounts[(first + at) % accounts.length] ?? "";
      return transfer.enter(server, key, amount, rng.chance(0.25));
    };
    const amount = 1 + rng.below(99);
    switch (rng.weighted({ pair: 4, three: 1, send: 2, take: 2 })) {
      case "pair":
        return (await enter(home, 0, -amount)) && enter(anywhere(), 1, amount);
      case "three": {
        const shares = [-2 * amount, amount, amount];
        const staged = await Promise.all(shares.map((share, at) => enter(anywhere(), at, share)));
        return staged.every(Boolean);
      }
      case "send":
        return (await enter(home, 0, -amount)) && transfer.send(anywhere(), amount);
      case "take":
        return (
          (await transfer.take(home)) && enter(anywhere(), 0, -(transfer.parts[0]?.amount ?? 0))
        );
    }
  }
}

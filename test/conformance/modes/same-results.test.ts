/**
 * The same program gives the same results with and without a server. `MODES_SEEDS=50` tries more
 * seeds, and `-t` replays one by its title.
 */
import { describe, expect, test } from "vitest";
import { LockdApiError } from "../../../src/index.ts";
import { Rng } from "../../sim/rng.ts";
import { modes, StepClock } from "./modes.ts";
import { type Program, programs, purge } from "./programs.ts";

/**
 * The differences that are meant, as in the table of docs/reference/scaling.md. Two more are in
 * the names in `programs.ts`: a page may be short, and without priorities, messages that become
 * ready later may change places.
 */
const meant = {
  /** A dequeue may miss what another process has written within this time. */
  dequeueLagMs: 250,
  /** A server's index lags, unless the query waits for it. */
  refreshOfServer: "wait_for",
  /** A shared log has no feed of changes. */
  fields: ["hasActiveWatcher"],
} as const;

const randomFields = ["correlationId", "txnId"];
const ignored = new Set([...meant.fields, ...randomFields]);
const steps = 80;
const seeds = Array.from({ length: Number(process.env.MODES_SEEDS ?? 1) }, (_, at) => at + 1);

/** One text for each call, with ids numbered in the order of their appearance. */
async function transcript(mode: keyof typeof modes, { fill, calls }: Program, seed: number) {
  const clock = new StepClock();
  const clients = await modes[mode](clock);
  const refresh = mode === "server" ? meant.refreshOfServer : undefined;
  const ids = new Map<string, string>();
  const numbered = (id: string) => ids.set(id, ids.get(id) ?? `#${ids.size}`).get(id) ?? "";
  const texts = [];
  for (let step = 0; step <= steps; step += 1) {
    const rng = new Rng(seed, `step ${step}`);
    const choices = step === 0 ? { fill } : step === steps ? { purge } : calls;
    const [name, call] = rng.pick(Object.entries(choices));
    clock.nowMs += rng.pick([meant.dequeueLagMs, 2_000]);
    const turn = { lockd: rng.pick(clients), rng, step, refresh, clock };
    const result = await call(turn).catch(refusal);
    const text = JSON.stringify({ step, name, result }, comparable);
    texts.push(text.replaceAll(/\w{8}(-\w{4}){3}-\w{12}/g, numbered));
  }
  return texts;
}

function refusal(error: unknown): string {
  if (error instanceof LockdApiError && error.status === 404) return error.code;
  throw error;
}

function comparable(field: string, value: unknown): unknown {
  return ignored.has(field) ? undefined : value;
}

describe.each(Object.entries(programs))("%s", (_name, program) => {
  test.each(seeds)("seed %i", { timeout: 180_000 }, async (seed) => {
    const served = await transcript("server", program, seed);
    for (const mode of ["directory", "shared log"] as const) {
      for (const [step, text] of (await transcript(mode, program, seed)).entries()) {
        expect(JSON.parse(text), mode).toEqual(JSON.parse(served[step] ?? ""));
      }
    }
  });
});

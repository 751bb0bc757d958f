/**
 * Cuts the server off before each request of ordinary programs in turn, and compares what they are
 * told with what is committed. As a program: prints each run, or those of the named programs.
 */
import path from "node:path";
import { checkoutOf, lastRelease, type Release } from "../../../support/releases.ts";
import { Rng } from "../../rng.ts";
import { Aborted, Program } from "../program.ts";
import { playOn, productCode } from "../simulation.ts";
import { type LibraryCode, Stage } from "../stage.ts";
import { jobPrograms } from "./job-programs.ts";
import { joinPrograms } from "./join-programs.ts";
import { keyPrograms } from "./key-programs.ts";
import type { Context, OrdinaryProgram, OrdinaryPrograms } from "./ordinary-program.ts";

export const programs: OrdinaryPrograms = { ...keyPrograms, ...jobPrograms, ...joinPrograms };

/** Longer than any program tries to reach its server. */
const forGoodMs = 90_000;

/**
 * One wait outlasts the shortest outage, and two the next. With a standby, that takes over when the
 * outage ends, and calls wait 15 s for it.
 */
const outages = [
  { awayMs: 1_000, hasStandby: false },
  { awayMs: 7_000, hasStandby: false },
  { awayMs: forGoodMs, hasStandby: false },
  { awayMs: 1_000, hasStandby: true },
  { awayMs: 18_000, hasStandby: true },
];

type Outage = (typeof outages)[number] & {
  /** The requests that the program has sent before it. */
  readonly after: number;
};

interface Run {
  readonly requests: readonly string[];
  /** Undefined if the program was told that all is done. */
  readonly error: unknown;
  readonly parts: readonly ("done" | "absent" | "half")[];
  readonly deadLetters: number;
  readonly heldKeys: number;
  readonly warnings: readonly string[];
  /** From the start of the outage. */
  readonly endedMs: number;
}

export type Law = "whole" | "told" | "dead letters" | "prompt" | "quiet" | "as before";

export interface Finding {
  readonly law: Law;
  readonly text: string;
}

/** The library of a release, for the product's server. */
export async function codeOfRelease(release: Release): Promise<LibraryCode> {
  const files = [
    "client",
    "consumers/consumer-group",
    "jobs/define-queue",
    "transports/http/http-lockd",
    "transports/http/connections",
  ];
  const code = await productCode();
  const folder = path.join(await checkoutOf(release), "src/client");
  for (const file of files) Object.assign(code, await import(path.join(folder, `${file}.ts`)));
  return code;
}

async function run(program: OrdinaryProgram, code: LibraryCode, outage?: Outage): Promise<Run> {
  const stage = new Stage(new Rng(1, "outages"), { code, trace: false, scenario: "outage" });
  let result: Run | undefined;
  await playOn(stage, async () => {
    result = await play(stage, program, outage);
  });
  if (result !== undefined) return result;
  throw new Error(`${JSON.stringify(outage)}: ${stage.oracle.violations[0]?.text}`);
}

async function play(stage: Stage, program: OrdinaryProgram, outage?: Outage): Promise<Run> {
  const { scheduler, nodes } = stage;
  const own = new Program(stage, "p1", outage?.hasStandby ? [...nodes, ...nodes] : nodes);
  const [owner, standby] = own.sockets;
  if (standby !== undefined) standby.state = "standby";
  const requests: string[] = [];
  let cutMs = 0;
  own.beforeRequest = (name) => {
    if (outage !== undefined && owner !== undefined && requests.length === outage.after) {
      cutMs = scheduler.now;
      owner.cutOff();
      scheduler.after(outage.awayMs, () => Object.assign(standby ?? owner, { state: "serving" }));
    }
    requests.push(name);
  };
  const context = contextOf(stage, own);
  const error = await program.run(context).then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  if (error !== undefined) stage.oracle.onError(error);
  const endedMs = scheduler.now - cutMs;
  const sent = [...requests];
  // What the library does in the background may still reach the server.
  await scheduler.sleep(Math.max(0, (outage?.awayMs ?? 0) - endedMs) + 1_000);
  const stored = await inspect(context, program);
  return { ...stored, requests: sent, error, endedMs, warnings: [...own.warnings] };
}

function contextOf(stage: Stage, own: Program): Context {
  return {
    lockd: own.client,
    other: new Program(stage, "p2").client,
    defineQueue: stage.code.defineQueue,
    async countIn(name) {
      const { queues } = await stage.rng.pick(stage.nodes).lockd.queues.list({});
      const found = queues.find(({ queue }) => queue === name);
      const { ready = 0, delayed = 0, inFlight = 0, dead = 0 } = found ?? {};
      return { queued: ready + delayed + inFlight, dead };
    },
    sleep: (ms) => own.sleep(ms),
    abortAfter(ms) {
      const limit = new AbortController();
      own.clock.schedule(ms, () => limit.abort(new Aborted()));
      return limit.signal;
    },
  };
}

async function inspect({ other, countIn }: Context, program: OrdinaryProgram) {
  const partOf = async (name: string): Promise<Run["parts"][number]> => {
    if (name === "out") {
      const { queued } = await countIn(name);
      return queued === 0 ? "absent" : queued === 1 ? "done" : "half";
    }
    const state = await other.loadOr<{ done?: true } | null>(name, null);
    return state === null ? "absent" : state.done ? "done" : "half";
  };
  const parts = await Promise.all(program.parts.map(partOf));
  const { dead: deadLetters } = await countIn("jobs");
  const keys = await Promise.all([..."abcdef"].map((key) => other.tryAcquire(key)));
  return { parts, deadLetters, heldKeys: keys.filter(({ acquired }) => !acquired).length };
}

/** The laws that a run can break by itself. */
function brokenLaws(program: OrdinaryProgram, result: Run, outage?: Outage): Law[] {
  const { parts, error, deadLetters, endedMs, warnings } = result;
  const { deadLetters: expected = 0, endsWithinMs = Infinity } = program;
  const isTold = error === undefined;
  const isBroken: Partial<Record<Law, boolean>> = {
    whole: parts.includes("half") || new Set(parts).size > 1,
    told: isTold && parts.includes("absent") && deadLetters === 0,
    "dead letters": isTold ? deadLetters !== expected : deadLetters > expected,
    prompt: outage?.awayMs === forGoodMs && endedMs > endsWithinMs,
    quiet: warnings.includes("client.lease.late_rollback"),
  };
  return (Object.keys(isBroken) as Law[]).filter((law) => isBroken[law]);
}

function isWorse(program: OrdinaryProgram, now: Run, before: Run, outage: Outage): boolean {
  // A run that has committed half has freed its keys in the wrong way.
  if (program.commitsAfterFailure || brokenLaws(program, before).includes("whole")) return false;
  // A success that has lost the work was none.
  if (brokenLaws(program, before).includes("told")) return false;
  const hasFailed = before.error === undefined && now.error !== undefined;
  // Only a commit that has waited frees the key of a block that has failed.
  const isCommitted = before.error !== undefined && before.parts.includes("done");
  const isHeld = now.heldKeys > before.heldKeys && outage.awayMs < forGoodMs && !isCommitted;
  return hasFailed || isHeld;
}

function described({ error, parts, deadLetters, heldKeys, endedMs }: Run): string {
  const told = error === undefined ? "success" : (Object(error).code ?? Object(error).name);
  const left = `${deadLetters} dead, ${heldKeys} held`;
  return `${told} after ${(endedMs / 1_000).toFixed(1)} s, [${parts}], ${left}`;
}

interface SweepOptions {
  readonly code: LibraryCode;
  /** What this library has brought through an outage must still come through. */
  readonly before?: LibraryCode | undefined;
  readonly log?: (line: string) => void;
}

/** Yields each broken law of one program. @throws if the program fails without an outage */
export async function* sweep(
  program: OrdinaryProgram,
  { code, before, log }: SweepOptions,
): AsyncGenerator<Finding> {
  const calm = await run(program, code);
  if (calm.error !== undefined) throw calm.error;
  for (const law of brokenLaws(program, calm)) yield { law, text: `no outage: ${described(calm)}` };
  for (const [after, request] of calm.requests.entries()) {
    for (const outage of outages.map((kind) => ({ ...kind, after }))) {
      const now = await run(program, code, outage);
      const kind = `${outage.hasStandby ? "takeover" : "outage"} of ${outage.awayMs} ms`;
      const text = `${kind} before request ${after + 1}, ${request}: ${described(now)}`;
      log?.(text);
      for (const law of brokenLaws(program, now, outage)) yield { law, text };
      // Nothing can be worse than before.
      if (before === undefined || (now.error === undefined && now.heldKeys === 0)) continue;
      const earlier = await run(program, before, outage);
      if (!isWorse(program, now, earlier, outage)) continue;
      yield { law: "as before", text: `${text}; before: ${described(earlier)}` };
    }
  }
}

if (import.meta.main) {
  const words = process.argv.slice(2);
  const libraries = { code: await productCode(), before: await codeOfRelease(lastRelease) };
  for (const [name, program] of Object.entries(programs)) {
    if (words.length > 0 && !words.some((word) => name.includes(word))) continue;
    console.log(name);
    const log = (line: string): void => console.log(`  ${line}`);
    for await (const { law, text } of sweep(program, { ...libraries, log })) {
      process.exitCode = 1;
      log(`BROKEN ${law}: ${text}`);
    }
  }
}

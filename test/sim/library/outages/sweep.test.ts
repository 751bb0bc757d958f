import { describe, expect, test } from "vitest";
import { lastRelease } from "../../../support/releases.ts";
import type { Patch } from "../../patched-source.ts";
import { codeOf } from "../mutants.ts";
import { productCode } from "../simulation.ts";
import type { LibraryCode } from "../stage.ts";
import { codeOfRelease, type Law, programs, sweep } from "./sweep.ts";

const timeout = 600_000;

test.for(Object.entries(programs))("an outage decides nothing: %s", { timeout }, async (entry) => {
  const libraries = { code: await productCode(), before: await codeOfRelease(lastRelease) };
  expect(await Array.fromAsync(sweep(entry[1], libraries))).toEqual([]);
});

async function isFound(code: LibraryCode, name: string, law: Law): Promise<boolean> {
  const program = programs[name];
  if (program === undefined) throw new Error(`no program is named "${name}"`);
  const before = law === "as before" ? await codeOfRelease(lastRelease) : undefined;
  for await (const finding of sweep(program, { code, before })) {
    if (finding.law === law) return true;
  }
  return false;
}

describe("the sweep finds", { timeout }, () => {
  const failures = "client/retry/recent-failures";
  const session = "client/leases/session";
  const mutants: readonly (readonly [string, Law, string, Patch])[] = [
    [
      "a commit that waits for a takeover",
      "whole",
      "a block with a hurried read",
      ["client/retry/failover", " || call.isImmediate", ""],
    ],
    [
      "a commit behind a rollback that has waited",
      "whole",
      "a block with withLease",
      [failures, "const unwindingMsMax = 100;", "const unwindingMsMax = 0;"],
    ],
    [
      "a nack that counts an outage as a failure",
      "dead letters",
      "a worker that calls lockd",
      [
        "client/queue/send-nack",
        "if (!counts || (failure ?? blamesOutage) === undefined)",
        "if (1)",
      ],
    ],
    [
      "a release that leaves the messages of its id undecided",
      "told",
      "withLease of an unchanged key, joined by a message",
      ["client/leases/release", "lease.commitsMessages || undefined", "undefined"],
    ],
    [
      "rollbacks that each wait for a dead server",
      "prompt",
      "six releases",
      [
        failures,
        "Math.min(call.leaseLeftMs?.() ?? 0, failure.leftMs())",
        "call.leaseLeftMs?.() ?? 0",
      ],
    ],
    [
      "a warning of a rollback that follows the program's own commit",
      "quiet",
      "a rollback in finally",
      [session, "lease.isCommitted && lease.isReleasedUnasked;", "lease.isCommitted;"],
    ],
    [
      "a failure that is remembered for too long",
      "as before",
      "a release a moment after a rollback",
      [failures, "const unwindingMsMax = 100;", "const unwindingMsMax = 1_000;"],
    ],
    [
      "a failure that each rollback renews",
      "as before",
      "a release after a series of rollbacks",
      [failures, "isUnwinding ? unwoundMs : 0", "0"],
    ],
    [
      "a rollback that gives up after one wait",
      "as before",
      "withLease",
      [failures, "2 * restartMsMax", "restartMsMax"],
    ],
    [
      "a consumer's failure that counts",
      "as before",
      "a block beside a loop of dequeues",
      ["client/transports/http/remote-call", 'this.#madeBy === "waiting program"', "false"],
    ],
    [
      "a repeated commit that does not wait",
      "as before",
      "a release with a retry of its own",
      [session, ' || this.#commitFollowed === "no failure"', ""],
    ],
  ];

  test.for(mutants)("%s", async ([, law, program, patch]) => {
    expect(await isFound(await codeOf([patch]), program, law)).toBe(true);
  });
});

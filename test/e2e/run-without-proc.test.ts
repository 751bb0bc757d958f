/** The tests of `lockd run` and `lockd work` once more, through the code that asks `ps`. */
import { describe, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";
import { withoutProc } from "./without-proc.ts";

process.env.NODE_OPTIONS = `${process.env.NODE_OPTIONS ?? ""} ${withoutProc}`;

test("a command does not start if lockd dies before the watchdog has its id", async (context) => {
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const env = { TEST_DIE_AT_SPAWN: "1" };
  const ended = await sandbox.run(["run", "k", "--", "sh", "-c", "echo started"], { env });
  expect(ended).toMatchObject({ code: null, stdout: "" });
});

describe("run", async () => void (await import("./run.test.ts")));
describe("leftovers", async () => void (await import("./run-leftovers.test.ts")));
describe("survivors", async () => void (await import("./run-survivors.test.ts")));
describe("work", async () => void (await import("./work.test.ts")));

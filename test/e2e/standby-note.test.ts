/** What a command says while its acquire is refused by a standby, or for lack of space. */
import { expect, onTestFinished, test } from "vitest";
import { leaseResponse } from "../client/transports/http/http-fixture.ts";
import { failed, ok, ScriptedServer, type Step } from "../support/scripted-server.ts";
import { Sandbox } from "./sandbox.ts";

const detail = "the store is owned by http://a:9341";
const passive = failed(503, "node_passive", { detail, retry_after_seconds: 1 });
const held = failed(409, "waiting");

/** The stderr of an acquire that gets these responses, and then its lease. */
async function stderrAfter(steps: readonly Step[], ...flags: string[]): Promise<string> {
  const left = [...steps];
  const server = await ScriptedServer.start(({ path }) =>
    path === "/v1/acquire" ? (left.shift() ?? ok(leaseResponse)) : passive,
  );
  const sandbox = new Sandbox();
  onTestFinished(async () => {
    await server.close();
    await sandbox.remove();
  });
  const { code, stderr } = await sandbox.run([
    "acquire",
    "k",
    "--wait=10m",
    "-s",
    server.url,
    ...flags,
  ]);
  expect(code, stderr).toBe(0);
  return stderr.replaceAll(server.url, "URL");
}

const note =
  "waiting for the owner, because URL is a standby: node_passive: the store is owned by http://a:9341";

const notesIn = (stderr: string): string[] =>
  stderr.split("\n").filter((line) => /standby/.test(line));

test("it names the standby and the owner once, also in the midst of a wait", async () => {
  const outputs = await Promise.all([
    stderrAfter([passive, passive, passive]),
    stderrAfter([held, passive, passive]),
  ]);
  expect(outputs.map(notesIn)).toEqual([[note], [note]]);
});

test("it names the standby before the first pause, which may last a whole lease", async () => {
  const refusal = failed(503, "node_passive", { detail, retry_after_seconds: 2 });
  expect(notesIn(await stderrAfter([refusal]))).toEqual([note]);
});

test("it says nothing of a standby beside JSON, or for a held key", async () => {
  const outputs = await Promise.all([
    stderrAfter([passive, passive], "--json"),
    stderrAfter([held]),
  ]);
  expect(outputs.map(notesIn)).toEqual([[], []]);
});

test("a run says once that it waits for space", async () => {
  const full = failed(507, "store_full", { detail: "the disk is full" });
  const left = [full, full, failed(400, "invalid_key")];
  const server = await ScriptedServer.start(({ path }) =>
    path === "/v1/acquire" ? (left.shift() as Step) : held,
  );
  const sandbox = new Sandbox();
  onTestFinished(async () => {
    await server.close();
    await sandbox.remove();
  });
  sandbox.env.LOCKD_CLIENT_WIRE = "never";
  const { stderr } = await sandbox.run(["run", "k", "-s", server.url, "--", "true"]);
  expect(stderr.match(/.*space.*/g)).toEqual(["waiting for space: store_full: the disk is full"]);
});

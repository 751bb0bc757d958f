/** What `lockd queue dlq show` prints of a dead letter's error and payload. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { openLockd } from "../../src/index.ts";
import { Sandbox } from "./sandbox.ts";

const sandbox = new Sandbox();
afterAll(() => sandbox.remove());

const error = { message: "no disk", stack: "Error: no disk\n    at book (/app/book.js:7:3)" };
const timesOfStack = (text: string): number => text.split("/app/book.js").length - 1;

/** Makes a dead letter, and returns the words that show it. */
async function letterWith(payload: string | Uint8Array): Promise<string[]> {
  await using lockd = await openLockd({ store: sandbox.storeUrl });
  const { messageId } = await lockd.enqueue("q", payload, { maxAttempts: 1 });
  await (await lockd.dequeue("q", { owner: "worker" }))?.nack({ error });
  return ["queue", "dlq", "show", "q", messageId, "--store", sandbox.storeUrl];
}

test("a script finds the stack in the JSON, and nowhere else", async () => {
  const { stdout, stderr } = await sandbox.run(await letterWith('{"order":17}'));
  expect(JSON.parse(stdout)).toMatchObject({
    last_error: { previous: error },
    payload: '{"order":17}',
  });
  expect(stderr).toBe("");
});

test("a terminal gets the stack once, as lines, and no control character", async () => {
  const words = await letterWith("hello\u001b[2J\u009b\u202e");
  const command = [sandbox.command, ...words].join(" ");
  const { stdout } = await sandbox.runProgram(["script", "-qec", command, "/dev/null"]);
  expect(timesOfStack(stdout)).toBe(1);
  expect(stdout).toMatch(/^ +at book \(\/app\/book\.js:7:3\)\r?$/m);
  expect(stdout).toContain(String.raw`"payload": "hello\u001b[2J\u009b\u202e"`);
});

test("so it does with -o, and from queue show", async () => {
  const saving = [...(await letterWith("hello")), "-o", "saved.txt"];
  await using lockd = await openLockd({ store: sandbox.storeUrl });
  const { messageId } = await lockd.enqueue("retried", "hello");
  await (await lockd.dequeue("retried", { owner: "worker" }))?.nack({ error });
  const showing = ["queue", "show", "retried", messageId, "--store", sandbox.storeUrl];
  for (const words of [saving, showing]) {
    const command = [sandbox.command, ...words].join(" ");
    const { stdout } = await sandbox.runProgram(["script", "-qec", command, "/dev/null"]);
    expect(timesOfStack(stdout)).toBe(1);
    expect(stdout).toMatch(/^ +at book /m);
  }
});

test.each([
  ["long text", `first\nline ${"ä".repeat(3_000_000)}`, /^first line ä+…$/],
  ["binary data", Uint8Array.of(0, 255, 1), /^\(binary\) 00ff01$/],
])("of %s only the beginning is printed", async (_kind, payload, start) => {
  const shown = JSON.parse((await sandbox.run(await letterWith(payload))).stdout);
  expect(shown.payload_start).toMatch(start);
  expect(shown).not.toHaveProperty("payload");
});

test("--json and -o print the whole letter without its payload", async () => {
  const words = await letterWith("hello");
  const { payload: _payload, ...letter } = JSON.parse((await sandbox.run(words)).stdout);
  const file = path.join(sandbox.directory, "payload.txt");
  for (const flags of [["--json"], ["-o", file]]) {
    expect(JSON.parse((await sandbox.run([...words, ...flags])).stdout)).toEqual(letter);
  }
  expect(readFileSync(file, "utf8")).toBe("hello");
});

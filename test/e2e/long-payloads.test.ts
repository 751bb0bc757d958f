/** What `subscribe` and `queue show` print of long payloads. */
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { gzipSync } from "node:zlib";
import { afterAll, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

const sandbox = new Sandbox();
afterAll(() => sandbox.remove());

const textBytesMax = 64 * 1024 * 1024;

/** Returns the message's id. */
async function enqueue(queue: string, payload: string | Buffer): Promise<string> {
  writeFileSync(path.join(sandbox.directory, queue), payload);
  const { stdout } = await sandbox.run(["enqueue", queue, "-f", queue, "--json"]);
  return JSON.parse(stdout).message_id;
}

/** Goes through a file, because the sandbox decodes a pipe chunk by chunk. */
async function subscribe(queue: string) {
  const { code, stderr } = await sandbox.runScript(`lockd subscribe ${queue} --ack --max 1 >line`);
  expect(code).toBe(0);
  return { line: readFileSync(path.join(sandbox.directory, "line"), "utf8"), stderr };
}

test("a long text comes in both forms, with its BOM and with controls escaped", async () => {
  // The odd length puts some emoji across the border of two slices.
  const text = `\ufeff${'😀"\\\n\0\u007f\u202e '.repeat(100_000)}`;
  await enqueue("long", text);
  const { line, stderr } = await subscribe("long");
  const { payload, payload_base64: base64 } = JSON.parse(line);
  expect([payload === text, base64 === Buffer.from(text).toString("base64")]).toEqual([true, true]);
  expect([/[\n\u007f\u202e]./su.test(line), stderr]).toEqual([false, ""]);
});

test("a text at the limit is printed, and a longer one gets a note", async () => {
  await enqueue("full", Buffer.alloc(textBytesMax, "x"));
  expect(JSON.parse((await subscribe("full")).line).payload?.length).toBe(textBytesMax);
  await enqueue("above", Buffer.alloc(textBytesMax + 1, "x"));
  const { line, stderr } = await subscribe("above");
  expect("payload" in JSON.parse(line)).toBe(false);
  expect(stderr).toMatch(/above 64 MiB.*payload_base64.*--payload-dir/);
});

test.each([
  ["latin-1", Buffer.from("Grüße", "latin1"), 1],
  ["utf-16", Buffer.from("\ufefftext", "utf16le"), 1],
  ["gzip", gzipSync("text"), 0],
])("two payloads in %s get a note only if they are text", async (queue, payload, notes) => {
  for (const _ of [1, 2]) await enqueue(queue, payload);
  const { stderr } = await sandbox.run(["subscribe", queue, "--ack", "--max", "2"]);
  expect(stderr.match(/^note: a text is not UTF-8.*payload_base64/gm) ?? []).toHaveLength(notes);
});

test("a message whose file cannot be written returns at once, without a count", async () => {
  await enqueue("lost", "text");
  const failed = await sandbox.run(["subscribe", "lost", "--ack", "--payload-dir", "missing"]);
  expect(failed.stderr).toContain("file_unwritable");
  expect(JSON.parse((await subscribe("lost")).line).attempts).toBe(1);
});

test("queue show prints a long text as payload, unless it has only the beginning", async () => {
  const show = async (length: number) =>
    sandbox.run(["queue", "show", "shown", await enqueue("shown", "x".repeat(length))]);
  expect(JSON.parse((await show(70_000)).stdout).payload?.length).toBe(70_000);
  const cut = JSON.parse((await show(300_000)).stdout);
  expect(["payload" in cut, cut.payload_truncated]).toEqual([false, true]);
});

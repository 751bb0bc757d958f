/** Input is refused at its limit or streamed, and never read whole first. */
import { mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { Readable } from "node:stream";
import { afterAll, afterEach, expect, test, vi } from "vitest";
import { chunksOf } from "../../../src/api/bodies.ts";
import type { BodyIn, Lockd } from "../../../src/api/lockd.ts";
import type { Queues } from "../../../src/api/queues.ts";
import { loadConfig } from "../../../src/cli/connection/config-file.ts";
import { limitedText } from "../../../src/cli/input/input-text.ts";
import { collectOut } from "../../../src/cli/output/output.ts";
import { printDeliveries } from "../../../src/cli/queue/receive.ts";
import { compactInput, formatState, sendState } from "../../../src/cli/state/state-format.ts";
import { tokenInput } from "../../../src/features/islands/cli/setup/setup-flags.ts";
import {
  editDocument,
  mutationWords,
  readMutations,
} from "../../../src/features/query/cli/mutations.ts";
import { readAll } from "../../../src/platform/bytes/chunks.ts";
import { readDenylist } from "../../../src/security/denylist.ts";
import { commandClass } from "../../support/command-class.ts";

const mebibyte = 1024 * 1024;
const directory = mkdtempSync(path.join(tmpdir(), "lockd-large-"));
afterAll(() => rmSync(directory, { recursive: true }));
afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
});

/** A stream that fails if it is read for more than `mebibytes` after its beginning. */
async function* endless(beginning: string, mebibytes: number): AsyncGenerator<Uint8Array> {
  const chunk = Buffer.alloc(mebibyte, "a");
  yield Buffer.from(beginning);
  for (let sent = 0; sent < mebibytes; sent += 1) yield chunk;
  throw new Error("read too far");
}

function pipeIn(source: AsyncIterable<Uint8Array>): void {
  vi.spyOn(process, "stdin", "get").mockReturnValue(source as never);
}

async function* bytewise(text: string): AsyncGenerator<Uint8Array> {
  for (const byte of Buffer.from(text)) yield Buffer.of(byte);
}

test("a limit counts the text as UTF-8", async () => {
  const read = (text: string) => limitedText(chunksOf(Buffer.from(text, "utf16le")), "f", 4);
  expect(await read("\ufeffabcd")).toBe("abcd");
  await expect(read("\ufeffabcde")).rejects.toThrow("f is larger than 4 bytes");
});

test.each([
  ["schedule:add", ["s", "@daily", "-q", "q", "-f", "-"], 1, "more than 8192 bytes"],
  ["sql", ["--binary", "--param-file", "-", "--", "SELECT $1"], 33, "larger than 64 MiB"],
])("%s stops at its limit", async (id, words, mebibytes, message) => {
  vi.stubEnv("LOCKD_SQL_SOCKET", path.join(directory, "socket"));
  pipeIn(endless("a", mebibytes));
  const Command = (await commandClass(id)) as never as new (
    ...args: unknown[]
  ) => {
    run(): Promise<void>;
  };
  await expect(new Command(words, { id }).run()).rejects.toThrow(message);
});

test("a token and mutations stop at their limits", async () => {
  pipeIn(endless("a", 1));
  await expect(tokenInput("-", {})).rejects.toThrow("stdin is larger than 65536 bytes");
  pipeIn(endless("/a=", 100));
  await expect(readMutations([], { file: "-" }, "refuse")).rejects.toThrow("more than 100 MiB");
});

test("a state beyond the default limit is streamed, for the store to refuse", async () => {
  pipeIn(endless('"', 102));
  const update = async (_request: unknown, body: BodyIn) => {
    let bytes = 0;
    for await (const chunk of chunksOf(body)) {
      bytes += chunk.length;
      if (bytes > 101 * mebibyte) throw new Error("beyond the raised limit");
    }
  };
  const options = { request: { key: "k" } as never, call: {}, input: "-", type: "json" } as const;
  await expect(sendState({ update } as never as Lockd, options)).rejects.toThrow("raised limit");
});

test("a syntax error in a later chunk has its position in the whole text", async () => {
  await expect(
    readAll(compactInput(bytewise('{\n "é": 1,\n "ü" 2}'), "json", "f")),
  ).rejects.toThrow("(line 3, column 6)");
});

test("a state is indented alike wherever its chunks are cut", async () => {
  const state = { a: [], b: [{}, [1, 'ü🤖\\",[\\']], "c:": { d: null } };
  const pieces = await Array.fromAsync(formatState(bytewise(JSON.stringify(state)), "json"));
  expect(pieces.join("")).toBe(`${JSON.stringify(state, undefined, 2)}\n`);
});

test("YAML is limited in bytes and in tokens, in both directions", async () => {
  const message = "is too large for YAML (4 MiB, 300000 tokens); use JSON";
  for (const body of [() => endless("a", 4), () => Buffer.from(`[${"1,".repeat(150_000)}1]`)]) {
    await expect(readAll(compactInput(body(), "yaml", "f"))).rejects.toThrow(message);
    await expect(Array.fromAsync(formatState(body(), "yaml"))).rejects.toThrow(message);
  }
});

test("edit keeps the form of a file of many chunks, and stops at the first error", async () => {
  const file = path.join(directory, "doc.json");
  const text = (n: number) => `\ufeff{\r\n  "a": "${"ü".repeat(100_000)}",\r\n  "n": ${n}\r\n}\r\n`;
  const { mutations } = mutationWords(["/n++"], "allow");
  writeFileSync(file, text(1), "utf16le");
  await editDocument(file, mutations);
  expect(readFileSync(file, "utf16le") === text(2)).toBe(true);
  pipeIn(endless("{", 1));
  await expect(editDocument("-", mutations)).rejects.toThrow("stdin is not JSON");
});

test("files of settings have a limit", async () => {
  const file = path.join(directory, "settings");
  writeFileSync(file, "");
  truncateSync(file, 16 * mebibyte + 1);
  expect(() => readDenylist(file)).toThrow("larger than 16 MiB");
  await expect(loadConfig(file, {})).rejects.toThrow("larger than 16 MiB");
});

/** Subscribes to a queue whose only message has this payload. */
function subscribe(bytes: Buffer) {
  const payload = Object.assign(Readable.from([bytes]), { close: async () => {} });
  const delivery = { messageId: "m", attributes: {}, payload, payloadBytes: bytes.length };
  const stream = Object.assign(Readable.from([delivery]), { close: async () => {} });
  const queues = { subscribe: async () => stream, ack: vi.fn(), nack: vi.fn() };
  const options = { take: { queue: "q" } as never, max: 1, ack: true, payloadDirectory: undefined };
  const { signal } = new AbortController();
  const print = () => printDeliveries(queues as never as Queues, { ...options, signal, say() {} });
  return { queues, line: collectOut(async () => void (await print())) };
}

test("subscribe prints a long payload through a temporary file, or gives it back", async () => {
  const bytes = Buffer.alloc(64 * mebibyte + 1, Buffer.of(0, 1, 2, 3, 255));
  const printed = subscribe(bytes);
  expect(Buffer.from(JSON.parse(await printed.line).payload_base64, "base64").equals(bytes)).toBe(
    true,
  );
  expect(printed.queues.ack).toHaveBeenCalledOnce();
  vi.stubEnv("TMPDIR", path.join(directory, "missing"));
  const { queues, line } = subscribe(bytes);
  await expect(line).rejects.toThrow("--payload-dir");
  expect(queues.nack.mock.calls).toMatchObject([[{ intent: "unseen" }, {}]]);
  expect(queues.ack).not.toHaveBeenCalled();
});

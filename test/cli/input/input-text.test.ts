/** Text files as Windows, spreadsheets and old programs save them. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { describe, expect, test } from "vitest";
import { loadConfig } from "../../../src/cli/connection/config-file.ts";
import { readContexts } from "../../../src/cli/connection/contexts.ts";
import { fileText } from "../../../src/cli/input/input-text.ts";
import { bulkEnqueue } from "../../../src/cli/queue/bulk-enqueue.ts";
import { compactInput } from "../../../src/cli/state/state-format.ts";

const text = '{"name":"Müller 🤖"}\r\n';

const utf16le = Buffer.from(`\ufeff${text}`, "utf16le");
const readable: [string, Buffer][] = [
  ["plain", Buffer.from(text)],
  ["UTF-8 with a mark", Buffer.from(`\ufeff${text}`)],
  ["UTF-16, little end first", utf16le],
  ["UTF-16, big end first", Buffer.from(utf16le).swap16()],
];

const old = (content: string): Buffer => Buffer.from(content, "latin1");
const refused: [string, Buffer, RegExp][] = [
  ["Windows-1252", old('{"a":1,\n"b":"Müller"}'), /^f, line 2: .*Windows-1252; save .* as UTF-8/],
  ["DOS", old('{"b":"M\x81ller"}'), /^f, line 1: .*an old system/],
  ["UTF-16 without a mark", utf16le.subarray(2), /^f, line 1: .*UTF-16 without a byte-order mark/],
  ["UTF-16 cut off", utf16le.subarray(0, -1), /^f begins as UTF-16 but is damaged/],
];

describe("a whole file", () => {
  test.each(readable)("%s", async (_name, bytes) => {
    expect(fileText(bytes, "f")).toBe(text);
    const compact = await compactInput(bytes, "json", "f");
    expect(Buffer.from(compact).toString()).toBe(text.trim());
    expect(JSON.parse(Buffer.from(await compactInput(bytes, "yaml", "f")).toString())).toEqual({
      name: "Müller 🤖",
    });
  });

  test.each(refused)("%s is refused", async (_name, bytes, message) => {
    expect(() => fileText(bytes, "f")).toThrow(message);
    await expect(compactInput(bytes, "json", "f")).rejects.toThrow(message);
    await expect(compactInput(bytes, "yaml", "f")).rejects.toThrow(message);
  });
});

test("the config file and the contexts are read the same way", async () => {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-text-"));
  const env = { LOCKD_CONFIG_DIR: directory };
  const write = (name: string, bytes: Buffer) => writeFileSync(path.join(directory, name), bytes);
  try {
    write("config.yaml", Buffer.from("\ufeffstore: disk:///srv/Köln\r\n", "utf16le"));
    expect((await loadConfig(undefined, env)).values).toEqual({ store: "disk:///srv/Köln" });
    write("config.yaml", old("a: 1\nstore: disk:///srv/Köln\n"));
    await expect(loadConfig(undefined, env)).rejects.toThrow(/config.yaml, line 2: .*Windows-1252/);
    write("contexts.json", Buffer.from('\ufeff{"current":"a","contexts":{"a":{}}}'));
    expect(readContexts(env).current).toBe("a");
  } finally {
    rmSync(directory, { recursive: true });
  }
});

describe("lines of messages", () => {
  /** Payloads of what was enqueued, from a file that comes in pieces of `size` bytes. */
  async function enqueued(bytes: Buffer, size: number): Promise<string[]> {
    async function* pieces() {
      for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
    }
    const payloads: string[] = [];
    const { error } = await bulkEnqueue(pieces(), {
      ...{ name: "f", address: { queue: "q" }, defaults: {}, call: {}, parallel: 1 },
      ...{ continueOnError: false, done: async () => {}, failed: () => {} },
      queues: {
        enqueue: async (_request, payload) => {
          payloads.push(Buffer.from(payload as Uint8Array).toString());
          return {} as never;
        },
      },
    });
    if (error !== undefined) throw error;
    return payloads;
  }
  const lines = '{"payload":"Müller 🤖"}\r\n{"payload":"b"}\r\n';
  const wide = Buffer.from(`\ufeff${lines}`, "utf16le");

  test.each([
    ["UTF-8 with a mark", Buffer.from(`\ufeff${lines}`)],
    ["UTF-16, little end first", wide],
    ["UTF-16, big end first", Buffer.from(wide).swap16()],
  ])("%s, however it is split into chunks", async (_name, bytes) => {
    for (const size of [1, 2, 3, 5, 1000]) {
      expect(await enqueued(bytes, size)).toEqual(["Müller 🤖", "b"]);
    }
  });

  test("the line that is in another encoding is named", async () => {
    const bytes = old('{"payload":"a"}\n{"payload":"Müller"}\n');
    await expect(enqueued(bytes, 7)).rejects.toThrow(/^f, line 2: .*Windows-1252/);
    await expect(enqueued(wide.subarray(2), 7)).rejects.toThrow(/^f, line 1: .*UTF-16 without/);
    await expect(enqueued(wide.subarray(0, 9), 7)).rejects.toThrow(/UTF-16 but is damaged/);
  });
});

/** Text files as Windows, spreadsheets and old programs save them. */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { loadConfig } from "../../../src/cli/connection/config-file.ts";
import { changeContexts, readContexts } from "../../../src/cli/connection/contexts.ts";
import { fileText, textChunks } from "../../../src/cli/input/input-text.ts";
import { bulkEnqueue } from "../../../src/cli/queue/bulk-enqueue.ts";
import { compactInput } from "../../../src/cli/state/state-format.ts";
import { editDocument, mutationWords } from "../../../src/features/query/cli/mutations.ts";
import { readAll } from "../../../src/platform/bytes/chunks.ts";
import { encodingOf } from "../../../src/platform/bytes/text-encoding.ts";

const text = '{"name":"Müller 🤖"}\r\n';

const utf16le = Buffer.from(`\ufeff${text}`, "utf16le");

const utf32 = (content: string): Buffer =>
  Buffer.from(Uint32Array.from(content, (one) => one.codePointAt(0) ?? 0).buffer);
const unmarked: [string, (content: string) => Buffer][] = [
  ["UTF-8", (content) => Buffer.from(content)],
  ["UTF-16LE", (content) => Buffer.from(content, "utf16le")],
  ["UTF-16BE", (content) => Buffer.from(content, "utf16le").swap16()],
  ["UTF-32LE", utf32],
  ["UTF-32BE", (content) => utf32(content).swap32()],
];
const encodings = unmarked.flatMap(([name, encode]): typeof unmarked => [
  [name, encode],
  [`${name} with a mark`, (content) => encode(`\ufeff${content}`)],
]);
const readable = encodings.map(([name, encode]): [string, Buffer] => [name, encode(text)]);

const old = (content: string): Buffer => Buffer.from(content, "latin1");
const refused: [string, Buffer, RegExp][] = [
  ["Windows-1252", old('{"a":1,\n"b":"Müller"}'), /^f, line 2, column 7: .*probably Windows-1252/],
  ["one pasted word", old('{"\xc3\xa4":"Müller"}'), /^f, line 1, column 8: .*Windows-1252/],
  ["DOS", old('{"b":"M\x81ller"}'), /^f, line 1, column 8: .*DOS/],
  ["Windows-1251", old('{"b":"\xcf\xf0\xe8\xe2\xe5\xf2"}'), /Windows-1251/],
  ["Shift_JIS", old('{"b":"\x82\xb1\x82\xf1\x82\xc9"}'), /probably Shift_JIS/],
  ["UTF-16 appended", Buffer.concat([old("{}\r\n"), utf16le]), /^f, line 2, column 1: .*UTF-16/],
  ["UTF-16 cut off", utf16le.subarray(0, -1), /^f, line 1, .*begins as UTF-16 but is damaged/],
  ["half an emoji", Buffer.from('\ufeff\n"\ud83e"', "utf16le"), /^f, line 2, column 2: .*damaged/],
  ["no character", old('"\0\0\0\0\0\x11\0"\0\0\0'), /^f, line 1, column 2: .*UTF-32 but is dam/],
  ["UTF-8 cut off", Buffer.from('"🤖').subarray(0, -1), /^f, line 1, column 2: .*cut off/],
  ["gzip", old("\x1f\x8b\x08\0\0"), /gzip/],
  ["a picture", old("\x89PNG\r\n\x1a\n\0\0\0\rIHDR"), /binary/],
];

async function* pieces(bytes: Buffer, size: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

describe.each([1, 2, 3, 5, 1000])("a stream in chunks of %i bytes", (size) => {
  const read = async (bytes: Buffer) => `${await readAll(textChunks(pieces(bytes, size), "f"))}`;

  test("is read like the whole", async () => {
    for (const [, bytes] of readable) expect(await read(bytes)).toBe(text);
    for (const [, encode] of encodings) expect(await read(encode("1"))).toBe("1");
  });

  test("is refused at the same position", async () => {
    for (const [, bytes] of refused) {
      const whole = await readAll(compactInput(bytes, "json", "f")).then(
        String,
        (error) => error.message,
      );
      await expect(read(bytes)).rejects.toThrow(whole.slice(0, whole.indexOf(":") + 1));
    }
  });
});

describe("edit", () => {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-edit-"));
  afterAll(() => rmSync(directory, { recursive: true }));
  const file = path.join(directory, "doc.json");
  const note = path.join(directory, "note");
  const edited = async (before: Buffer, mutation: string): Promise<Buffer> => {
    writeFileSync(file, before);
    await editDocument(file, mutationWords([mutation], "allow").mutations);
    return readFileSync(file);
  };
  const withNote = async (mode: string, content: Buffer): Promise<string> => {
    writeFileSync(note, content);
    return JSON.parse(`${await edited(old("{}"), `${mode}:/v=${note}`)}`).v;
  };

  test.each(encodings)("keeps %s and CRLF", async (_name, encode) => {
    const after = '{\r\n  "name": "Müller 🤖",\r\n  "n": 1\r\n}\r\n';
    expect(await edited(encode(text), "/n++")).toEqual(encode(after));
    expect(await edited(encode(" "), "/n++")).toEqual(encode('{\n  "n": 1\n}\n'));
  });

  test("the text of a file is a value; other bytes become base64", async () => {
    for (const [, bytes] of readable) {
      const { unitBytes, markBytes } = encodingOf(bytes);
      const value = await withNote("textfile", bytes).catch(() => "refused");
      expect(value).toBe(unitBytes === 1 || markBytes > 0 ? text : "refused");
    }
    await expect(withNote("textfile", old("a\0b\0notes\0"))).rejects.toThrow("base64file:");
    expect(await withNote("file", utf16le)).toBe(text);
    expect(await withNote("file", Buffer.from(`\ufeff${text}`))).toBe(text);
    for (const bytes of ["\xff\xfe\0\x01", "\xff\xfe", "\xff\xfeA\0\x03\0", "a\0b\0", "Müller"].map(
      old,
    )) {
      expect(await withNote("file", bytes)).toBe(bytes.toString("base64"));
    }
    expect(await withNote("base64file", utf16le)).toBe(utf16le.toString("base64"));
    await expect(withNote("textfile", old("Müller"))).rejects.toThrow(/note, line 1, .*1252/);
  });
});

describe("a whole file", () => {
  test.each(readable)("%s", async (_name, bytes) => {
    expect(fileText(bytes, "f")).toBe(text);
    const compact = await readAll(compactInput(bytes, "json", "f"));
    expect(Buffer.from(compact).toString()).toBe(text.trim());
    expect(
      JSON.parse(Buffer.from(await readAll(compactInput(bytes, "yaml", "f"))).toString()),
    ).toEqual({
      name: "Müller 🤖",
    });
  });

  test.each(refused)("%s is refused", async (_name, bytes, message) => {
    expect(() => fileText(bytes, "f")).toThrow(message);
    await expect(readAll(compactInput(bytes, "json", "f"))).rejects.toThrow(message);
    await expect(readAll(compactInput(bytes, "yaml", "f"))).rejects.toThrow(message);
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
    await expect(loadConfig(undefined, env)).rejects.toThrow(/config.yaml, line 2,.*Windows-1252/);
    write("config.yaml", old("# old Mac\rclient:\r  namespace: 2024.10\r  retries: 3\r"));
    const client = { namespace: "2024.10", retries: 3 };
    expect((await loadConfig(undefined, env)).values).toEqual({ client });
    write("contexts.json", old('{"contexts":{"a":{"retries":3,"disable-mtls":true,"x":1}},"y":2}'));
    await changeContexts(env, ({ contexts }) => ({ contexts, current: "a" }));
    const rewritten = JSON.parse(readFileSync(path.join(directory, "contexts.json"), "utf8"));
    expect(rewritten).toMatchObject({ current: "a", contexts: { a: { x: 1 } }, y: 2 });
    expect(readContexts(env).contexts.get("a")).toEqual({ retries: "3", "disable-mtls": "true" });
    write("contexts.json", Buffer.from('\ufeff{"current":"a","contexts":{"a":{}}}'));
    expect(readContexts(env).current).toBe("a");
  } finally {
    rmSync(directory, { recursive: true });
  }
});

describe("lines of messages", () => {
  /** Payloads of what was enqueued, from a file that comes in pieces of `size` bytes. */
  async function enqueued(bytes: Buffer, size: number): Promise<string[]> {
    const payloads: string[] = [];
    const { error } = await bulkEnqueue(pieces(bytes, size), {
      name: "f",
      address: { queue: "q" },
      defaults: {},
      call: {},
      parallel: 1,
      continueOnError: false,
      done: async () => {},
      failed: () => {},
      queues: {
        enqueue: async (_request, payload) => {
          payloads.push(Buffer.from(payload as Uint8Array).toString());
          return {} as never;
        },
        enqueueMany: async ({ messages }) => {
          payloads.push(...messages.map(({ payload }) => Buffer.from(payload).toString()));
          return { messages: messages as never };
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
    ["joined files with marks", Buffer.from(lines.replaceAll("{", "\ufeff{"))],
    ["UTF-16 without a mark", wide.subarray(2)],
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
    await expect(enqueued(wide.subarray(0, 9), 7)).rejects.toThrow(/UTF-16 but is damaged/);
  });
});

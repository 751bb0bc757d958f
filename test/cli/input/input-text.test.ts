/** Every input that is text, as Windows, PowerShell and old programs save it. */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { loadConfig } from "../../../src/cli/connection/config-file.ts";
import { changeContexts, readContexts } from "../../../src/cli/connection/contexts.ts";
import { limitedText } from "../../../src/cli/input/input-text.ts";
import { bulkEnqueue } from "../../../src/cli/queue/bulk-enqueue.ts";
import { compactInput, formatState } from "../../../src/cli/state/state-format.ts";
import {
  editDocument,
  mutationWords,
  readMutations,
} from "../../../src/features/query/cli/mutations.ts";
import { passwordInFile } from "../../../src/features/sql/platform/login.ts";
import { readAll } from "../../../src/platform/bytes/chunks.ts";
import { notTextProblem } from "../../../src/platform/bytes/text-encoding.ts";
import { readResultFile } from "../../../src/runner/work/result-file.ts";
import { readDenylist } from "../../../src/security/denylist.ts";
import { parsePem } from "../../../src/security/pem.ts";
import { readRightsFile } from "../../../src/security/rights-file.ts";
import { bodyText } from "../../../src/server/http/request-body.ts";

type Save = (content: string) => Buffer;

const old: Save = (content) => Buffer.from(content, "latin1");
const powerShell: Save = (content) => Buffer.from(`\ufeff${content}`, "utf16le");

const readable: [string, Save][] = [
  ["UTF-8", (content) => Buffer.from(content)],
  ["UTF-8 with a mark", (content) => Buffer.from(`\ufeff${content}`)],
  ["UTF-16LE with a mark", powerShell],
  ["UTF-16BE with a mark", (content) => powerShell(content).swap16()],
];

const refused: [string, Save][] = [
  ["Windows-1252", (content) => old(content.replace("🤖", "?"))],
  ["UTF-16 without a mark", (content) => Buffer.from(content.replace(/[^\0-~]/g, "x"), "utf16le")],
  ["UTF-16 that is cut off", (content) => powerShell(content).subarray(0, -1)],
  ["UTF-16 with half an emoji", (content) => powerShell(content.replace("🤖", "\ud83e"))],
  ["UTF-8 that is cut off", (content) => Buffer.from(`${content}🤖`).subarray(0, -1)],
];

const directory = mkdtempSync(path.join(tmpdir(), "lockd-text-"));
afterAll(() => rmSync(directory, { recursive: true }));
const env = { LOCKD_CONFIG_DIR: directory };

function write(name: string, bytes: Buffer): string {
  writeFileSync(path.join(directory, name), bytes, { mode: 0o600 });
  return path.join(directory, name);
}

async function* pieces(bytes: Buffer, size: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

async function stateOf(bytes: Buffer, type: "json" | "yaml"): Promise<string> {
  return JSON.parse(`${await readAll(compactInput(pieces(bytes, 3), type, "f"))}`).name;
}

async function edited(before: Buffer, mutation: string): Promise<Buffer> {
  const file = write("doc.json", before);
  await editDocument(file, mutationWords([mutation], "allow").mutations);
  return readFileSync(file);
}

async function valueOfFile(mode: string, bytes: Buffer): Promise<string> {
  return JSON.parse(`${await edited(old("{}"), `${mode}:/v=${write("note", bytes)}`)}`).v;
}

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

const name = "Müller 🤖";
const json = `{"name":"${name}"}\r\n`;

/** What each input holds, and how `name` is read from it. */
const inputs: [string, string, (bytes: Buffer) => unknown][] = [
  ["a JSON state", json, (bytes) => stateOf(bytes, "json")],
  ["a YAML state", `name: ${name}\r\n`, (bytes) => stateOf(bytes, "yaml")],
  ["a stream, byte by byte", name, (bytes) => limitedText(pieces(bytes, 1), "stdin", 100)],
  ["a request", json, (bytes) => JSON.parse(bodyText(bytes, "invalid_body")).name],
  ["the file of a textfile: mutation", name, (bytes) => valueOfFile("textfile", bytes)],
  [
    "a file of mutations",
    `/name="${name}"\r\n`,
    async (bytes) => {
      const { mutations } = await readMutations([], { file: write("mutations", bytes) }, "refuse");
      await editDocument(write("doc.json", old("{}")), mutations);
      return JSON.parse(readFileSync(path.join(directory, "doc.json"), "utf8")).name;
    },
  ],
  [
    "lines of messages",
    `\r\n{"payload":"${name}"}\r\n`,
    async (bytes) => `${await enqueued(bytes, 3)}`,
  ],
  [
    "the config file",
    `store: ${name}\r\n`,
    async (bytes) => (await loadConfig(write("config.yaml", bytes), env)).values.store,
  ],
  [
    "the contexts",
    `{"contexts":{"a":{"store":"${name}"}}}\r\n`,
    (bytes) => write("contexts.json", bytes) && readContexts(env).contexts.get("a")?.store,
  ],
  [
    "a bundle, certificate or key file",
    `-----BEGIN A-----\r\nName: ${name}\r\n\r\neA==\r\n-----END A-----\r\n`,
    (bytes) => parsePem(bytes, "f")[0]?.headers.Name,
  ],
  [
    "a denylist",
    `2f1c9a # ${name}\r\n`,
    (bytes) => `${readDenylist(write("denylist", bytes)).serials}`.replace("2f1c9a", name),
  ],
  [
    "a rights file",
    `"cn:${name}" shop=rw\r\n`,
    (bytes) => readRightsFile(write("rights", bytes)).entries[0]?.identity.slice("cn:".length),
  ],
  [
    "a password file",
    `db:5432:shop:ann:${name}\r\n`,
    (bytes) => passwordInFile(write("pgpass", bytes), ["db", "5432", "shop", "ann"]),
  ],
  [
    "a job's result",
    json,
    async (bytes) => {
      const result = await readResultFile(write("result", bytes));
      if (!result || !("json" in result)) throw new Error(result?.problem);
      return JSON.parse(result.json.text).name;
    },
  ],
];

describe.each(inputs)("%s", (_input, content, read) => {
  test.each(readable)("is read in %s", async (_encoding, save) => {
    expect(await read(save(content))).toBe(name);
  });

  test.each(refused)("is refused in %s", async (_encoding, save) => {
    await expect(Promise.try(read, save(content))).rejects.toThrow(notTextProblem);
  });
});

test.each(readable)("edit keeps %s and CRLF", async (_encoding, save) => {
  const after = '{\r\n  "name": "Müller 🤖",\r\n  "n": 1\r\n}\r\n';
  expect(await edited(save(json), "/n++")).toEqual(save(after));
  expect(await edited(save(" "), "/n++")).toEqual(save('{\n  "n": 1\n}\n'));
});

test("file: takes a text as it is, and other bytes as base64", async () => {
  for (const [, save] of readable) expect(await valueOfFile("file", save(json))).toBe(json);
  for (const [, save] of refused) {
    expect(await valueOfFile("file", save(json))).toBe(save(json).toString("base64"));
  }
  expect(await valueOfFile("base64file", powerShell(json))).toBe(
    powerShell(json).toString("base64"),
  );
});

test("a stored state that is not UTF-8 is printed only as bytes", async () => {
  const state = old('{"name":"Müller"}');
  const printed = (type: "raw" | "json" | "yaml") => Array.fromAsync(formatState(state, type));
  expect(await printed("raw")).toEqual([old('{"name":"Müller"}\n')]);
  await expect(printed("json")).rejects.toThrow(notTextProblem);
  await expect(printed("yaml")).rejects.toThrow(notTextProblem);
});

test("a syntax error has its line and its column in characters", async () => {
  await expect(stateOf(powerShell('{\r\n"🤖": ü}'), "json")).rejects.toThrow("(line 2, column 6)");
});

test("a config file may end its lines with CR, and contexts keep unknown fields", async () => {
  write("config.yaml", old("# old Mac\rclient:\r  namespace: 2024.10\r  retries: 3\r"));
  const client = { namespace: "2024.10", retries: 3 };
  expect((await loadConfig(undefined, env)).values).toEqual({ client });
  write("contexts.json", old('{"contexts":{"a":{"retries":3,"disable-mtls":true,"x":1}},"y":2}'));
  await changeContexts(env, ({ contexts }) => ({ contexts, current: "a" }));
  const rewritten = JSON.parse(readFileSync(path.join(directory, "contexts.json"), "utf8"));
  expect(rewritten).toMatchObject({ current: "a", contexts: { a: { x: 1 } }, y: 2 });
  expect(readContexts(env).contexts.get("a")).toEqual({ retries: "3", "disable-mtls": "true" });
});

test("files of messages with marks may be joined, and a line that is not text is named", async () => {
  const joined = Buffer.from('\ufeff{"payload":"a"}\r\n\ufeff{"payload":"b"}\r\n');
  expect(await enqueued(joined, 1)).toEqual(["a", "b"]);
  const mixed = old('{"payload":"a"}\n{"payload":"Müller"}\n');
  await expect(enqueued(mixed, 1000)).rejects.toThrow(`f, line 2: ${notTextProblem}`);
});

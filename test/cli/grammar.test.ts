/** One grammar for all commands, including those that are yet to be written. */

import path from "node:path";
import { parse } from "@oclif/core/parser";
import { describe, expect, test } from "vitest";
import { normalizeArgv } from "../../src/cli/grammar.ts";
import { arrangeWords } from "../../src/cli/launch.ts";
import { readManifest, readProgram } from "../../src/cli/program.ts";
import { waitAs, waitSecondsOf } from "../../src/cli/wait-flags.ts";
import { commandClass } from "../support/command-class.ts";

const root = path.join(import.meta.dirname, "../..");

async function grammarOf(id: string) {
  const { baseFlags, flags, args, strict } = await commandClass(id);
  return { id, flags: { ...baseFlags, ...flags } as typeof flags, args, strict };
}

const all = await Promise.all(Object.keys(readManifest(root).commands).map(grammarOf));

/** The commands that have a flag and of which `holds` is not true. */
function breaking(flag: RegExp, holds: (command: (typeof all)[number]) => boolean): string[] {
  const having = all.filter(({ flags }) => Object.keys(flags).some((name) => flag.test(name)));
  return having.flatMap((command) => (holds(command) ? [] : command.id)).sort();
}

/** A whole command line, as the parser gets it. */
async function spelled(line: string): Promise<string> {
  const words = line.split(" ").map((word) => word.replace(/^''$/, ""));
  const { id = "", words: own } = arrangeWords(words, readProgram(root));
  const grammar = await grammarOf(id);
  const plain = normalizeArgv(own, { ...grammar, hasSettings: id === "serve" });
  const end = plain.includes("--") ? plain.indexOf("--") : undefined;
  await parse(plain.slice(0, end), grammar as never);
  return [id, ...plain].join(" ");
}

describe("every command", () => {
  test("takes its key or queue as the first argument, unless that is something else", () => {
    const first = (name: string) => (one: (typeof all)[number]) =>
      Object.keys(one.args)[0] === name;
    expect(breaking(/^key$/, first("key"))).toEqual(["mutate", "set", "update"]);
    expect(breaking(/^queue$/, first("queue"))).toEqual(["dev", "schedule:add", "tui", "watch"]);
  });

  test("takes it with -k or -q, too", () => {
    for (const { id, args, flags } of all) {
      if ("key" in args) expect([id, flags.key?.char]).toEqual([id, "k"]);
      if ("queue" in args) expect([id, flags.queue?.char]).toEqual([id, "q"]);
    }
  });

  test("that waits has all three flags for it", () => {
    const waits = /^(wait|no-wait|block|wait-timeout|idle-exit)$/;
    const three = ["wait", "no-wait", "block"];
    expect(breaking(waits, ({ flags }) => three.every((name) => name in flags))).toEqual([]);
  });

  test("that is given data has -d and -f", () => {
    const hasBoth = ({ flags }: (typeof all)[number]) =>
      flags.data?.char === "d" && flags.file?.char === "f";
    // Their files are not data: a guarded file, the output, a trusted certificate.
    const others = ["fence:check", "query", "tc:trust:remove"];
    expect(breaking(/^(data|file|if-version)$/, hasBoth)).toEqual([...others, "remove"].sort());
  });

  test("takes a value for each of its switches", () => {
    for (const grammar of all) {
      for (const [name, flag] of Object.entries(grammar.flags)) {
        if (flag.type !== "boolean") continue;
        const off = flag.allowNo ? [`--no-${name}`] : [];
        expect(normalizeArgv([`--${name}=True`], grammar)).toEqual([`--${name}`]);
        expect(normalizeArgv([`--${name}`, `--${name}=0`], grammar)).toEqual(off);
        expect(normalizeArgv([`--no-${name}`], grammar)).toEqual(off);
        // Left out, a switch would be turned on again by its variable or its default.
        if (flag.env !== undefined || flag.default === true) expect(off, name).not.toEqual([]);
      }
    }
  });

  test("refuses an empty key, queue, namespace, target or file", () => {
    const names = ["key", "queue", "server", "store", "context", "island", "file", "namespace"];
    for (const grammar of all) {
      for (const name of names.filter((one) => one in grammar.flags)) {
        expect(() => normalizeArgv([`--${name}`, " "], grammar)).toThrow(/ is empty/);
      }
      for (const name of ["namespace", "default-namespace", "bootstrap"]) {
        if (!(name in grammar.flags)) continue;
        const ofServer = { ...grammar, hasSettings: true };
        expect(() => normalizeArgv([`--${name}`, ""], ofServer)).toThrow(/ is empty/);
      }
      if (!("key" in grammar.args || "queue" in grammar.args)) continue;
      expect(() => normalizeArgv([""], grammar)).toThrow(/the (key|queue) is empty/);
      expect(() => normalizeArgv(["--", ""], grammar)).toThrow(/the (key|queue) is empty/);
    }
  });
});

test.each([
  ["client -s a --disable-mtls=true acquire k", "acquire k --server=a --disable-mtls"],
  ["client queue -n x -q jobs dequeue", "dequeue --namespace=x --queue=jobs"],
  ["-vsa txn --log-level=info commit", "txn:commit --verbose --server=a --log-level=info"],
  ["-v=false status -ka --drain-aware-shutdown=1", "status --key=a --drain-aware-shutdown"],
  ["status a -s b -s c -o text -ojson", "status a --server=c --output=json"],
  ["acquire a --no-wait=false --block -1", "acquire a --block=-1"],
  ["verify store --output json --listen :1", "verify:store --output=json --listen=:1"],
  ["version --output json", "version --json"],
  ["--logstore-compaction=t --metrics-listen ''", "serve --logstore-compaction --metrics-listen="],
  ["run --also b a -- ls --json=0 ''", "run a --also=b -- ls --json=0 "],
  ["run a --also b c -- ls", "run a --also=b --also=c -- ls"],
  ["backup -n shop file", "backup file --namespace=shop"],
  ["enqueue --attr a=1 b=2 jobs hello", "enqueue jobs hello --attr=a=1 --attr=b=2"],
  ["ack --txn-id '' --state-lease ''", "ack --txn-id= --state-lease="],
  ["enqueue -q jobs ''", "enqueue  --queue=jobs"],
  ["update --if-etag '' --if-version ''", "update --if-etag= --if-version="],
  ["enqueue a --group '' --txn-id '' -b ''", "enqueue a --group= --txn-id= --bundle="],
  ["index rebuild -n a --aws-region b", "index:rebuild --namespace=a --aws-region=b"],
])("lockd %s", async (line, expected) => expect(await spelled(line)).toBe(expected));

test.each([
  ["acquire --owner --ttl=1m", "--owner expects a value"],
  ["acquire -k a -k b", "can only be specified once"],
  ["acquire --disable-mtls=maybe", "must be true or false"],
  ["acquire --log-level loud", "must be trace, debug"],
])("lockd %s is refused", async (line, text) => await expect(spelled(line)).rejects.toThrow(text));

test.each([
  [{}, 10],
  [{ "no-wait": true }, -1],
  [{ wait: "0" }, -1],
  [{ wait: "0.0s" }, -1],
  [{ wait: "forever" }, 0],
  [{ wait: "1.5" }, 2],
  [{ wait: "1d" }, 86_400],
  [{ block: "0" }, 0],
  [{ block: "" }, 0],
  [{ block: "nowait" }, -1],
  [{ block: "-5s" }, -1],
  [{ block: "1500ms" }, 2],
])("the wait of %j is %i", (flags, seconds) => expect(waitSecondsOf(flags, "10s")).toBe(seconds));

test("two waits are refused", () => {
  expect(() => waitSecondsOf({ wait: "1", block: "1" }, "10s")).toThrow("only one of");
  expect(() => waitAs("--for", "1s", { "no-wait": true })).toThrow("only one of");
});

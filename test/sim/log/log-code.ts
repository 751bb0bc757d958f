/**
 * The log's code as the simulator runs it: the product itself, or a copy with a seeded bug. Most of
 * its rules stand in private methods, so a copy is made from the source text.
 */
import { readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import path from "node:path";
import { CommandWriter } from "../../../src/storage/log/command-writer.ts";
import { LogRequests } from "../../../src/storage/log/log-requests.ts";
import { certain, LogStandby } from "../../../src/storage/log/log-standby.ts";
import { LogStore } from "../../../src/storage/log/log-store.ts";
import { MemoryReplica } from "../../../src/storage/log/memory-replica.ts";
import { openLine } from "../../../src/storage/log/open-line.ts";

export const product = {
  ...{ CommandWriter, LogRequests, LogStandby, LogStore, MemoryReplica },
  ...{ certain, openLine },
};

export type LogCode = typeof product;

/** A file of the log's folder, a text that it has exactly once, and what stands there instead. */
export type Patch = readonly [file: string, from: string, to: string];

type Exports = Record<string, unknown>;

const folder = path.join(import.meta.dirname, "../../../src/storage/log");
const roots = ["command-writer", "log-requests", "log-standby", "memory-replica", "log-store"];

/** Function bodies by source text: most files are the same in every copy. */
const bodies = new Map<string, string>();

/** @throws when the product no longer has the text of a patch */
export async function patched(patches: readonly Patch[]): Promise<LogCode> {
  const loaded = new Map<string, Promise<Exports>>();
  const need = (specifier: string): Promise<Exports> => {
    if (specifier.startsWith("node:")) return import(specifier);
    if (!specifier.startsWith("./")) return import(path.join(folder, specifier));
    const file = path.basename(specifier, ".ts");
    const exports = loaded.get(file) ?? new Function("need", bodyOf(sourceOf(file, patches)))(need);
    loaded.set(file, exports);
    return exports;
  };
  const code = {};
  for (const file of [...roots, "open-line"]) Object.assign(code, await need(`./${file}.ts`));
  return code as LogCode;
}

function sourceOf(file: string, patches: readonly Patch[]): string {
  let source = readFileSync(path.join(folder, `${file}.ts`), "utf8");
  for (const [, from, to] of patches.filter(([name]) => name === file)) {
    const pieces = source.split(from);
    if (pieces.length !== 2) {
      throw new Error(`${file}.ts has "${from}" ${pieces.length - 1} times: adapt the mutant`);
    }
    source = pieces.join(to);
  }
  return source;
}

/** A module as a function body that gets its imports from `need` and returns its exports. */
function bodyOf(source: string): string {
  const known = bodies.get(source);
  if (known !== undefined) return known;
  const names: string[] = [];
  const script = stripTypeScriptTypes(source)
    .replace(/^import (\{[^}]*\}|\w+) from (".*");/gm, (_, what: string, from: string) => {
      const pattern = what.startsWith("{") ? what.replaceAll(" as ", ": ") : `{default: ${what}}`;
      return `const ${pattern} = await need(${from});`;
    })
    .replace(/^export +((?:async )?(?:class|const|function\*?) (\w+))/gm, (_, head, name) => {
      names.push(name);
      return head;
    });
  const body = `"use strict"; return (async () => {${script}\nreturn {${names}};})();`;
  bodies.set(source, body);
  return body;
}

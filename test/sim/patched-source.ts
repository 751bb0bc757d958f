/**
 * Loads a copy of some source files with a few words replaced, so that a seeded bug can break a
 * rule in private code.
 */
import { readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import path from "node:path";

/** A file of the folder, a text that occurs in it exactly once, and the replacement. */
export type Patch = readonly [file: string, from: string, to: string];

type Exports = Record<string, unknown>;

/** Files are named from `folder` on, without ".ts". */
export interface Sources {
  readonly folder: string;
  /** The files whose exports are wanted. */
  readonly roots: readonly string[];
  /** False for a file that the copy shares with the product. */
  isCopied(file: string): boolean;
}

/** Function bodies by source text: most files are the same in every copy. */
const bodies = new Map<string, string>();

/** @throws when the product no longer has the text of a patch */
export async function patchedCopy(sources: Sources, patches: readonly Patch[]): Promise<Exports> {
  const { folder, roots, isCopied } = sources;
  const loaded = new Map<string, Promise<Exports>>();
  const load = (file: string): Promise<Exports> => {
    if (!isCopied(file)) return import(path.join(folder, `${file}.ts`));
    const need = (specifier: string): Promise<Exports> =>
      !specifier.startsWith(".")
        ? import(specifier)
        : load(path.join(file, "..", specifier.slice(0, -".ts".length)));
    const exports =
      loaded.get(file) ?? new Function("$import", bodyOf(sourceOf(folder, file, patches)))(need);
    loaded.set(file, exports);
    return exports;
  };
  const code = {};
  for (const file of roots) Object.assign(code, await load(file));
  const [unused] = patches.find(([file]) => !loaded.has(file)) ?? [];
  if (unused !== undefined) throw new Error(`${unused}.ts is not copied: adapt the mutant`);
  return code;
}

/** @throws unless the text of each patch occurs exactly once */
export function sourceOf(folder: string, file: string, patches: readonly Patch[]): string {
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

/** A module as a function body that gets its imports from `$import` and returns its exports. */
function bodyOf(source: string): string {
  const known = bodies.get(source);
  if (known !== undefined) return known;
  const names: string[] = [];
  const script = stripTypeScriptTypes(source)
    .replace(/^import (\{[^}]*\}|\w+) from (".*");/gm, (_, what: string, from: string) => {
      const pattern = what.startsWith("{") ? what.replaceAll(" as ", ": ") : `{default: ${what}}`;
      return `const ${pattern} = await $import(${from});`;
    })
    .replace(/^import \* as (\w+) from (".*");/gm, "const $1 = await $$import($2);")
    .replace(/^export \{([^}]*)\}(?: from (".*"))?;/gm, (_, list: string, from?: string) => {
      const owner = from === undefined ? "" : `(await $import(${from})).`;
      for (const [, name, alias = name] of list.matchAll(/(\w+)(?: as (\w+))?/g)) {
        names.push(`${alias}: ${owner}${name}`);
      }
      return "";
    })
    .replace(/^export +((?:async )?(?:class|const|function\*?) (\w+))/gm, (_, head, name) => {
      names.push(name);
      return head;
    });
  const body = `"use strict"; return (async () => {${script}\nreturn {${names}};})();`;
  bodies.set(source, body);
  return body;
}

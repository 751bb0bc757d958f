/** Short forms of the calls that the cases of a store make. */
import { randomBytes } from "node:crypto";
import { expect } from "vitest";
import type {
  BatchStep,
  NamedObject,
  Precondition,
  Store,
  VersionTag,
} from "../../src/ports/store.ts";

export const absent: Precondition = { kind: "absent" };
export const any: Precondition = { kind: "any" };

export function put(name: string, text: string | Uint8Array, when: Precondition = any): BatchStep {
  return { kind: "put", name, bytes: Buffer.from(text), when };
}

export function fresh(): string {
  return `t/${randomBytes(8).toString("hex")}`;
}

export async function textOf(store: Store, name: string): Promise<string | undefined> {
  const stored = await store.get(name);
  return stored === undefined ? undefined : Buffer.from(stored.bytes).toString();
}

export async function tagAfter(store: Store, ...batch: BatchStep[]): Promise<VersionTag> {
  const result = await store.apply(batch);
  const tag = result.kind === "applied" ? result.tags.at(-1) : undefined;
  if (tag === undefined) throw new Error(`not applied: ${JSON.stringify(result)}`);
  return tag;
}

export async function allChanges(
  store: Store,
  since: string | undefined,
  limit: number,
): Promise<{ objects: NamedObject[]; cursor: string | undefined }> {
  const objects: NamedObject[] = [];
  let cursor = since;
  for (let more = true; more;) {
    const page = await store.changesSince?.(cursor, limit);
    expect(page?.objects.length ?? 0).toBeLessThanOrEqual(limit);
    objects.push(...(page?.objects ?? []));
    cursor = page?.cursor;
    more = page?.more ?? false;
  }
  return { objects, cursor };
}

/**
 * A child process that competes with its parent for locks and writes. Within one process SQLite
 * isolates two connections by itself, whether or not the file system's locks work.
 */

import { retryWhileBusy } from "../../platform/files/sqlite-failure.ts";
import type { VersionTag } from "../../ports/store.ts";
import { OwnerLock } from "./ownership.ts";
import { SqliteRows } from "./sqlite-rows.ts";

export type ContenderRequest =
  /** Takes the owner's lock of a directory and keeps it. Responds with whether it was free. */
  | { readonly kind: "take"; readonly directory: string }
  /** The tag of an object's last write, as this process sees it. */
  | { readonly kind: "look"; readonly database: string; readonly name: string }
  /** Replaces an object unless it was written since. Responds with whether it was replaced. */
  | {
      readonly kind: "replace";
      readonly database: string;
      readonly name: string;
      readonly tag: VersionTag;
      readonly length: number;
    };

export type ContenderValue = boolean | VersionTag | undefined;

export type ContenderResponse = { readonly value: ContenderValue } | { readonly error: string };

async function perform(request: ContenderRequest): Promise<ContenderValue> {
  if (request.kind === "take") return OwnerLock.tryTake(request.directory) !== undefined;
  const { database, name } = request;
  const rows = await retryWhileBusy(() => SqliteRows.open({ path: database }));
  try {
    if (request.kind === "look") return await retryWhileBusy(() => rows.tagOf(name));
    const when = { kind: "tag", tag: request.tag } as const;
    const step = { kind: "put", name, bytes: Buffer.alloc(request.length, 2), when } as const;
    const [result] = await retryWhileBusy(() => rows.applyBatches([[step]], () => {}));
    return result?.kind === "applied";
  } finally {
    rows.close();
  }
}

process.on("message", async (request: ContenderRequest) => {
  let response: ContenderResponse;
  try {
    response = { value: await perform(request) };
  } catch (error) {
    response = { error: error instanceof Error ? error.message : String(error) };
  }
  process.send?.(response);
});
process.on("disconnect", () => process.exit());

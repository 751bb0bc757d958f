/** Input of `lockd fence check`: flags, then the variables that `run` and `acquire` export. */

import { createReadStream } from "node:fs";
import { rm } from "node:fs/promises";
import { foldKey } from "../../api/names.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import { firstGiven, parseWhole } from "../../platform/values.ts";
import { nonEmpty } from "../input/input.ts";
import { lastLeaseId, meantLease, type ShellView } from "../shell/shell-rules.ts";
import { leaseOf } from "./listed-leases.ts";

type FenceFlags = Partial<Record<"file" | "token" | "key" | "namespace", string | undefined>>;

/** Returns the key as `namespace/key`. @throws UsageError */
export function fenceInput(flags: FenceFlags, shell: ShellView, isNamespaceTyped: boolean) {
  const { env } = shell;
  const file = firstGiven(flags.file);
  if (file === undefined) throw new UsageError("--file is required: the file to protect");
  // An explicit token must not be paired with a key left in the environment.
  const typed = firstGiven(flags.token);
  const key = firstGiven(flags.key, typed === undefined ? env.LOCKD_CLIENT_KEY : undefined);
  const named = { key: flags.key, namespace: firstGiven(flags.namespace), isNamespaceTyped };
  const meant = typed === undefined ? meantLease(shell, named) : undefined;
  const earlier = meant?.leaseId === lastLeaseId(shell) ? undefined : meant;
  const namespace = earlier?.namespace ?? named.namespace ?? "default";
  const known = key === undefined ? undefined : leaseOf({ namespace, key }, env)?.token;
  const token = firstGiven(
    typed,
    earlier?.fencingToken.toString(),
    known,
    env.LOCKD_CLIENT_FENCING_TOKEN,
  );
  if (token === undefined) {
    throw new UsageError("--token is required (or set LOCKD_CLIENT_FENCING_TOKEN)");
  }
  return {
    file,
    token: parseWhole(token, "--token", 1),
    key: key === undefined ? undefined : foldKey(`${namespace}/${key.replace(/^\//, "")}`),
  };
}

/** Stages the new content beside the file, calls `use`, and removes the staged file afterwards. */
export async function withReplacement<T>(
  file: string,
  source: string | undefined,
  use: (replacement: string | undefined) => Promise<T>,
): Promise<T> {
  if (source === undefined) return await use(undefined);
  const staged = await stage(file, source);
  try {
    return await use(staged);
  } finally {
    await rm(staged, { force: true });
  }
}

/** @throws UsageError when the new content cannot be read or staged */
async function stage(file: string, source: string): Promise<string> {
  const { resolvedFile, stageReplacement } = await import("./fence-file.ts");
  try {
    return await stageReplacement(resolvedFile(file), contentOf(source));
  } catch (error) {
    throw new UsageError(
      `the new content of ${file} cannot be prepared: ${reasonOf(error)}`,
      error,
    );
  }
}

/** Opens the source lazily, so that a failure reaches the code that reads it. */
async function* contentOf(source: string): AsyncGenerator<Uint8Array> {
  yield* source === "-" ? await nonEmpty(process.stdin, "stdin") : createReadStream(source);
}

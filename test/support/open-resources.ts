/** Finds the files and connections that this process has left open. */
import { subscribe } from "node:diagnostics_channel";
import { readdirSync, readlinkSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { orUndefined } from "../../src/api/or-undefined.ts";
import { until } from "./until.ts";

setFlagsFromString("--expose-gc");

export const collectGarbage = runInNewContext("gc") as () => void;

/** Node's warnings of files that it has collected while they were open. */
const collectedFiles: string[] = [];
process.on("warning", ({ message }) => {
  if (/^Closing file descriptor/.test(message)) collectedFiles.push(message);
});

interface Request {
  readonly origin: string | URL;
  readonly path: string;
}

/** The requests of undici whose responses have not ended. Each occupies a connection. */
const requests = new Set<Request>();
const requestOf = (event: unknown): Request => (event as { request: Request }).request;
subscribe("undici:request:create", (event) => requests.add(requestOf(event)));
for (const end of ["trailers", "error"]) {
  subscribe(`undici:request:${end}`, (event) => requests.delete(requestOf(event)));
}

export function openRequests(origin: string): string[] {
  return [...requests].filter((one) => String(one.origin) === origin).map(({ path }) => path);
}

/** The open files whose paths begin with `prefix`. Empty on a system without `/proc`. */
export function openFiles(prefix: string): string[] {
  const descriptors = orUndefined(() => readdirSync("/proc/self/fd")) ?? [];
  const paths = descriptors.map((one) => orUndefined(() => readlinkSync(`/proc/self/fd/${one}`)));
  return paths.flatMap((path) => (path?.startsWith(prefix) === true ? path : []));
}

/** Collects garbage until `leftOpen` is empty. Fails if Node.js had to close a file itself. */
export async function expectNothingOpen(leftOpen: () => readonly string[]): Promise<void> {
  await until(async () => {
    collectGarbage();
    await nextTurn();
    const left = leftOpen();
    if (left.length > 0) throw new Error(`still open: ${left.join(", ")}`);
  });
  // Node.js warns in a later turn.
  await nextTurn();
  if (collectedFiles.length > 0) throw new Error(collectedFiles.splice(0).join("; "));
}

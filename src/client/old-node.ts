/** Refuses an old Node.js with a clear message, before it fails in an obscure way. */
import { LockdError } from "../api/errors.ts";

/** The Node-API version that the embedded database is built for. */
const nativeVersionMin = 10;

/**
 * Tests for features instead of a version, because most releases of Node.js 22 can talk to a
 * server.
 * @throws node_too_old
 */
export function needClientNode(): void {
  const needed: unknown[] = [process.getBuiltinModule, Promise.withResolvers];
  if (needed.includes(undefined)) throw tooOld();
}

/** On an older Node.js the database would crash with a segfault. @throws node_too_old */
export function needNativeNode(): void {
  if (Number(process.versions.napi) < nativeVersionMin) throw tooOld();
}

function tooOld(): LockdError {
  return new LockdError("node_too_old", `lockd needs Node.js >= 22.19, this is ${process.version}`);
}

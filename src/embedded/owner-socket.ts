import { lstatSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { LockdApiError, type LockdError, LockdTransportError } from "../api/errors.ts";
import { orUndefined } from "../api/or-undefined.ts";
import { withDetails } from "../api/with-details.ts";
import type { HttpLockd } from "../client/transports/http/http-lockd.ts";
import { nextTurn } from "../platform/real-timers.ts";
import { socketPathBytesMax, usableSocketPath } from "../platform/socket-path.ts";
import type { OwnerFailure, OwnerLink, OwnerOptions } from "./owner-link.ts";

/** Name of the socket that a server keeps inside the store directory it owns. */
export const socketName = "lockd.sock";

/** Milliseconds that a write waits for an owner that has no socket, as it starts or stops. */
const ownerAppearsMs = 3_000;

/** Milliseconds between checks for that owner's socket. */
const ownerPollMs = 50;

/** Failures to connect: nobody listens, or access is denied. Nothing was sent in either case. */
const unreachableCodes = new Set([
  "EACCES",
  "ECONNREFUSED",
  "EINVAL",
  "ENAMETOOLONG",
  "ENOENT",
  "ENOTDIR",
  "ENOTSOCK",
  "EPERM",
]);

/**
 * True for a symbolic link, and for a hard link in a directory that is younger than the socket. A
 * server makes neither: the directory is a copy, and the link leads to the original's server.
 */
export function isLinkedSocket(file: string): boolean {
  const found = orUndefined(() => lstatSync(file));
  if (found === undefined || found.nlink === 1) return found?.isSymbolicLink() === true;
  const bornMs = orUndefined(() => statSync(dirname(file)).birthtimeMs) ?? 0;
  return found.isSymbolicLink() || (found.isSocket() && bornMs > found.mtimeMs);
}

/** The connection to the server that owns a store directory, if there is one. */
export class OwnerSocket implements OwnerLink {
  readonly path: string;
  readonly #options: OwnerOptions;
  readonly #onDied: () => void;
  /** Pending while the HTTP client loads, which happens only once `lockd` has found a socket. */
  search: Promise<void> | undefined;
  #client: typeof HttpLockd | undefined;
  #lockd: HttpLockd | undefined;
  /** Identity of a socket file that nobody listened on; a new server makes a new file. */
  #dead: string | undefined;
  /** True from a look that found no socket until the end of that iteration of the event loop. */
  #isAbsent = false;

  constructor(directory: string, options: OwnerOptions, onDied: () => void) {
    this.path = join(directory, socketName);
    this.#options = options;
    this.#onDied = onDied;
  }

  /**
   * The client for the socket; undefined if nobody listens. Calls that begin together share one
   * `stat`. If a server starts meanwhile, the store refuses their writes and reads its journal.
   */
  get lockd(): HttpLockd | undefined {
    if (this.#isAbsent) return undefined;
    const identity = this.#identity();
    if (identity === undefined || identity === this.#dead) {
      this.#isAbsent = true;
      nextTurn(() => {
        this.#isAbsent = false;
      });
      return undefined;
    }
    if (this.#client === undefined) {
      this.search ??= import("../client/transports/http/http-lockd.ts").then((loaded) => {
        this.#client = loaded.HttpLockd;
        this.search = undefined;
      });
      return undefined;
    }
    // `StoreCaller` makes the retries, as it knows whether the owner is still there.
    this.#lockd ??= new this.#client({
      ...this.#options,
      socketPath: usableSocketPath(this.path) ?? this.path,
      failureRetries: 0,
    });
    return this.#lockd;
  }

  /** When nobody listens, this socket file is ignored from then on. */
  onOwnerFailure(error: unknown): OwnerFailure | undefined {
    if (!(error instanceof LockdTransportError) || error.fatal) return undefined;
    if (!isUnreachable(error.cause)) return "connection-broken";
    this.#dead = this.#identity();
    this.#onDied();
    return "moved";
  }

  onStoreRefusal(error: LockdError, elapsedMs: number): number | LockdError {
    if (!(error instanceof LockdApiError) || error.code !== "store_owned") return error;
    // A new socket is closed to other users for a moment.
    this.#dead = undefined;
    if (elapsedMs <= ownerAppearsMs) return ownerPollMs;
    const isLong = usableSocketPath(this.path) === undefined;
    const why = isLong ? ` (a socket's path must be shorter than ${socketPathBytesMax} bytes)` : "";
    const where = `its socket ${this.path} cannot be reached${why}`;
    return withDetails(error, { detail: `${error.detail} and ${where}; use its address instead` });
  }

  async close(graceMs?: number): Promise<void> {
    await this.#lockd?.close(graceMs);
  }

  #identity(): string | undefined {
    // Treat a socket that we may not access as absent.
    const stats = orUndefined(() => lstatSync(this.path, { throwIfNoEntry: false }));
    if (stats === undefined || !stats.isSocket()) return undefined;
    if (stats.nlink > 1 && isLinkedSocket(this.path)) return undefined;
    return `${stats.ino}:${stats.ctimeMs}`;
  }
}

function isUnreachable(cause: unknown): boolean {
  if (!(cause instanceof Error)) return false;
  if ("code" in cause && unreachableCodes.has(String(cause.code))) return true;
  if (cause instanceof AggregateError && cause.errors.some(isUnreachable)) return true;
  return isUnreachable(cause.cause);
}

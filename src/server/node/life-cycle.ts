/** Runs a node as the main job of its process: start, serve until it is stopped, drain, close. */

import { AssertionError } from "node:assert";
import { once } from "node:events";
import { promisify } from "node:util";
import { failure } from "../../api/errors.ts";
import type { StoreFault } from "../../api/observation.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { SystemClock } from "../../platform/clock.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { isOpenToOthers } from "../../security/key-file-mode.ts";
import type { RunningServer } from "../server.ts";
import type { ServingNode } from "./node.ts";
import type { NodeOptions } from "./options.ts";

export interface ProcessControl {
  readonly version: string;
  readonly telemetry: Telemetry;
  /** Aborts to stop the node, also while it is starting. */
  readonly signal: AbortSignal;
  /** Registers the function that reads the certificate files again. */
  readonly onReload?: ((reload: () => void) => void) | undefined;
  /** Stops with `store_failed` when only a restart helps, so that a supervisor restarts it. */
  readonly stopsOnFailure?: boolean | undefined;
  /** Started once the node listens. When it resolves, the node stops with that exit code. */
  readonly task?: ((node: ServingNode) => Promise<number>) | undefined;
}

/**
 * Resolves with the exit code once the node has stopped.
 * @throws store_failed, what `startNode` throws
 */
export async function runNode(options: NodeOptions, control: ProcessControl): Promise<number> {
  const { version, telemetry, signal } = control;
  warnOfReadableBundles(options, telemetry);
  const certificates = await openCertificates(options, telemetry);
  let node: ServingNode | undefined;
  const checkKeys = (): void => node?.checkStorageKeys();
  control.onReload?.(() => {
    if (certificates !== undefined) certificates.reload();
    else telemetry.info("server.lifecycle.core", "mtls.reload.skipped", { mtls: false });
    checkKeys();
  });
  const { startNode } = await import("./node.ts");
  const bug = Promise.withResolvers<number>();
  const onBug = (): void => bug.resolve(1);
  const clock = new SystemClock();
  node = await startNode(options, { version, certificates, telemetry, onBug, signal, clock });
  if (node === undefined) return 0;
  const ended = new AbortController();
  void certificates?.watch(checkKeys, clock, ended.signal);
  let fault: StoreFault | undefined;
  const failed = async (serving: ServingNode): Promise<number> => {
    fault = await serving.failure(ended.signal);
    if (fault === undefined) return 0;
    throw failure("store_failed", `the server has stopped, to be restarted: ${fault.detail}`);
  };
  try {
    logUnhandledRejections(node.server, telemetry, onBug);
    void notifySystemd(process.env, telemetry);
    const task = control.task?.(node);
    const stopped = signal.aborted ? 0 : once(signal, "abort").then(() => 0);
    const ends = [stopped, bug.promise, task, control.stopsOnFailure ? failed(node) : undefined];
    return await Promise.race(ends.filter((end) => end !== undefined));
  } finally {
    ended.abort();
    // A store that has failed may also fail to close, which must not hide the first cause.
    await (fault === undefined ? node.stop() : node.stop().catch(() => {}));
  }
}

function warnOfReadableBundles({ encryption }: NodeOptions, telemetry: Telemetry): void {
  for (const path of [encryption.bundle ?? []].flat()) {
    if (!isOpenToOthers(path)) continue;
    const advice = "others may read the server's private key and the storage key; chmod 600 it";
    telemetry.warn("server.lifecycle.init", "bundle.readable", { path, advice });
  }
}

/** Runs before the store is opened, so that a bad certificate file fails the start at once. */
async function openCertificates({ tls }: NodeOptions, telemetry: Telemetry) {
  if (tls === undefined) return undefined;
  const { ServerCertificates } = await import("./certificates.ts");
  return new ServerCertificates(tls, telemetry);
}

/**
 * Logs unhandled rejections and keeps serving, so that no request can crash the server. A failed
 * assertion still stops it.
 */
function logUnhandledRejections(
  server: RunningServer,
  telemetry: Telemetry,
  onBug: () => void,
): void {
  process.on("unhandledRejection", (reason) => {
    telemetry.error("server.lifecycle.core", "rejection.unhandled", {
      error: reason instanceof Error ? reason.stack : String(reason),
      requests: server.suspects().join(", "),
    });
    if (reason instanceof AssertionError) onBug();
  });
}

/**
 * Tells systemd that the server has started, if it waits for that. Its protocol needs a unix
 * datagram socket, which Node.js lacks, so `systemd-notify` sends the message; the unit must have
 * `NotifyAccess=all`. Never rejects.
 */
async function notifySystemd(env: NodeJS.ProcessEnv, telemetry: Telemetry): Promise<void> {
  if (!env.NOTIFY_SOCKET) return;
  const { execFile } = await import("node:child_process");
  try {
    await promisify(execFile)("systemd-notify", ["READY=1"], { env });
  } catch (error) {
    const advice = "put systemd-notify on the PATH, or use Type=exec in the unit";
    const fields = { error: reasonOf(error), advice };
    telemetry.warn("server.lifecycle.core", "systemd.notify.failed", fields);
  }
}

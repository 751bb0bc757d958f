/**
 * The process state that our caller set up, and that Node.js resets when it starts. The start
 * script `bin/lockd.js` records it beforehand; after `node bin/lockd.js` nothing is known.
 */
import { constants } from "node:os";

export interface InheritedState {
  /** Numbers of the ignored signals. */
  readonly ignored: readonly number[];
  /** The soft limit on open files, if Node.js may have raised it. */
  readonly openFilesMax: number | undefined;
  /** The open file descriptors. */
  readonly descriptors: readonly number[];
}

/** Signals that the C library keeps for itself, and that no shell can ignore. */
const reserved = new Set([32, 33]);

/** The mask of ignored signals, the limit or "-", and the descriptors, separated by spaces. */
export const inheritedVariable = "LOCKD_INHERITED";

export function inheritedState(): InheritedState {
  const [mask = "", limit = "", ...open] = process.env[inheritedVariable]?.split(" ") ?? [];
  const bits = /^[0-9a-f]+$/.test(mask) ? [...BigInt(`0x${mask}`).toString(2)].reverse() : [];
  // The IPC channel to a parent Node.js process is not for the command.
  const { fd: channel } = (process.channel ?? {}) as { readonly fd?: number };
  return {
    ignored: bits.flatMap((bit, at) => (bit === "1" && !reserved.has(at + 1) ? at + 1 : [])),
    openFilesMax: /^\d+$/.test(limit) ? Number(limit) : undefined,
    descriptors: open.map(Number).filter((fd) => fd !== channel),
  };
}

export function isIgnored(name: NodeJS.Signals): boolean {
  return inheritedState().ignored.includes(constants.signals[name]);
}

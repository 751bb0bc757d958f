/** A real store behind a connection that fails on demand, and with a clock that can be advanced. */

import type { Blobs } from "../../../src/features/shared-log/storage/blobs/blobs.ts";
import { StoreFailure } from "../../../src/ports/store.ts";

/** Only with "lose response" does the request arrive. After "refuse" it is not repeated. */
export type BlobFault = "lose request" | "lose response" | "refuse";

const why = "the connection was reset";

/** `decide` is asked about each request. Closing the result leaves `blobs` open. */
export function faultyBlobs(
  blobs: Blobs,
  decide: (verb: string, name: string) => BlobFault | undefined,
): Blobs {
  async function send<T>(fault: BlobFault | undefined, request: () => Promise<T>, lost: () => T) {
    if (fault === undefined) return await request();
    if (fault === "refuse") throw new StoreFailure("failed", why);
    if (fault === "lose response") await request();
    return lost();
  }
  const fail = (): never => {
    throw new StoreFailure("unavailable", why);
  };
  return {
    label: blobs.label,
    create: (...given) =>
      send(
        decide("create", given[0]),
        () => blobs.create(...given),
        () => ({ made: false, why }),
      ),
    get: (...given) => send(decide("get", given[0]), () => blobs.get(...given), fail),
    list: (...given) => send(decide("list", given[0]), () => blobs.list(...given), fail),
    delete: (...given) => send(decide("delete", ""), () => blobs.delete(...given), fail),
    close: async () => {},
  };
}

/** Shifts all times that the store reports. All objects must be created through the result. */
export function shiftedBlobs(blobs: Blobs, aheadMs: () => number): Blobs {
  const shifts = new Map<string, number>();
  const shifted = <Found extends { readonly written: number }>(name: string, found: Found) => ({
    ...found,
    written: found.written + (shifts.get(name) ?? 0),
  });
  return {
    label: blobs.label,
    async create(name, body, signal) {
      if (!shifts.has(name)) shifts.set(name, aheadMs());
      const created = await blobs.create(name, body, signal);
      return created.made ? { made: true, at: created.at + aheadMs() } : created;
    },
    async get(name, range, signal) {
      const { at, blob } = await blobs.get(name, range, signal);
      return { at: at + aheadMs(), blob: blob && shifted(name, blob) };
    },
    async list(...given) {
      const { at, blobs: listed, next } = await blobs.list(...given);
      return { at: at + aheadMs(), blobs: listed.map((one) => shifted(one.name, one)), next };
    },
    delete: (...given) => blobs.delete(...given),
    close: () => blobs.close(),
  };
}

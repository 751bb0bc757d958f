/** What a change of a key adds to the store. Leases of known keys, and commits, add nothing. */
import { isQueueKey } from "../../api/names.ts";
import type { Growth } from "../records/record-kind.ts";
import { type KeyRecord, keyOfRecordName } from "./key-record.ts";

export const keyGrowth: Growth<KeyRecord> = {
  additionOf(before, next, name) {
    const etag = (next.staged?.state ?? next.state)?.etag;
    // A commit only moves the staged state.
    const isStored = etag === before?.state?.etag || etag === before?.staged?.state?.etag;
    if (etag !== undefined && !isStored) return "data";
    // The key of a message's state is part of its delivery.
    return before === undefined && !isQueueKey(keyOfRecordName(name)) ? "entry" : undefined;
  },
};

/** The part of the store port that concerns a store with a reserve of space. */

/**
 * What a write adds to a store. `data` is refused when only the reserve is left. An `entry`, the
 * small record of a new key or of a schedule's next occurrence, may use a part of the reserve.
 */
export type Addition = "data" | "entry";

export interface StoreSpace {
  /** Bytes that new data may still take; negative while the reserve is in use. */
  readonly leftBytes: number;
  /** With less than this left, an operator should be warned. */
  readonly warningBytes: number;
}

export interface ReportsSpace {
  /** Present if the store keeps a reserve. Every body counts as `data`. */
  space?(): StoreSpace;
}

/** The bytes left for new data, at least 0, if they are few enough for a warning. */
export function lowSpace(store: ReportsSpace): { readonly spaceLeftBytes?: number } {
  const space = store.space?.();
  const isLow = space !== undefined && space.leftBytes < space.warningBytes;
  return isLow ? { spaceLeftBytes: Math.max(0, Math.floor(space.leftBytes)) } : {};
}

import {
  type ChangePage,
  type NamedObject,
  type ObjectPage,
  StoreFailure,
  scanBytesMax,
} from "../engine/ports/store.ts";

/**
 * The sequence that a change cursor stands for; 0 is the beginning. A sequence that the store has
 * not reached was issued by another store, or by this one before it was reset to an older state.
 * @throws StoreFailure "corrupt"
 */
export function sequenceOf(cursor: string | undefined, last: number, label: string): number {
  if (cursor === undefined) return 0;
  const sequence = Number(cursor);
  if (Number.isSafeInteger(sequence) && sequence >= 0 && sequence <= last) return sequence;
  throw new StoreFailure("corrupt", `${label}: change cursor ${cursor} is unknown here`);
}

/** A page of changes. Its cursor is its last object's tag, or `last` on the final page. */
export function changePage({ objects, more }: ObjectPage, last: number): ChangePage {
  const end = more ? objects.at(-1) : undefined;
  return { objects, more, cursor: end?.tag ?? String(last) };
}

/**
 * A page of as many objects as `limit` and {@link scanBytesMax} allow, and at least one. Pass
 * `more` if further objects follow the given ones.
 */
export function scanPage(objects: Iterable<NamedObject>, limit: number, more = false): ObjectPage {
  const page: NamedObject[] = [];
  let size = 0;
  for (const object of objects) {
    size += object.bytes.length;
    const isFull = page.length === limit || (size > scanBytesMax && page.length > 0);
    if (isFull) return { objects: page, more: true };
    page.push(object);
  }
  return { objects: page, more };
}

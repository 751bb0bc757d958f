/** Deletions after which a map is replaced. */
const deletionsMax = 4096;

/** A larger map is left alone: its entries live long anyway. */
const entriesMax = 1024;

/**
 * A long-lived map whose entries come and go within milliseconds.
 *
 * V8 rebuilds a map's table after some deletions. Once a table has reached the old generation, its
 * successors are made there too, and each discarded one keeps the values that it held alive until
 * the next full collection. Every minor collection then has to copy them. A new map starts young.
 */
export class BusyMap<Key, Value> {
  #map = new Map<Key, Value>();
  #deletions = 0;

  get size(): number {
    return this.#map.size;
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key);
  }

  set(key: Key, value: Value): void {
    this.#map.set(key, value);
  }

  delete(key: Key): void {
    if (!this.#map.delete(key)) return;
    this.#deletions += 1;
    if (this.#deletions < deletionsMax || this.#map.size > entriesMax) return;
    this.#deletions = 0;
    this.#map = new Map(this.#map);
  }

  /** If the map is changed meanwhile, this may yield values that have been replaced or deleted. */
  values(): IterableIterator<Value> {
    return this.#map.values();
  }
}

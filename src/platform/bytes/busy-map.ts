/** A map is replaced after this many deletions per entry. */
const deletionsMax = 4;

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
    const { size } = this.#map;
    this.#deletions += 1;
    if (this.#deletions < deletionsMax * (size + 1) || size > entriesMax) return;
    this.#deletions = 0;
    this.#map = size === 0 ? new Map() : new Map(this.#map);
  }

  clear(): void {
    this.#map.clear();
  }

  keys(): IterableIterator<Key> {
    return this.#map.keys();
  }

  /** If the map is changed meanwhile, this may yield values that have been replaced or deleted. */
  values(): IterableIterator<Value> {
    return this.#map.values();
  }
}

/** A set that is backed by a {@link BusyMap}. */
export class BusySet<Item> implements Iterable<Item> {
  readonly #items = new BusyMap<Item, Item>();

  get size(): number {
    return this.#items.size;
  }

  has(item: Item): boolean {
    return this.#items.get(item) !== undefined;
  }

  add(item: Item): void {
    this.#items.set(item, item);
  }

  delete(item: Item): void {
    this.#items.delete(item);
  }

  clear(): void {
    this.#items.clear();
  }

  [Symbol.iterator](): IterableIterator<Item> {
    return this.#items.values();
  }
}

/** What an entry costs besides its key and value, roughly. */
const entryBytes = 100;

/**
 * A map that keeps only the entries that were set last, in about `bytesMax`. It forgets the older
 * half all at once, so that setting an entry costs no more than in a plain map.
 */
export class RecentMap<Value> {
  readonly #bytesMax: number;
  readonly #bytesOf: (value: Value) => number;
  #newer = new Map<string, Value>();
  #older = new Map<string, Value>();
  #newerBytes = 0;

  constructor(bytesMax: number, bytesOf: (value: Value) => number = () => 0) {
    this.#bytesMax = bytesMax;
    this.#bytesOf = bytesOf;
  }

  get(key: string): Value | undefined {
    return this.#newer.get(key) ?? this.#older.get(key);
  }

  /** @returns true if it has forgotten the entries from before the last time that it said so */
  set(key: string, value: Value): boolean {
    const before = this.#newer.get(key);
    this.#newer.set(key, value);
    this.#newerBytes += this.#bytesOf(value);
    this.#newerBytes += before === undefined ? entryBytes + key.length : -this.#bytesOf(before);
    if (this.#newerBytes < this.#bytesMax / 2) return false;
    this.#older = this.#newer;
    this.#newer = new Map();
    this.#newerBytes = 0;
    return true;
  }
}

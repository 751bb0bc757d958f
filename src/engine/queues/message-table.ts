/**
 * A table of messages in typed arrays: about 60 bytes each, and no objects for the garbage
 * collector to trace. Rows are looked up by message id and reused when freed.
 */
const wordsPerId = 4;
const firstCapacity = 64;
const empty = -1;
const highestId = new Uint32Array(wordsPerId).fill(0xffff_ffff);

const dash = "-".charCodeAt(0);
const hexDigits = "0123456789abcdef";

/** The states of a row, which `MessageTable` describes. */
export const rowState = { free: 0, ready: 1, timed: 2, taken: 3, parked: 4 } as const;

/**
 * The messages of one queue. Each public array is a column, and each message is a row. The table
 * keeps the ids and hands out the rows. `ReadySet` fills the columns, and moves a row between the
 * states in `at`:
 *
 * - `free`: the row has no message. `add` returns such a row, and `remove` makes it free again.
 * - `timed`: the message is delayed or leased until `due`, and then becomes `ready`.
 * - `ready`: the message is a candidate for delivery.
 * - `taken`: one caller is delivering or removing the message. Its write, or its giving up, makes
 *   the row `timed`, `ready`, `parked` or `free`.
 * - `parked`: the message waits until it is the active one of its group.
 *
 * These always hold:
 *
 * - Each row below `#used` is either in `#freed` or, exactly once, in the hash table `#table`.
 * - `#table` is at most half full, so every search ends at an empty slot.
 * - A row keeps its number until it is removed. A reused row has the old values in its columns.
 * - `heapIndex` is valid only while the row is `ready` or `timed`.
 * - All columns have the same capacity, which never shrinks. `add` may replace every array by a
 *   larger one, so a caller must not keep an array across that call.
 */
export class MessageTable {
  due = new Float64Array(firstCapacity);
  /** When the message expires; 0: never. */
  expires = new Float64Array(firstCapacity);
  priority = new Int8Array(firstCapacity);
  /** Exact up to 16 MiB. */
  payloadBytes = new Float32Array(firstCapacity);
  at = new Uint8Array(firstCapacity);
  leased = new Uint8Array(firstCapacity);
  /** Not a candidate before this time, whatever the store says; 0: not held back. */
  held = new Float64Array(firstCapacity);
  /** Number of the last scan that saw it. */
  seen = new Uint32Array(firstCapacity);
  /** Index in the ready or timed heap. */
  heapIndex = new Int32Array(firstCapacity);
  /** Index in its group's heap. */
  groupIndex = new Int32Array(firstCapacity);
  #ids = new Uint32Array(firstCapacity * wordsPerId);
  /** Scratch buffer for `idOf`; the dashes are never overwritten. */
  readonly #text = Buffer.from("00000000-0000-0000-0000-000000000000", "latin1");
  /** The words of the id that was used last: the next lookup is often for the same. */
  readonly #probe = new Uint32Array(wordsPerId);
  #probeId = "";
  /** Open addressing: row, or `empty`. */
  #table = new Int32Array(firstCapacity * 2).fill(empty);
  #freed: number[] = [];
  #used = 0;
  #count = 0;

  get count(): number {
    return this.#count;
  }

  /** The row of an id, or -1, which reads as undefined in every array. */
  find(id: string): number {
    const words = this.#parse(id);
    const mask = this.#table.length - 1;
    for (let at = hashOf(words) & mask; ; at = (at + 1) & mask) {
      const row = this.#table[at] ?? empty;
      if (row === empty || this.#hasWords(row, words)) return row;
    }
  }

  /** Allocates a row for an id that has none. */
  add(id: string): number {
    const row = this.#freed.pop() ?? this.#used++;
    if (row >= this.due.length) this.#grow();
    const words = this.#parse(id);
    this.#ids.set(words, row * wordsPerId);
    this.#count += 1;
    if (this.#count * 2 > this.#table.length) this.#rehash();
    this.#enter(row, words);
    return row;
  }

  remove(row: number): void {
    const mask = this.#table.length - 1;
    let hole = hashOf(this.#ids, row * wordsPerId) & mask;
    while (this.#table[hole] !== row) hole = (hole + 1) & mask;
    // Backward-shift deletion: move up the entries whose probe sequence crosses the hole.
    for (let at = (hole + 1) & mask; ; at = (at + 1) & mask) {
      const other = this.#table[at] ?? empty;
      if (other === empty) break;
      const home = hashOf(this.#ids, other * wordsPerId) & mask;
      if (((at - home) & mask) >= ((at - hole) & mask)) {
        this.#table[hole] = other;
        hole = at;
      }
    }
    this.#table[hole] = empty;
    this.at[row] = rowState.free;
    this.#freed.push(row);
    this.#count -= 1;
  }

  idOf(row: number): string {
    let at = 0;
    for (let index = 0; index < wordsPerId; index += 1) {
      const word = this.#ids[row * wordsPerId + index] ?? 0;
      this.#probe[index] = word;
      for (let shift = 28; shift >= 0; shift -= 4) {
        if (this.#text[at] === dash) at += 1;
        const digit = (word >>> shift) & 0xf;
        this.#text[at] = hexDigits.charCodeAt(digit);
        at += 1;
      }
    }
    this.#probeId = this.#text.toString("latin1");
    return this.#probeId;
  }

  /** The rows in use whose ids are at most `lastId`; without it, all. */
  rowsUpTo(lastId: string | undefined): readonly number[] {
    const last = lastId === undefined ? highestId : this.#parse(lastId);
    const ids = this.#ids;
    const at = this.at;
    const end = this.#used;
    const rows: number[] = [];
    for (let row = 0; row < end; row += 1) {
      if (at[row] === rowState.free) continue;
      let word = 0;
      while (word < wordsPerId - 1 && ids[row * wordsPerId + word] === last[word]) word += 1;
      if ((ids[row * wordsPerId + word] ?? 0) <= (last[word] ?? 0)) rows.push(row);
    }
    return rows;
  }

  /** True when the id of `one` comes before that of `other` in byte order. */
  idBefore(one: number, other: number): boolean {
    for (let word = 0; word < wordsPerId; word += 1) {
      const left = this.#ids[one * wordsPerId + word] ?? 0;
      const right = this.#ids[other * wordsPerId + word] ?? 0;
      if (left !== right) return left < right;
    }
    return false;
  }

  #parse(id: string): Uint32Array {
    if (id !== this.#probeId) wordsOf(id, this.#probe);
    this.#probeId = id;
    return this.#probe;
  }

  #words(row: number): Uint32Array {
    return this.#ids.subarray(row * wordsPerId, (row + 1) * wordsPerId);
  }

  #hasWords(row: number, words: Uint32Array): boolean {
    const at = row * wordsPerId;
    const ids = this.#ids;
    return (
      ids[at + 3] === words[3] &&
      ids[at + 2] === words[2] &&
      ids[at + 1] === words[1] &&
      ids[at] === words[0]
    );
  }

  #enter(row: number, words: Uint32Array): void {
    const mask = this.#table.length - 1;
    let at = hashOf(words) & mask;
    while (this.#table[at] !== empty) at = (at + 1) & mask;
    this.#table[at] = row;
  }

  /** Doubles the hash table. */
  #rehash(): void {
    const entered = this.#table.filter((row) => row !== empty);
    this.#table = new Int32Array(this.#table.length * 2).fill(empty);
    for (const row of entered) this.#enter(row, this.#words(row));
  }

  #grow(): void {
    const capacity = this.due.length * 2;
    this.due = grown(this.due, new Float64Array(capacity));
    this.expires = grown(this.expires, new Float64Array(capacity));
    this.held = grown(this.held, new Float64Array(capacity));
    this.priority = grown(this.priority, new Int8Array(capacity));
    this.payloadBytes = grown(this.payloadBytes, new Float32Array(capacity));
    this.at = grown(this.at, new Uint8Array(capacity));
    this.leased = grown(this.leased, new Uint8Array(capacity));
    this.seen = grown(this.seen, new Uint32Array(capacity));
    this.heapIndex = grown(this.heapIndex, new Int32Array(capacity));
    this.groupIndex = grown(this.groupIndex, new Int32Array(capacity));
    this.#ids = grown(this.#ids, new Uint32Array(capacity * wordsPerId));
  }
}

interface HeapOrder {
  before(one: number, other: number): boolean;
  /** Each row's heap position. A function, because the array is replaced when the table grows. */
  index(): Int32Array;
}

/** A binary heap of rows that tracks their positions, so that any row can be removed. */
export class RowHeap {
  readonly #order: HeapOrder;
  #rows: number[] = [];

  constructor(order: HeapOrder) {
    this.#order = order;
  }

  get size(): number {
    return this.#rows.length;
  }

  /** The first one, or -1. */
  peek(): number {
    return this.#rows[0] ?? -1;
  }

  push(row: number): void {
    this.#rows.push(row);
    this.#rise(this.#rows.length - 1, row);
  }

  /** The row must be in this heap. */
  remove(row: number): void {
    const at = this.#order.index()[row] ?? -1;
    const last = this.#rows.pop();
    if (last === undefined || last === row) return;
    const parent = this.#rows[(at - 1) >> 1];
    const rises = at > 0 && parent !== undefined && this.#order.before(last, parent);
    if (rises) this.#rise(at, last);
    else this.#sink(at, last);
  }

  #put(at: number, row: number): void {
    this.#rows[at] = row;
    this.#order.index()[row] = at;
  }

  #rise(from: number, row: number): void {
    let at = from;
    while (at > 0) {
      const parentAt = (at - 1) >> 1;
      const parent = this.#rows[parentAt];
      if (parent === undefined || !this.#order.before(row, parent)) break;
      this.#put(at, parent);
      at = parentAt;
    }
    this.#put(at, row);
  }

  #sink(from: number, row: number): void {
    let at = from;
    for (;;) {
      const leftAt = at * 2 + 1;
      const left = this.#rows[leftAt];
      if (left === undefined) break;
      const right = this.#rows[leftAt + 1];
      const takesRight = right !== undefined && this.#order.before(right, left);
      const child = takesRight ? right : left;
      if (!this.#order.before(child, row)) break;
      this.#put(at, child);
      at = takesRight ? leftAt + 1 : leftAt;
    }
    this.#put(at, row);
  }
}

function grown<Numbers extends { set(from: Numbers): void }>(from: Numbers, to: Numbers): Numbers {
  to.set(from);
  return to;
}

/** The 128 bits of a UUID text, most significant word first, in `words`. */
function wordsOf(id: string, words: Uint32Array): Uint32Array {
  let word = 0;
  let digits = 0;
  for (let at = 0; at < id.length; at += 1) {
    const code = id.charCodeAt(at);
    if (code === dash) continue;
    // Only letters have bit 6. The CPU could not predict a choice between digit and letter.
    word = (word << 4) | ((code & 0xf) + 9 * (code >> 6));
    digits += 1;
    if (digits % 8 === 0) words[digits / 8 - 1] = word;
  }
  return words;
}

function hashOf(words: Uint32Array, at = 0): number {
  let hash = words[at + 3] ?? 0;
  hash = Math.imul(hash ^ (words[at + 2] ?? 0), 0x9e3779b1);
  hash = Math.imul(hash ^ (words[at + 1] ?? 0), 0x85ebca6b);
  hash = Math.imul(hash ^ (words[at] ?? 0), 0xc2b2ae35);
  return (hash ^ (hash >>> 15)) >>> 0;
}

/**
 * In-memory index of one queue's messages: which are ready, in what order, and when the others
 * become ready. The current time is the last value passed to `advance`. Operations on one message
 * are O(log n).
 *
 * If this process is the only writer, the index is complete. Otherwise it is a hint, and the
 * delivery's compare-and-swap decides.
 *
 * Only the active message of an ordered group is a candidate; the others are parked. The active one
 * is the oldest, unless a younger one is in flight.
 */
import type { QueueSummary } from "../../api/queues.ts";
import type { MessageFacts } from "./message.ts";
import { place, SlotHeap, Slots } from "./slots.ts";

interface Group {
  readonly name: string;
  /** All members, oldest first. */
  readonly members: SlotHeap;
  /** Row of the active member, or -1. */
  active: number;
}

/** `delayed`: not due yet, or behind another message of their group. */
export type ReadyCounts = Pick<QueueSummary, "ready" | "delayed" | "inFlight">;

export class ReadySet {
  readonly #slots = new Slots();
  readonly #ready: SlotHeap;
  readonly #timed: SlotHeap;
  readonly #groups = new Map<string, Group>();
  /** By row; only rows with a group. */
  readonly #groupOf = new Map<number, Group>();
  #nowMs = 0;
  #leasedTimed = 0;
  #taken = 0;

  constructor() {
    const slots = this.#slots;
    const index = (): Int32Array => slots.heapIndex;
    this.#ready = new SlotHeap({ before: (a, b) => readyBefore(slots, a, b), index });
    this.#timed = new SlotHeap({ before: (a, b) => dueBefore(slots, a, b), index });
  }

  has(id: string): boolean {
    return this.#slots.find(id) !== -1;
  }

  /**
   * True when a scan must not overwrite the entry: this process is delivering the message or is
   * holding it back.
   */
  isReserved(id: string): boolean {
    const slot = this.#slots.find(id);
    return this.#slots.at[slot] === place.taken || (this.#slots.held[slot] ?? 0) > this.#nowMs;
  }

  /** True from `take` until the message is set, put back or removed. */
  isTaken(id: string): boolean {
    return this.#slots.at[this.#slots.find(id)] === place.taken;
  }

  payloadBytes(id: string): number {
    return this.#slots.payloadBytes[this.#slots.find(id)] ?? 0;
  }

  /** Adds or updates a message; `seen` is the scan number for `forgetUnseen`. */
  set(id: string, facts: MessageFacts, seen: number): void {
    const slots = this.#slots;
    const known = slots.find(id);
    const slot = known === -1 ? slots.add(id) : known;
    if (known !== -1) this.#unschedule(slot);
    slots.due[slot] = facts.dueMs;
    slots.expires[slot] = facts.exhausted ? 1 : facts.expiresMs;
    slots.priority[slot] = facts.priority;
    slots.payloadBytes[slot] = facts.payloadBytes;
    slots.leased[slot] = facts.leased ? 1 : 0;
    slots.held[slot] = 0;
    slots.seen[slot] = seen;
    if (facts.group !== undefined) this.#joinGroup(slot, facts.group);
    this.#schedule(slot);
  }

  remove(id: string): void {
    const slot = this.#slots.find(id);
    if (slot !== -1) this.#remove(slot);
  }

  /** Marks a message as seen by a scan without updating it. */
  markSeen(id: string, seen: number): void {
    const slot = this.#slots.find(id);
    if (slot !== -1) this.#slots.seen[slot] = seen;
  }

  /**
   * Removes the messages that scan number `seen` did not find, up to `lastId`, where the scan
   * stopped; undefined if it reached the end.
   */
  forgetUnseen(seen: number, lastId: string | undefined): void {
    const slots = this.#slots;
    for (let slot = 0; slot < slots.end; slot += 1) {
      const where = slots.at[slot];
      if (where === place.free || where === place.taken) continue;
      if ((slots.seen[slot] ?? 0) >= seen) continue;
      if (lastId === undefined || slots.idOf(slot) <= lastId) this.#remove(slot);
    }
  }

  /** Moves the messages that are due by `nowMs` to the ready heap. */
  advance(nowMs: number): void {
    this.#nowMs = nowMs;
    const { due } = this.#slots;
    for (let slot = this.#timed.peek(); slot !== -1; slot = this.#timed.peek()) {
      if ((due[slot] ?? 0) > nowMs) return;
      this.#unschedule(slot);
      this.#schedule(slot);
    }
  }

  /** The first ready message, or undefined. */
  peek(): string | undefined {
    const slot = this.#ready.peek();
    return slot === -1 ? undefined : this.#slots.idOf(slot);
  }

  /** Takes the first ready message: nobody else gets it until it is set, put back or removed. */
  take(): string | undefined {
    const slot = this.#ready.peek();
    if (slot === -1) return undefined;
    this.#unschedule(slot);
    this.#slots.at[slot] = place.taken;
    this.#taken += 1;
    return this.#slots.idOf(slot);
  }

  /** Takes the first ready message if it is expired or exhausted; the caller removes it. */
  takeUndeliverable(): string | undefined {
    const expires = this.#slots.expires[this.#ready.peek()] ?? 0;
    return expires > 0 && expires <= this.#nowMs ? this.take() : undefined;
  }

  /** Clears an expiry that the record contradicts; the next delivery checks the record again. */
  clearExpiry(id: string): void {
    const slot = this.#slots.find(id);
    if (slot !== -1) this.#slots.expires[slot] = 0;
  }

  /** A taken message is a candidate again, from `dueMs` on. */
  putBack(id: string, dueMs: number): void {
    if (!this.isTaken(id)) return;
    const slot = this.#slots.find(id);
    this.#unschedule(slot);
    this.#slots.due[slot] = Math.max(dueMs, this.#slots.due[slot] ?? 0);
    this.#slots.leased[slot] = 0;
    this.#schedule(slot);
  }

  /** As `putBack`, but a scan cannot make the message ready before `untilMs`. */
  holdBack(id: string, untilMs: number): void {
    if (!this.isTaken(id)) return;
    this.#slots.held[this.#slots.find(id)] = untilMs;
    this.putBack(id, untilMs);
  }

  /**
   * Parks a taken message whose predecessor `to` still exists, and activates `to` instead. False if
   * `to` is not a known member of the same group.
   */
  waitBehind(id: string, to: string): boolean {
    const slot = this.#slots.find(id);
    const other = this.#slots.find(to);
    const group = this.#groupOf.get(slot);
    if (!this.isTaken(id) || group === undefined) return false;
    if (this.#groupOf.get(other) !== group) return false;
    this.#unschedule(slot);
    this.#slots.at[slot] = place.parked;
    if (this.#slots.at[other] === place.parked) {
      group.active = other;
      this.#push(other);
    }
    return true;
  }

  /** When the next message becomes due or the first ready one expires; undefined if neither. */
  nextChangeMs(): number | undefined {
    const due = this.#slots.due[this.#timed.peek()];
    const expires = this.#slots.expires[this.#ready.peek()] ?? 0;
    // A message that has already expired needs no timer: the next caller removes it.
    if (expires <= this.#nowMs) return due;
    return due === undefined ? expires : Math.min(due, expires);
  }

  counts(): ReadyCounts {
    const ready = this.#ready.size;
    const inFlight = this.#leasedTimed + this.#taken;
    return { ready, delayed: this.#slots.count - ready - inFlight, inFlight };
  }

  /** Removes a row from its heap or from the taken count. */
  #unschedule(slot: number): void {
    const { at, leased } = this.#slots;
    const where = at[slot];
    if (where === place.ready) this.#ready.remove(slot);
    if (where === place.timed) {
      this.#timed.remove(slot);
      if (leased[slot] === 1) this.#leasedTimed -= 1;
    }
    if (where === place.taken) this.#taken -= 1;
    at[slot] = place.free;
  }

  /** Schedules a row: through its group if it has one, else directly in a heap. */
  #schedule(slot: number): void {
    const group = this.#groupOf.get(slot);
    if (group === undefined) this.#push(slot);
    else this.#regroup(group);
  }

  /** Pushes a row onto the ready heap if it is due, else onto the timed heap. */
  #push(slot: number): void {
    const { at, due, leased } = this.#slots;
    if ((due[slot] ?? 0) <= this.#nowMs) {
      at[slot] = place.ready;
      this.#ready.push(slot);
      return;
    }
    at[slot] = place.timed;
    this.#timed.push(slot);
    if (leased[slot] === 1) this.#leasedTimed += 1;
  }

  #remove(slot: number): void {
    this.#unschedule(slot);
    const group = this.#groupOf.get(slot);
    if (group !== undefined) {
      this.#groupOf.delete(slot);
      group.members.remove(slot);
      if (group.active === slot) group.active = -1;
      this.#regroup(group);
    }
    this.#slots.remove(slot);
  }

  #joinGroup(slot: number, name: string): void {
    this.#slots.at[slot] = place.parked;
    if (this.#groupOf.has(slot)) return;
    let group = this.#groups.get(name);
    if (group === undefined) {
      const before = (a: number, b: number): boolean => this.#slots.idBefore(a, b);
      const members = new SlotHeap({ before, index: () => this.#slots.groupIndex });
      group = { name, members, active: -1 };
      this.#groups.set(name, group);
    }
    this.#groupOf.set(slot, group);
    group.members.push(slot);
  }

  /** Picks the group's active member and puts it in the right heap. */
  #regroup(group: Group): void {
    const { at, due, leased } = this.#slots;
    const head = group.members.peek();
    if (head === -1) {
      this.#groups.delete(group.name);
      return;
    }
    const { active } = group;
    const isHeld =
      at[active] === place.taken || (leased[active] === 1 && (due[active] ?? 0) > this.#nowMs);
    const next = isHeld ? active : head;
    if (active !== -1 && active !== next) {
      this.#unschedule(active);
      at[active] = place.parked;
    }
    group.active = next;
    if (at[next] === place.parked || at[next] === place.free) this.#push(next);
  }
}

/** Higher priority first, then earlier due time. */
function readyBefore(slots: Slots, one: number, other: number): boolean {
  const left = slots.priority[one] ?? 0;
  const right = slots.priority[other] ?? 0;
  return left === right ? dueBefore(slots, one, other) : left > right;
}

function dueBefore(slots: Slots, one: number, other: number): boolean {
  const left = slots.due[one] ?? 0;
  const right = slots.due[other] ?? 0;
  return left === right ? slots.idBefore(one, other) : left < right;
}

/** `Store.writtenSince` for a store all of whose writes pass through this process. */
import { recentPrefix, recentWritesMin, type WrittenNames } from "../../ports/recent-writes.ts";

export class RecentNames {
  /** Oldest first. Undefined until the first reader, so that others pay nothing. */
  #names: string[] | undefined;
  /** How many names have been dropped from the front. */
  #dropped = 0;

  /** Notes a put or a delete, as it becomes visible. */
  add(name: string): void {
    if (this.#names === undefined || !name.startsWith(recentPrefix)) return;
    if (this.#names.push(name) < 2 * recentWritesMin) return;
    this.#names = this.#names.slice(recentWritesMin);
    this.#dropped += recentWritesMin;
  }

  since(prefix: string, cursor: number | undefined): WrittenNames {
    this.#names ??= [];
    const end = this.#dropped + this.#names.length;
    if (cursor === undefined || cursor < this.#dropped) return { names: undefined, cursor: end };
    const names = this.#names.slice(cursor - this.#dropped);
    return { names: names.filter((name) => name.startsWith(prefix)), cursor: end };
  }
}

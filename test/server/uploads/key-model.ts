/**
 * The oracle of the upload fuzzer: what one key may hold, given what its clients sent and received.
 */
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";

export const firstState = "{}";

/** With the SHA-256 of the state, and that of the one attachment if there is one. */
export interface Contents {
  readonly version: number;
  readonly state: string;
  readonly attachment: string;
}

/** Returns the one of `allowed` that was seen. */
export function oneOf(allowed: readonly Contents[], seen: Contents, what: string): Contents {
  const isAllowed = allowed.some((one) => isDeepStrictEqual(one, seen));
  assert(isAllowed, `${what} ${JSON.stringify(seen)}, not one of ${JSON.stringify(allowed)}`);
  return seen;
}

export class KeyModel {
  /** What the next holder may find: two entries while the outcome of a commit is unknown. */
  #next: readonly Contents[] = [{ version: 1, state: hash("sha256", firstState), attachment: "" }];
  /** All that is or may be committed. */
  readonly #history = new Set(this.#next);
  /** The highest version that anybody has seen or was notified of. */
  #versionSeen = 0;
  #token = 0;
  #isHeld = false;

  granted(token: number): void {
    assert(!this.#isHeld, "the key has two holders");
    assert(token > this.#token, `fencing token ${token} follows ${this.#token}`);
    this.#token = token;
    this.#isHeld = true;
  }

  /** The key was read while nothing is staged. */
  found(seen: Contents): Contents {
    oneOf(this.#next, seen, "the key holds");
    // A commit of unknown outcome that has not happened by now never will.
    for (const other of this.#next) {
      if (other.version > seen.version) this.#history.delete(other);
    }
    this.#next = [seen];
    this.acknowledged(seen.version);
    return seen;
  }

  /** Called before the request that may end the lease, since the next holder can be faster. */
  ending(...outcomes: readonly Contents[]): void {
    this.#next = outcomes;
    for (const outcome of outcomes) this.#history.add(outcome);
    this.#isHeld = false;
  }

  acknowledged(version: number): void {
    this.#versionSeen = Math.max(this.#versionSeen, version);
  }

  /** Judges a read without a lease, which runs beside the holders. */
  async read(get: () => Promise<Omit<Contents, "attachment">>): Promise<void> {
    const versionMin = this.#versionSeen;
    const { version, state } = await get();
    const isWritten = [...this.#history].some(
      (one) => one.state === state && one.version === version,
    );
    assert(isWritten, `a reader got version ${version}, ${state}, which nobody committed`);
    assert(version >= versionMin, `version ${version} follows ${versionMin}`);
    this.acknowledged(version);
  }
}

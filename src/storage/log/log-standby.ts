/** A server's place at a shared log: it reads along, and claims the log when that is free. */
import assert from "node:assert";
import type { LogClaim, LogStatus } from "../../engine/ports/shared-log.ts";
import { type LogOwned, StoreFailure } from "../../engine/ports/store.ts";
import { type LogLine, type LogNode, OutcomeUnknown } from "./log-handle.ts";
import { LogStore } from "./log-store.ts";
import { type OpenLineOptions, openLine } from "./open-handle.ts";
import { OwnerWriter } from "./owner-writer.ts";

/** Longer pauses between attempts would delay a takeover when the store is back. */
const lookAttemptsMax = 2;

export class LogStandby {
  readonly #node: LogNode;
  readonly #founding: OpenLineOptions["founding"];
  readonly #closing = new AbortController();
  #line: LogLine | undefined;
  #isOwning = false;
  #hasLooked = false;

  constructor(node: LogNode, founding: OpenLineOptions["founding"]) {
    this.#node = node;
    this.#founding = founding;
  }

  /** Undefined until the log has been opened. */
  status(): LogStatus | undefined {
    return this.#line?.status();
  }

  /** Reads on to the end of the log, and never claims it. One call at a time, also with `take`. */
  async follow(): Promise<LogLine> {
    assert(!this.#isOwning, "the store of the last ownership is closed first");
    const known = this.#line;
    try {
      if (known?.ended.aborted === false) await known.follow(undefined, lookAttemptsMax);
    } catch (error) {
      if (!(error instanceof StoreFailure) || error.kind !== "outdated") throw error;
    }
    if (known?.ended.aborted === false) return known;
    const options = { founding: this.#founding, signal: this.#closing.signal };
    this.#line = await certain(openLine(this.#node, options));
    return this.#line;
  }

  /**
   * Looks at the log once, and claims it if it may. Closing the store gives the log up again.
   * @returns the store, or who owns it
   * @throws StoreFailure
   */
  async take(claim: LogClaim, onClosed = async () => {}): Promise<LogStore | LogOwned> {
    for (;;) {
      const line = await this.follow();
      const owned = line.owned();
      if (owned !== undefined && !this.#succeeds(owned, claim)) {
        this.#hasLooked = true;
        return owned;
      }
      const beforeClaim = line.mark;
      const began = this.#node.requests.ports.machine.read();
      if (!(await certain(line.append({ kind: "claim", entries: [], claim })))) continue;
      this.#hasLooked = true;
      this.#isOwning = true;
      return new LogStore(new OwnerWriter(line, claim.leaseMs, began), {
        beforeClaim,
        onClosed: () => {
          this.#isOwning = false;
          return onClosed();
        },
      });
    }
  }

  /** Ends a look that is under way. A store that was taken has to be closed first. */
  stop(): void {
    const closed = new StoreFailure(
      "closed",
      `${this.#node.requests.ports.blobs.label} was closed`,
    );
    this.#closing.abort(closed);
    this.#line?.end(closed);
  }

  /**
   * True if the owner is this process, or the one it replaces. The name counts only at the first
   * look, or two servers of one name would push each other out for ever.
   */
  #succeeds({ owner }: LogOwned, { node }: LogClaim): boolean {
    return owner.writer === this.#node.writer || (owner.node === node && !this.#hasLooked);
  }
}

/** For frames without plans: the next line finds out whether they count. */
export async function certain<T>(appending: Promise<T>): Promise<T> {
  try {
    return await appending;
  } catch (error) {
    throw error instanceof OutcomeUnknown ? error.cause : error;
  }
}

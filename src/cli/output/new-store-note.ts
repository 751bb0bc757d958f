/**
 * Opening a store creates it. So with a mistyped or missing `--store`, a command that reads, pauses
 * or purges succeeds on an empty store, and the user takes that for the state of the real one.
 */
import { noteOnce } from "./output.ts";

/** The commands with which people begin to use a store. All others expect one that exists. */
const firstCommands: ReadonlySet<string> = new Set([
  "acquire",
  "attachments:put",
  "bench",
  "dequeue",
  "dev",
  "edit",
  "enqueue",
  "mutate",
  "namespace:set:keys",
  "namespace:set:retention",
  "namespace:set:query",
  "queue:set",
  "restore",
  "run",
  "schedule:add",
  "set",
  "sql",
  "subscribe",
  "txn:begin",
  "update",
  "work",
]);

/** Topics whose commands set a store up, or open one only on the side. */
const settingUp = /^(auth|tc):/;

/** These would draw over the note, so it follows when they end. */
const fullScreen: ReadonlySet<string> = new Set(["top", "tui"]);

export class NewStoreNote {
  readonly #isWanted: boolean;
  readonly #isDeferred: boolean;
  #pending: string | undefined;

  /** @param mayFailAsJson true if a failure's JSON must remain all that is on stderr */
  constructor(command: string, mayFailAsJson: boolean) {
    this.#isWanted = !firstCommands.has(command) && !settingUp.test(command);
    this.#isDeferred = mayFailAsJson || (fullScreen.has(command) && process.stdout.isTTY);
  }

  readonly onNewStore = (label: string): void => {
    if (!this.#isWanted) return;
    this.#pending = `the store ${label} did not exist, so this is a new, empty one`;
    if (!this.#isDeferred) this.write();
  };

  /** The note that has not been written yet, which the caller now has to show. */
  take(): string | undefined {
    const text = this.#pending;
    this.#pending = undefined;
    return text;
  }

  write(): void {
    const text = this.take();
    if (text !== undefined) noteOnce(text);
  }
}

/** The states and attachments of the workload. Each is a list of marks, padded to some size. */
import { sha256 } from "../response.ts";

export const attachmentName = "marks";

/** Ends a list that its transaction replaces before it commits. */
export const draftMark = "draft";

/** Knows every body by its hash, which is all that `describe` and a list of attachments show. */
export class Bodies {
  readonly #lists = new Map<string, readonly string[]>();

  make(marks: readonly string[], size: number): Uint8Array {
    const { length } = JSON.stringify({ marks, padding: "" });
    const body = Buffer.from(JSON.stringify({ marks, padding: "".padEnd(size - length) }));
    this.#lists.set(sha256(body), marks);
    return body;
  }

  /** Empty without a hash, as for a key without a state. */
  listOf(hash: string | undefined): readonly string[] {
    return hash ? (this.#lists.get(hash) ?? [`unknown body ${hash}`]) : [];
  }

  listIn(body: Uint8Array | undefined): readonly string[] {
    return this.listOf(body?.length ? sha256(body) : undefined);
  }
}

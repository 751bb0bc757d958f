/** Limits, for each certificate, on the memory that its concurrent request bodies take. */
import { failure } from "../../api/errors.ts";
import { ClientGone, type Exchange } from "./exchange.ts";

/** Limit of the memory that one certificate's request bodies over 64 KiB take at once. */
const heldBytesMax = 384 * 1024 * 1024;

/** By certificate, for the whole process; undefined stands for all callers without one. */
const held = new Map<string | undefined, number>();

/** Reserves memory for the large body of one HTTP request. */
export class BodyReservation {
  readonly #identity: string | undefined;
  #bytes = 0;
  #isFreed: boolean;

  /** The bytes are freed when the response closes. */
  constructor({ caller, response }: Exchange) {
    this.#identity = caller?.identity;
    this.#isFreed = response.destroyed;
    response.once("close", () => this.#free());
  }

  /** @throws overloaded, ClientGone */
  growTo(bytes: number): this {
    if (this.#isFreed) throw new ClientGone();
    const total = (held.get(this.#identity) ?? 0) + bytes - this.#bytes;
    if (total > heldBytesMax) {
      this.#free();
      const detail = `the long bodies of this caller take more than ${heldBytesMax} bytes at once`;
      throw failure("overloaded", detail, { retryAfterMs: 1_000 });
    }
    held.set(this.#identity, total);
    this.#bytes = bytes;
    return this;
  }

  #free(): void {
    const rest = (held.get(this.#identity) ?? 0) - this.#bytes;
    if (rest === 0) held.delete(this.#identity);
    else held.set(this.#identity, rest);
    this.#bytes = 0;
    this.#isFreed = true;
  }
}

/** Limit of one certificate's concurrent Brotli decoders; each may use 16 MiB. */
const decodersMax = 8;

/** By certificate: how many decoders run, and the bodies that wait for one. */
const decoders = new Map<string | undefined, { running: number; waiting: (() => void)[] }>();

/** Waits for a decoder permit. The returned function releases it, as does the response's end. */
export async function acquireDecoder({ caller, response }: Exchange): Promise<() => void> {
  const permits = decoders.get(caller?.identity) ?? { running: 0, waiting: [] };
  decoders.set(caller?.identity, permits);
  if (permits.running < decodersMax) permits.running += 1;
  else await new Promise<void>((resolve) => permits.waiting.push(resolve));
  let isOver = false;
  const end = (): void => {
    if (isOver) return;
    isOver = true;
    const next = permits.waiting.shift();
    if (next !== undefined) next();
    else if (--permits.running === 0) decoders.delete(caller?.identity);
  };
  if (!response.destroyed) response.once("close", end);
  else {
    end();
    throw new ClientGone();
  }
  return end;
}

import { createRequire } from "node:module";
import { StoreFailure } from "../../../ports/store.ts";

type Snappy = typeof import("snappy");

/** Snappy, loaded only if it is turned on or something compressed is read. */
export class Compression {
  readonly isOn: boolean;
  #snappy: Snappy | undefined;

  /** @throws StoreFailure "failed" if it is on and cannot be loaded */
  constructor(options: { readonly compress?: boolean | undefined }) {
    this.isOn = options.compress === true;
    if (this.isOn) this.#load();
  }

  /** Undefined if it is off, or gains nothing. */
  compress(plain: Uint8Array): Buffer | undefined {
    const compressed = this.isOn ? this.#load().compressSync(plain) : undefined;
    return compressed !== undefined && compressed.length < plain.length ? compressed : undefined;
  }

  /** Only for authenticated bytes: the size that they claim is trusted. */
  decompress(compressed: Uint8Array): Buffer {
    return this.#load().uncompressSync(compressed, { asBuffer: true }) as Buffer;
  }

  /** The package has native code, which bundlers leave out. */
  #load(): Snappy {
    try {
      this.#snappy ??= createRequire(import.meta.url)("snappy") as Snappy;
      return this.#snappy;
    } catch (cause) {
      const reason = cause instanceof Error ? cause.message.split("\n")[0] : String(cause);
      throw new StoreFailure("failed", `the package snappy cannot be loaded: ${reason}`, { cause });
    }
  }
}

import { closeSync, openSync, readSync } from "node:fs";

const bytesMax = 16 * 1024 * 1024;

/**
 * Reads a file of settings or certificates. The bytes are counted as they come, because a pipe or
 * a device has no size. @throws as `readFileSync`, and for more than 16 MiB
 */
export function readSmallFile(file: string): Buffer {
  const descriptor = openSync(file, "r");
  try {
    const buffer = Buffer.allocUnsafe(64 * 1024);
    const chunks: Buffer[] = [];
    for (let bytes = 0; bytes <= bytesMax;) {
      const length = readSync(descriptor, buffer);
      if (length === 0) return Buffer.concat(chunks);
      chunks.push(Buffer.from(buffer.subarray(0, length)));
      bytes += length;
    }
    throw new Error("it is larger than 16 MiB");
  } finally {
    closeSync(descriptor);
  }
}

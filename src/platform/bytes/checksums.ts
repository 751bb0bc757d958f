// Node.js has `hash` since 20.12 and `crc32` since 20.15. A named import would stop an older
// release from loading the library, which then could not say that it needs a newer one.
import crypto from "node:crypto";
import zlib from "node:zlib";

export const { hash } = crypto;
export const { crc32 } = zlib;

// Node.js has these since 20.12 and 20.15. Imported by name, they would keep an older one from
// loading the library, which then could not say that it needs a newer version.
import crypto from "node:crypto";
import zlib from "node:zlib";

export const { hash } = crypto;
export const { crc32 } = zlib;

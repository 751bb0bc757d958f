import path from "node:path";

/** The `NODE_OPTIONS` with which lockd finds processes as it does on macOS. */
export const withoutProc = `--require "${path.join(import.meta.dirname, "without-proc.cjs")}"`;

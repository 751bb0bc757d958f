// Forwarding

export { retriesOf } from "./server-options.ts";

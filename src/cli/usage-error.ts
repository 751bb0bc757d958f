// Forwarding
export { Interrupted, reasonOf, UsageError } from "../api/usage-error.ts";

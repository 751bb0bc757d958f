// Forwarding

export { reasonOf, UsageError } from "../api/usage-error.ts";

// Forwarding: import these from the files named here.
export { Interrupted, reasonOf, UsageError } from "../api/usage-error.ts";

// Forwarding: import these from the files named here.
export * from "../../platform/replace-file.ts";

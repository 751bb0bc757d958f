// Forwarding: import these from the files named here.
export * from "../../security/issue-bundle.ts";

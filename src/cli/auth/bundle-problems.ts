// Forwarding

export { admissionOf, bundleProblems } from "../../security/inspect-bundle.ts";

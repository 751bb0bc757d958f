// Forwarding

export { familyOf, readCa } from "../../security/bundle-file.ts";

// Forwarding

export { replaceFile, writing } from "../../platform/replace-file.ts";

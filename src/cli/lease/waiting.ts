// Forwarding

export { explainingWait } from "./lease-notes.ts";

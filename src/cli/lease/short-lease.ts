// Forwarding

export { noteShortDelivery, shortLeaseText } from "./lease-notes.ts";

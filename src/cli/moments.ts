// Forwarding

export { msUntil } from "./input/moments.ts";

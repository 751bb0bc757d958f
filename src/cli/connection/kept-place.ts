// Forwarding

export { atTxnPlace, keptPlaceLines, queuePlaceNames } from "./hand-off.ts";

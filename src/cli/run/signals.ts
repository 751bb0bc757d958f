// Forwarding

export { SignalWatch } from "../../runner/process/signals.ts";

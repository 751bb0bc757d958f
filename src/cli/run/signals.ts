export { interruption, keepIgnoring, SignalWatch } from "../../runner/process/signals.ts";

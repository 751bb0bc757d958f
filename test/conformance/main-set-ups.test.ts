/** The suites in memory, over WebSocket on disk, and on a shared log. */
import { describeSetUps } from "./set-ups.ts";

describeSetUps("fast");

/** The suites on the remaining combinations of store and transport. */
import { describeSetUps } from "./set-ups.ts";

describeSetUps("full");

/** The entry of the extending thread. Its program is large, and short jobs never need it. */
import { workerData } from "node:worker_threads";
import type { ExtendingData } from "../client/queue/extending-thread.ts";
import { ExtensionOffers } from "../client/queue/extension-offers.ts";

const { offers, program } = workerData as ExtendingData;
await new ExtensionOffers(offers).untilNeeded();
await import(program);

import type { HaStatus } from "../api/observation.ts";
import * as is from "../api/operations/fields.ts";
import { haStatus } from "../api/operations/observation.ts";
import type { Operation } from "../api/operations/operation.ts";
import { HttpCarrier } from "./http-carrier.ts";
import type { HttpLockdOptions } from "./http-options.ts";
import { readAnswer, smallBody } from "./read-answer.ts";

const verboseHealth: Operation<{ verbose: boolean }, HaStatus> = {
  name: "health",
  path: "/readyz",
  method: "GET",
  access: () => [],
  changes: false,
  request: { verbose: is.flag },
  answer: haStatus,
};

/** Asks one server, passive or not, who owns its store. Undefined if it is too old to say. */
export async function askHaStatus(options: HttpLockdOptions): Promise<HaStatus | undefined> {
  const carrier = new HttpCarrier({ ...options, failureRetries: 0 });
  try {
    return await carrier.call(verboseHealth, { verbose: true }, undefined, {
      read: (answer) => (smallBody(answer).length === 0 ? undefined : readAnswer(haStatus, answer)),
    });
  } finally {
    await carrier.close();
  }
}

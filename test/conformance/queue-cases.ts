/** All queue cases about behaviour rather than framing. */
import { dequeueCases, enqueueCases, observerCases } from "./queue-delivery-cases.ts";
import { deadLetterCases, settleCases } from "./queue-settle-cases.ts";
import { extensionCases, stateCases, subscribeCases } from "./queue-state-cases.ts";

export const queueCases = [
  enqueueCases,
  dequeueCases,
  observerCases,
  settleCases,
  deadLetterCases,
  subscribeCases,
  stateCases,
  extensionCases,
];

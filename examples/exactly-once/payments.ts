/** The queue that the producer and the workers share. */
import { defineQueue, type Lockd, type Queue } from "lockd";

export interface Payment {
  readonly account: string;
  readonly cents: number;
}

/** How long a worker that has died keeps its payment and its account. The default is 30 s. */
export const leaseMs = 3_000;

export function paymentsOf(lockd: Lockd): Queue<Payment> {
  return defineQueue<Payment>(lockd, "payments", { visibilityMs: leaseMs });
}

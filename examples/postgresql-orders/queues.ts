/** The queues that the shop's programs share. */
import { defineQueue, type Lockd } from "lockd";

export interface Order {
  readonly id: number;
  readonly item: string;
}

export function queuesOf(lockd: Lockd) {
  return {
    orders: defineQueue<Order>(lockd, "orders"),
    mails: defineQueue<{ text: string }>(lockd, "mails"),
    receipts: defineQueue<{ orderId: number }>(lockd, "receipts"),
  };
}

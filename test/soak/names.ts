/** Names that the processes of a soak share. */

export const ordersQueue = "orders";

/** Keys of each kind; few, so that per-key data does not grow. */
export const keysOfKind = 20;

export function sharedKey(kind: string, at: number): string {
  return `${kind}/${at % keysOfKind}`;
}

/** A transaction id chosen by the soak instead of the library; unique within a soak. */
export function soakTxnId(number: number): string {
  return `${number.toString(32).padStart(19, "0")}g`;
}

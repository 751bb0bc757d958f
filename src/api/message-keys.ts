/**
 * The keys of a message and of its state. Their format is part of the protocol: clients name the
 * first as a transaction participant and address the second like any other key.
 */
interface MessageName {
  readonly queue: string;
  readonly messageId: string;
}

/** The key under which a message takes part in a transaction. */
export function messageKeyOf({ queue, messageId }: MessageName): string {
  return `q/${queue}/msg/${messageId}`;
}

/** The key of a message's workflow state. */
export function stateKeyOf({ queue, messageId }: MessageName): string {
  return `q/${queue}/state/${messageId}`;
}

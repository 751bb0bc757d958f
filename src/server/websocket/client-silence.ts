/**
 * Notices a client whose machine may have vanished. TCP would take 15 minutes for that, because it
 * sends no keep-alive probes while a grant or a delivery is unacknowledged.
 */

/** Checks are counted, not seconds, so that a pause of the server makes no client look silent. */
export const silenceCheckMs = 5_000;

/** Silent checks in a row after which a client's waits end: 30 to 35 s after its last byte. */
const silentChecksMax = 6;

export interface WatchedClient {
  /** The bytes that it has sent so far. */
  bytesRead(): number;
  /** Its open calls that wait for a key or a message. */
  waits(): readonly { dismiss(): void; resume(): void }[];
  ping(): void;
}

/** The function to call every `silenceCheckMs`. */
export function silenceCheckOf(client: WatchedClient): () => void {
  let bytesRead = client.bytesRead();
  let silentChecks = 0;
  return () => {
    silentChecks = client.bytesRead() === bytesRead ? silentChecks + 1 : 0;
    bytesRead = client.bytesRead();
    if (silentChecks === 0) for (const wait of client.waits()) wait.resume();
    // The library pings by itself. An earlier ping would stop TCP's probes before they end the
    // connection of a vanished client that has been sent nothing.
    if (silentChecks === silentChecksMax - 1 && client.waits().length > 0) client.ping();
    if (silentChecks >= silentChecksMax) for (const wait of client.waits()) wait.dismiss();
  };
}

/**
 * Frees the file or connection behind a body that its program has dropped unread, or never got
 * because its call was aborted. Node.js ends the process if it collects an open file.
 */

interface Resource {
  close(): Promise<void>;
}

/**
 * The collector goes by memory alone, so a polling loop would run out of files first. Beyond this
 * many open resources, each further one therefore reserves memory, which is never written.
 */
const freeOfChargeMax = 128;
const chargeBytes = 256 * 1024;

/** A program that keeps its bodies must not run into a limit on its address space. */
const chargedMax = 1_024;

/** The resources that are not closed yet, with the memory that they have reserved. */
const open = new Map<Resource, Uint8Array | undefined>();

const forgotten = new FinalizationRegistry<Resource>((resource) => {
  if (open.delete(resource)) resource.close().catch(() => {});
});

/**
 * Returns a function that closes the resource once. The resource is also closed when nothing refers
 * to that function any more, so every reader must refer to it, and the resource must not.
 */
export function closeWhenForgotten(resource: Resource): () => Promise<void> {
  let closed: Promise<void> | undefined;
  const close = (): Promise<void> => {
    open.delete(resource);
    forgotten.unregister(close);
    closed ??= resource.close();
    return closed;
  };
  const isCharged = open.size >= freeOfChargeMax && open.size < freeOfChargeMax + chargedMax;
  open.set(resource, isCharged ? Buffer.allocUnsafeSlow(chargeBytes) : undefined);
  forgotten.register(close, resource, close);
  return close;
}

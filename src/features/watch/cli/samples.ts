/** The sample keys, leases and messages with which `lockd dev` starts. */
import type { Lockd } from "../../../api/lockd.ts";

/** Separate from `default`, which stays empty for the user's own experiments and scripts. */
export const sampleNamespace = "sample";

/** The longest lease that a server grants by default. */
const ttlSeconds = 30 * 60;

const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

export async function addSamples(lockd: Lockd, namespace: string): Promise<void> {
  const options = { namespace, ttlSeconds, blockSeconds: -1 };
  const states = {
    "orders/1041": { customer: "anna", status: "shipped", total: 49.9 },
    "orders/1042": { customer: "bo", status: "open", total: 120 },
    deploy: { version: "1.4.2", by: "ci-runner-9" },
  };
  for (const [key, state] of Object.entries(states)) {
    const lease = await lockd.acquire({ ...options, key, owner: "lockd-dev" });
    await lockd.update({ ...lease, release: "commit" }, json(state));
  }
  await lockd.acquire({ ...options, key: "orders/1042", owner: "billing-2", ttlSeconds: 600 });
  await lockd.acquire({ ...options, key: "deploy", owner: "ci-runner-9" });
  // Waits until the key is released or the server ends.
  lockd
    .acquire({ ...options, key: "deploy", owner: "anna@laptop", blockSeconds: 0 })
    .catch(() => {});

  const mail = { namespace, queue: "mail", payloadContentType: "application/json" };
  await lockd.queues.enqueue(
    { ...mail, maxAttempts: 1 },
    json({ to: "bo@example.com", order: 1042 }),
  );
  for (const delivery of await lockd.queues.dequeue({
    ...mail,
    owner: "mailer",
    waitSeconds: -1,
  })) {
    await lockd.queues.nack({ ...delivery, lastError: "552 the mailbox of bo is full" });
  }
  for (const order of [1041, 1043]) {
    await lockd.queues.enqueue(mail, json({ to: "anna@example.com", order }));
  }
}

/** Command lines for another shell; `namespace` is that of the samples, if there are any. */
export function linesToTry(endpoint: string, namespace: string | undefined): readonly string[] {
  const word = /^[\w:/.-]+$/.test(endpoint) ? endpoint : `'${endpoint.replaceAll("'", "'\\''")}'`;
  const server = `export LOCKD_CLIENT_SERVER=${word}`;
  const run = "lockd run backup -- sleep 30 & sleep 1; lockd run backup -- echo my turn";
  if (namespace === undefined) return [server, run, "lockd enqueue mail -d hello"];
  return [
    server,
    `export LOCKD_CLIENT_NAMESPACE=${namespace}`,
    run,
    "lockd status deploy; lockd get orders/1041",
    "lockd enqueue mail -d hello",
  ];
}

/** The sample keys, leases and messages of `lockd dev`, and the load on its sample queues. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Lockd, LockdCall } from "../../../api/lockd.ts";
import type { Delivery, EnqueueRequest } from "../../../api/queues.ts";

/** Separate from `default`, which stays empty for the user's own experiments and scripts. */
export const sampleNamespace = "sample";

/** The longest lease that a server grants by default. */
const ttlSeconds = 30 * 60;

const renewalMs = 60_000;

/** The sample queue gains a job in each step of a rush, then loses one in each until it rests. */
const stepMs = 500;
const rushSteps = 60;
const restSteps = 6;

/** No job is added beyond this many, whatever the user does with the queue. */
export const sampleJobsMax = 100;

/** `-n` may put this queue beside those of the user, so its name is an unusual one. */
const backlogOptions = {
  queue: "demo-images",
  owner: "resizer",
  payloadContentType: "application/json",
};

/** This queue's workers keep up: each step sends a job, and one of them does it at once. */
const healthyQueue = "demo-receipts";
const healthyWorkers = 3;

const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

/** Their leases are renewed until `signal` aborts, or somebody takes them away. */
export async function addSamples(
  lockd: Lockd,
  namespace: string,
  signal: AbortSignal,
): Promise<void> {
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
  const order = await lockd.acquire({ ...options, key: "orders/1042", owner: "billing-2" });
  await lockd.update(order, json({ ...states["orders/1042"], status: "paid" }));
  const deploy = await lockd.acquire({ ...options, key: "deploy", owner: "ci-runner-9" });
  for (const lease of [order, deploy]) {
    void repeat(renewalMs, signal, () => lockd.keepAlive({ ...lease, ttlSeconds }, { signal }));
  }
  // Waits until the key is released or the server ends.
  lockd
    .acquire({ ...options, key: "deploy", owner: "anna@laptop", blockSeconds: 0 })
    .catch(() => {});

  const mail = { namespace, queue: "mail", payloadContentType: "application/json" };
  const letter = { to: "bo@example.com", order: 1042 };
  await addDeadLetter(lockd, { ...mail, owner: "mailer" }, letter, "552 the mailbox of bo is full");
  for (const order of [1041, 1043]) {
    await lockd.queues.enqueue(mail, json({ to: "anna@example.com", order }));
  }
}

/** The queue must still be empty. */
async function addDeadLetter(
  lockd: Lockd,
  queue: EnqueueRequest & { readonly owner: string },
  payload: object,
  lastError: string,
) {
  await lockd.queues.enqueue({ ...queue, maxAttempts: 1 }, json(payload));
  for (const delivery of await lockd.queues.dequeue({ ...queue, waitSeconds: -1 })) {
    await lockd.queues.nack({ ...delivery, lastError });
  }
}

/** A step that fails, as on a killed island, is left out. */
async function repeat(everyMs: number, signal: AbortSignal, step: () => Promise<unknown>) {
  while (!signal.aborted) {
    await step().catch(() => {});
    await sleep(everyMs, undefined, { signal, ref: false }).catch(() => {});
  }
}

/** Starts a backlog that grows and drains, and a queue without one, until `signal` aborts. */
export async function startSampleLoad(lockd: Lockd, namespace: string, signal: AbortSignal) {
  // A queue with a failure comes first on the dashboard, which therefore plots this one.
  const queue = { ...backlogOptions, namespace };
  await addDeadLetter(lockd, queue, { image: "lamp.png" }, "the image is damaged");
  void repeat(stepMs, signal, backlogSteps(lockd, namespace, { signal }));
  void repeat(stepMs, signal, healthySteps(lockd, namespace, { signal }));
}

/** With the highest priority, a sample worker gets to no job of the user. */
const sampleJob = { priority: 100, attributes: { sample: true } };

function isSample({ attributes }: Pick<Delivery, "attributes">): boolean {
  return attributes.sample === true;
}

/** Returns a function that sends one job, and does up to two, so that it catches up after a pause. */
export function healthySteps({ queues }: Lockd, namespace: string, call: LockdCall = {}) {
  const address = { namespace, queue: healthyQueue };
  const job = { ...address, ...sampleJob, payloadContentType: "application/json" };
  let step = 0;
  return async (): Promise<void> => {
    step += 1;
    const owner = `printer-${(step % healthyWorkers) + 1}`;
    const { pendingCandidates } = await queues.stats(address, call);
    if (pendingCandidates < sampleJobsMax) await queues.enqueue(job, json({ order: step }), call);
    const request = { ...address, owner, pageSize: 2, waitSeconds: -1 };
    for (const delivery of await queues.dequeue(request, call)) {
      if (isSample(delivery)) await queues.ack(delivery, call);
      else await queues.nack({ ...delivery, intent: "unseen" }, call);
    }
  };
}

/** Returns a function that takes one step: its worker ends a job, and takes the next. */
export function backlogSteps(lockd: Lockd, namespace: string, call: LockdCall = {}) {
  const { queues, observation } = lockd;
  const address = { namespace, queue: backlogOptions.queue };
  const job = { ...backlogOptions, ...sampleJob, namespace };
  const payload = json({ image: "lamp.png" });
  let step = 0;
  let running: readonly Delivery[] = [];
  return async (): Promise<void> => {
    const finished = running;
    running = [];
    const [counts] = (await queues.list(address, call)).queues;
    const { messages } = await observation.messages({ ...address, limit: sampleJobsMax }, call);
    const ready = messages.filter((one) => isSample(one) && one.state === "ready").length;
    const isRush = step < rushSteps;
    if (isRush || ready === 0) step = (step + 1) % (rushSteps + restSteps);
    const room = sampleJobsMax - messages.length - (counts?.dead ?? 0);
    // The drained queue gets as many jobs as its worker does.
    const arrivals = Math.max(0, Math.min(room, isRush ? 2 : ready === 0 ? 1 : 0));
    for (let at = 0; at < arrivals; at += 1) await queues.enqueue(job, payload, call);
    for (const delivery of finished) await queues.ack(delivery, call);
    if (ready + arrivals === 0) return;
    const taken = await queues.dequeue({ ...backlogOptions, namespace, waitSeconds: -1 }, call);
    running = taken.filter(isSample);
    for (const other of taken.filter((one) => !isSample(one))) {
      await queues.nack({ ...other, intent: "unseen" }, call);
    }
  };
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

/** What each call must do with an awkward name. The steps run in order, and share one scenario. */
import type { ExpectStatic } from "vitest";
import type { KeyAddress, LeaseAddress, Lockd } from "../../src/api/lockd.ts";
import type { ChangeEvent, ChangesRequest } from "../../src/api/observation.ts";
import { attachmentCalls } from "../../src/api/operations/attachments.ts";
import { keyCalls } from "../../src/api/operations/keys.ts";
import { observationCalls } from "../../src/api/operations/observation.ts";
import type { AnyOperation } from "../../src/api/operations/operation.ts";
import { queryCalls } from "../../src/api/operations/queries.ts";
import { queueCalls } from "../../src/api/operations/queues.ts";
import { txnCalls } from "../../src/api/operations/transactions.ts";
import type { Delivery, DequeueRequest } from "../../src/api/queues.ts";
import { mintTxnId } from "../../src/client/txn/own-txn.ts";
import { addressOf, bytesOf, json } from "./lockd-suite.ts";

export interface Scenario {
  readonly lockd: Lockd;
  readonly expect: ExpectStatic;
  readonly namespace: string;
  /** As the caller spells it in every call, and as lists show it. */
  readonly key: string;
  readonly storedKey: string;
  readonly owner: string;
  readonly group: string;
  readonly attachment: string;
  /** The latest lease, with the key in the caller's spelling. */
  lease: LeaseAddress;
}

type Step = readonly [operation: AnyOperation, run: (scenario: Scenario) => Promise<void>];

/** Sorts after every awkward key, so that one of those ends a page. */
const lastKey = "\u{1f9ff}";

const held = { ttlSeconds: 600, blockSeconds: -1 };

function address({ namespace, key }: Scenario): KeyAddress {
  return { namespace, key };
}

async function acquire(scenario: Scenario): Promise<string> {
  const { lockd, namespace, key, owner, expect } = scenario;
  const txnId = mintTxnId(Date.now());
  const grant = await lockd.acquire({ namespace, key, owner, txnId, ...held });
  expect(grant.owner).toBe(owner);
  // The key of the response reaches the lease too.
  await lockd.keepAlive({ ...addressOf(grant), ttlSeconds: 600 });
  scenario.lease = { ...addressOf(grant), key };
  return txnId;
}

async function expectFree(scenario: Scenario): Promise<void> {
  const { lockd, namespace, storedKey, expect } = scenario;
  const { fencingToken } = scenario.lease;
  const status = await lockd.status({ namespace, key: `/${storedKey}` });
  expect(status).toMatchObject({ held: false, fencingToken });
}

async function firstChange(
  scenario: Scenario,
  request: ChangesRequest,
): Promise<ChangeEvent | undefined> {
  const { lockd, namespace } = scenario;
  for await (const event of await lockd.observation.changes({ namespace, ...request })) {
    return event;
  }
  return undefined;
}

const leaseSteps: readonly Step[] = [
  [
    keyCalls.acquire,
    async (scenario) => {
      const { lockd, namespace, storedKey, owner, expect } = scenario;
      await acquire(scenario);
      await expect(lockd.acquire({ ...address(scenario), owner, ...held })).rejects.toMatchObject({
        code: "waiting",
        detail: expect.stringContaining(`${namespace}/${storedKey} is held by ${owner}`),
      });
    },
  ],
  [
    keyCalls.keepAlive,
    async ({ lockd, lease }) => void (await lockd.keepAlive({ ...lease, ttlSeconds: 600 })),
  ],
  [
    keyCalls.describe,
    async ({ lockd, namespace, key, owner, lease: { leaseId }, expect }) => {
      expect(await lockd.describe({ namespace, key })).toMatchObject({ key, owner, leaseId });
    },
  ],
  [
    keyCalls.status,
    async ({ lockd, namespace, key, owner, expect }) => {
      expect(await lockd.status({ namespace, key })).toMatchObject({ key, owner, held: true });
    },
  ],
  [
    observationCalls.overview,
    async ({ lockd, namespace, storedKey, owner, expect }) => {
      const last = addressOf(await lockd.acquire({ namespace, key: lastKey, owner: "w", ...held }));
      const request = { namespaces: [namespace], limit: 1 };
      const { leases, cursor } = await lockd.observation.overview(request);
      expect(leases).toMatchObject([{ key: storedKey, owner }]);
      const next = await lockd.observation.overview({ ...request, after: cursor });
      expect(next.leases).toMatchObject([{ key: lastKey }]);
      await lockd.update({ ...last, release: "commit" }, json({ n: 2 }));
    },
  ],
  [
    keyCalls.replace,
    async ({ lockd, namespace, key, expect }) => {
      const request = { namespace, key, id: "an-id-of-a-request", ifVersion: 0, state: "1" };
      expect(await lockd.replace(request)).toMatchObject({ outcome: "needs_lease" });
    },
  ],
  [keyCalls.remove, async ({ lockd, lease }) => void (await lockd.remove(lease))],
  [keyCalls.update, async ({ lockd, lease }) => void (await lockd.update(lease, json({ n: 1 })))],
  [
    keyCalls.mutate,
    async ({ lockd, lease }) => void (await lockd.mutate({ ...lease, mutations: ["/n++"] })),
  ],
  [
    keyCalls.updateMetadata,
    async ({ lockd, lease, key, expect }) => {
      expect(await lockd.updateMetadata({ ...lease, queryHidden: false })).toMatchObject({ key });
    },
  ],
  [
    attachmentCalls.attach,
    async ({ lockd, lease, attachment: name, expect }) => {
      const { attachment } = await lockd.attachments.attach({ ...lease, name }, json("first"));
      expect(attachment.name).toBe(name);
    },
  ],
  [
    attachmentCalls.delete,
    async ({ lockd, lease, attachment: name, expect }) => {
      expect(await lockd.attachments.delete({ ...lease, name })).toMatchObject({ deleted: true });
    },
  ],
  [
    attachmentCalls.deleteAll,
    async ({ lockd, lease, attachment: name, expect }) => {
      await lockd.attachments.deleteAll(lease);
      await lockd.attachments.attach({ ...lease, name }, json("payload"));
      expect((await lockd.attachments.list(lease)).attachments).toMatchObject([{ name }]);
      expect(String(await bytesOf((await lockd.get(lease)).body))).toBe('{"n":2}');
    },
  ],
  [
    txnCalls.list,
    async ({ lockd, lease, storedKey, expect }) => {
      const { transactions } = await lockd.transactions.list({ state: "pending" });
      const own = transactions.find(({ txnId }) => txnId === lease.txnId);
      expect(own?.participants).toMatchObject([{ key: storedKey }]);
    },
  ],
  [
    txnCalls.explain,
    async ({ lockd, lease: { txnId }, storedKey, owner, expect }) => {
      const { participants } = await lockd.transactions.explain({ txnId });
      expect(participants).toMatchObject([{ key: storedKey, owner }]);
    },
  ],
  [
    keyCalls.release,
    async (scenario) => {
      await scenario.lockd.release(scenario.lease);
      await expectFree(scenario);
    },
  ],
  [
    keyCalls.abandon,
    async (scenario) => {
      const request = {
        ...address(scenario),
        owner: scenario.owner,
        idempotencyKey: "0".repeat(16),
      };
      scenario.lease = addressOf(await scenario.lockd.acquire({ ...request, ...held }));
      await scenario.lockd.abandon(request);
      await expectFree(scenario);
    },
  ],
];

const readSteps: readonly Step[] = [
  [
    keyCalls.get,
    async ({ lockd, namespace, key, expect }) => {
      const { body } = await lockd.get({ namespace, key, public: true });
      expect(String(await bytesOf(body))).toBe('{"n":2}');
    },
  ],
  [
    attachmentCalls.list,
    async ({ lockd, namespace, key, attachment: name, expect }) => {
      const list = await lockd.attachments.list({ namespace, key, public: true });
      expect(list).toMatchObject({ key, attachments: [{ name }] });
    },
  ],
  [
    attachmentCalls.retrieve,
    async ({ lockd, namespace, key, attachment: name, expect }) => {
      const open = { namespace, key, public: true };
      const { attachment, body } = await lockd.attachments.retrieve({ ...open, name });
      expect(String(await bytesOf(body))).toBe("payload");
      // Asked for by its id, the name can only come from the response.
      const byId = await lockd.attachments.retrieve({ ...open, id: attachment.id });
      await bytesOf(byId.body);
      expect(byId.attachment.name).toBe(name);
    },
  ],
  [
    queryCalls.keys,
    async ({ lockd, namespace, storedKey, expect }) => {
      const selector = { eq: { field: "/n", value: 2 } };
      const request = { namespace, selector, limit: 1, refresh: "wait_for" };
      const { keys, cursor } = await lockd.queries.keys(request);
      expect(keys).toEqual([storedKey]);
      expect((await lockd.queries.keys({ ...request, cursor })).keys).toEqual([lastKey]);
      const rows: string[][] = [];
      for await (const { key, doc } of await lockd.queries.documents({ namespace, selector })) {
        rows.push([key, String(await bytesOf(doc))]);
      }
      expect(rows).toEqual([storedKey, lastKey].map((key) => [key, '{"n":2}']));
    },
  ],
  [
    observationCalls.names,
    async ({ lockd, namespace, storedKey, expect }) => {
      const { names } = await lockd.observation.names({
        kind: "key",
        namespace,
        prefix: storedKey,
      });
      expect(names).toEqual([storedKey]);
    },
  ],
  [
    observationCalls.changes,
    async (scenario) => {
      const { key, storedKey, expect } = scenario;
      const committed = { kind: "state_committed", key: storedKey };
      expect(await firstChange(scenario, { key, fromVersion: 0 })).toMatchObject(committed);
      const byPrefix = { prefix: key, fromVersion: 0 };
      expect(await firstChange(scenario, byPrefix)).toMatchObject(committed);
    },
  ],
];

/** The key is unchanged, so nothing but its name in the request makes it a participant. */
const decisionSteps: readonly Step[] = [
  [
    txnCalls.decide,
    async (scenario) => {
      const { transactions } = scenario.lockd;
      const participants = [address(scenario)];
      await transactions.decide({ txnId: await acquire(scenario), state: "commit", participants });
      await expectFree(scenario);
      const prepared = { txnId: await acquire(scenario), participants, decider: "a-database" };
      await transactions.decide({ ...prepared, state: "pending" });
      await transactions.decide({ ...prepared, state: "rollback" });
      await expectFree(scenario);
    },
  ],
  ...(["commit", "rollback"] as const).map(
    (state): Step => [
      txnCalls[state],
      async (scenario) => {
        const request = { txnId: await acquire(scenario), participants: [address(scenario)] };
        await scenario.lockd.transactions.apply(state, request);
        await expectFree(scenario);
      },
    ],
  ),
];

const queue = "jobs";

/** Takes the group's next message, which must be listed under the owner, and acknowledges it. */
function deliveryStep(operation: AnyOperation, streams: boolean, withState: boolean): Step {
  const take = async (lockd: Lockd, request: DequeueRequest): Promise<Delivery | undefined> => {
    const deliveries = streams ? lockd.queues.subscribe(request) : lockd.queues.dequeue(request);
    for await (const delivery of await deliveries) {
      await bytesOf(delivery.payload);
      return delivery;
    }
    return undefined;
  };
  const run = async ({ lockd, namespace, owner, group, expect }: Scenario): Promise<void> => {
    await lockd.queues.enqueue({ namespace, queue, group }, json(1));
    const request = { namespace, queue, owner, withState, visibilityTimeoutSeconds: 600 };
    const { payload: _, state, ...delivery } = (await take(lockd, request)) ?? expect.fail("none");
    const { messages } = await lockd.observation.messages({ namespace, queue });
    expect(messages).toMatchObject([{ owner, group }]);
    const ofState = { stateLeaseId: state?.leaseId, stateFencingToken: state?.fencingToken };
    await lockd.queues.ack({ ...delivery, ...ofState });
  };
  return [operation, run];
}

const queueSteps: readonly Step[] = [
  deliveryStep(queueCalls.dequeue, false, false),
  deliveryStep(queueCalls.dequeueWithState, false, true),
  deliveryStep(queueCalls.subscribe, true, false),
  deliveryStep(queueCalls.subscribeWithState, true, true),
  [
    queueCalls.ack,
    async (scenario) => {
      const { lockd, namespace, storedKey, owner, expect } = scenario;
      const txnId = await acquire(scenario);
      const { newVersion } = await lockd.update(scenario.lease, json({ n: 3 }));
      await lockd.queues.enqueue({ namespace, queue }, json(1));
      const request = { namespace, queue, owner, txnId, visibilityTimeoutSeconds: 600 };
      const expected = [{ namespace, key: storedKey, changes: 1 }];
      for (const { payload, state: _, ...delivery } of await lockd.queues.dequeue(request)) {
        await bytesOf(payload);
        await lockd.queues.ack({ ...delivery, expected });
      }
      expect(await lockd.status(address(scenario))).toMatchObject({ version: newVersion });
    },
  ],
  [
    queueCalls.enqueue,
    async ({ lockd, namespace, group, expect }) => {
      const request = { namespace, queue: "kept", group, dedupeKey: group, unique: group };
      expect(await lockd.queues.enqueue(request, json(1))).toMatchObject({ duplicate: false });
    },
  ],
  [
    queueCalls.enqueueMany,
    async ({ lockd, namespace, group, expect }) => {
      const messages = [group, undefined].map((dedupeKey) => ({
        payload: json(2),
        group,
        dedupeKey,
      }));
      const result = await lockd.queues.enqueueMany({ namespace, queue: "kept", messages });
      expect(result.messages).toMatchObject([{ duplicate: true }, { duplicate: false }]);
    },
  ],
  [
    observationCalls.messages,
    async ({ lockd, namespace, group, expect }) => {
      const { messages } = await lockd.observation.messages({ namespace, queue: "kept" });
      expect(messages).toMatchObject([{ group, unique: group }, { group }]);
    },
  ],
  [
    queueCalls.deadLetters,
    async ({ lockd, namespace, owner, group, expect }) => {
      const failing = { namespace, queue: "failing" };
      await lockd.queues.enqueue({ ...failing, group, maxAttempts: 1 }, json(1));
      const request = { ...failing, owner, visibilityTimeoutSeconds: 600 };
      for (const { payload, ...delivery } of await lockd.queues.dequeue(request)) {
        await bytesOf(payload);
        await lockd.queues.nack(delivery);
      }
      expect((await lockd.queues.deadLetters(failing)).letters).toMatchObject([{ group }]);
    },
  ],
  [
    queueCalls.deadLetter,
    async ({ lockd, namespace, group, expect }) => {
      const failing = { namespace, queue: "failing" };
      const [{ messageId } = expect.fail("none")] = (await lockd.queues.deadLetters(failing))
        .letters;
      const { letter, payload } = await lockd.queues.deadLetter({ ...failing, messageId });
      await bytesOf(payload);
      expect(letter.group).toBe(group);
    },
  ],
];

/** The slot is a further key, so this comes after the steps that list keys. */
const slotStep: Step = [
  keyCalls.awaitSlot,
  async ({ lockd, namespace, key, storedKey, owner, expect }) => {
    if (Buffer.byteLength(`${storedKey}/1`) > 512) {
      const tooLong = lockd.awaitSlot({ namespace, key, owner, slots: 2 });
      return await expect(tooLong).rejects.toMatchObject({ code: "invalid_key" });
    }
    const first = await lockd.acquire({ namespace, key: `${key}/1`, owner, ...held });
    expect(await lockd.awaitSlot({ namespace, key, owner, slots: 2 })).toEqual({ slot: 2 });
    await lockd.release(addressOf(first));
  },
];

export const steps: readonly Step[] = [
  ...leaseSteps,
  ...readSteps,
  ...decisionSteps,
  ...queueSteps,
  slotStep,
];

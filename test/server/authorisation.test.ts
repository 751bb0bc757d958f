/** What each kind of certificate may do on a server with mutual TLS. */
import { Agent, request } from "undici";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import type { LockdError } from "../../src/api/errors.ts";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { credentialsIn } from "../../src/security/client-credentials.ts";
import { callerOf } from "../../src/server/access.ts";
import { type TestBundle, TestCa } from "../support/certificates.ts";
import { startRealServer, type TestTls, tlsOptionsFor } from "../support/real-server.ts";
import { rules } from "./access-table.ts";
import type { Call } from "./raw-http.ts";

const ca = await TestCa.make();
const island = await TestCa.make("other-island");
const server = await ca.server();
const served = await startRealServer({ tls: { server, trusted: [island.issued.certificate] } });
afterAll(() => served.stop());

/** A certificate of another CA, in a bundle that trusts this server. */
const visiting = (bundle: TestBundle): TestBundle => ({
  ...bundle,
  pem: bundle.pem + ca.issued.certificate.toString(),
});

const holders = {
  reader: await ca.client({ n: "r" }),
  writer: await ca.client({ n: "w" }),
  member: await ca.client({ n: "rw" }),
  neighbour: await ca.client({ a: "rw", b: "rw" }),
  auditor: await ca.client({ ALL: "r" }),
  admin: await ca.client({ ALL: "rw" }),
  narrowedAdmin: await ca.client({ ALL: "rw", n: "w" }),
  ownCoordinator: await ca.tcClient(),
  ownServer: server,
  trustedCoordinator: visiting(await island.tcClient()),
  trustedServer: visiting(await island.server()),
  trustedReader: visiting(await island.client({ n: "r" })),
  withoutClaims: await ca.client({}),
  withoutUris: await ca.leaf({}),
  withoutSpiffe: await ca.leaf({ uris: ["lockd://ns/ALL?perm=rw"] }),
  malformed: await ca.leaf({
    uris: ["spiffe://lockd/sdk/x", "lockd://ns/ALL?perm=rw", "lockd://ns/z?perm=x"],
  }),
};
type Holder = keyof typeof holders;

const unlimited: Holder[] = [
  "admin",
  "ownCoordinator",
  "ownServer",
  "trustedCoordinator",
  "trustedServer",
];
const readers: Holder[] = ["reader", "trustedReader", "auditor"];

/** Who passes each rule, written by hand; everybody else must be refused. */
const allowed: Readonly<Record<string, readonly Holder[]>> = {
  nothing: Object.keys(holders) as Holder[],
  "any in n": [...unlimited, ...readers, "writer", "member", "narrowedAdmin"],
  "read in n": [...unlimited, ...readers, "member"],
  "write in n": [...unlimited, "writer", "member", "narrowedAdmin"],
  "read and write in n": [...unlimited, "member"],
  "read in a, read in b": [...unlimited, "neighbour", "auditor", "narrowedAdmin"],
  "read and write in a, read and write in b": [...unlimited, "neighbour", "narrowedAdmin"],
  "read in all": [...unlimited, "auditor"],
  "write in all": [...unlimited, "narrowedAdmin"],
  "read and write somewhere": [...unlimited, "member", "neighbour", "narrowedAdmin"],
  "any somewhere": [...unlimited, ...readers, "writer", "member", "neighbour", "narrowedAdmin"],
  "own server": ["ownServer"],
  coordinator: ["trustedCoordinator", "trustedReader", "trustedServer"],
  "server, coordinator, read and write in all": ["trustedServer"],
  "coordinator, read and write somewhere": ["trustedCoordinator", "trustedServer"],
  "coordinator, read and write in all": ["trustedCoordinator", "trustedServer"],
};

const refusals = new Set(["namespace_forbidden", "invalid_namespace_claims", "tc_forbidden"]);

function agentOf({ pem }: TestBundle): Agent {
  const connect = { ...credentialsIn(pem, "bundle").tls, checkServerIdentity: () => undefined };
  const agent = new Agent({ connect, allowH2: false });
  onTestFinished(() => agent.destroy());
  return agent;
}

/** The code with which a request is refused for its certificate, if it is. */
async function refusalOf(dispatcher: Agent, url: string, asking: Call) {
  const { statusCode, body } = await request(url, { dispatcher, method: "POST", ...asking });
  if (statusCode === 403) {
    const { error } = (await body.json()) as { error: string };
    return refusals.has(error) ? error : undefined;
  }
  // Some responses never end.
  body.on("error", () => {}).destroy();
  return undefined;
}

test.each(Object.keys(holders) as Holder[])("every route, called by: %s", async (holder) => {
  const agent = agentOf(holders[holder]);
  const passed: string[] = [];
  const expected: string[] = [];
  for (const [route, needs, { search = "", ...asking } = {}] of rules) {
    const [method, path] = route.split(" ") as [NonNullable<Call["method"]>, string];
    const url = `${served.url}${path}?key=k&namespace=n${search}`;
    const body = path === "/v1/acquire" ? '{"block_seconds":-1}' : "{}";
    const sent = { method, ...(method === "POST" && { body }), ...asking };
    const refusal = await refusalOf(agent, url, sent);
    if (refusal === undefined) passed.push(`${route}: ${needs}`);
    else if (!/^(coordinator|server|own server)/.test(needs)) {
      const isVoid = holder === "malformed";
      expect(refusal).toBe(isVoid ? "invalid_namespace_claims" : "namespace_forbidden");
    }
    expect(allowed).toHaveProperty([needs]);
    if (allowed[needs]?.includes(holder)) expected.push(`${route}: ${needs}`);
  }
  expect(passed).toEqual(expected);
});

function clientOf({ pem }: TestBundle): HttpLockd {
  const lockd = new HttpLockd({ endpoints: served.url, credentials: credentialsIn(pem, "bundle") });
  onTestFinished(() => lockd.close());
  return lockd;
}

const codeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "allowed",
    (error: LockdError) => error.code,
  );

const random = systemRandom();

test("a refusal names the certificate, the namespace and what is lacking", async () => {
  const { reader } = holders;
  const call = clientOf(reader).queues.enqueue({ namespace: " N ", queue: "q" }, Buffer.from("x"));
  await expect(call).rejects.toThrow(
    `the certificate CN=client#${reader.serial} lacks write access to namespace "n" (it has r)`,
  );
});

test("a request without a namespace is one for the default namespace", async () => {
  const home = clientOf(await ca.client({ default: "r" }));
  const away = clientOf(holders.member);
  for (const [lockd, code] of [
    [home, "allowed"],
    [away, "namespace_forbidden"],
  ] as const) {
    expect(await codeOf(lockd.describe({ key: "k" }))).toBe(code);
    expect(await codeOf(lockd.observation.names({ kind: "key" }))).toBe(code);
    const changes = lockd.observation.changes({ key: "k" });
    expect(await codeOf(changes.then((stream) => stream.close()))).toBe(code);
  }
});

test("a writer cannot read by sending a lease that it does not hold", async () => {
  const lease = { leaseId: random.xid(), fencingToken: 1, public: true };
  const read = clientOf(holders.writer).get({ namespace: "n", key: "k", ...lease });
  expect(await codeOf(read)).toMatch(/^lease_/);
});

describe("identity", () => {
  const { member, admin } = holders;
  const identity = `CN=client#${member.serial}`;
  const taking = () => ({ namespace: "n", key: random.uuid(), owner: "w", blockSeconds: -1 });

  test("follows the owner of a lease, or stands in for one", async () => {
    const lockd = clientOf(member);
    expect((await lockd.acquire(taking())).owner).toBe(`w/${identity}`);
    expect((await lockd.acquire({ ...taking(), owner: "" })).owner).toBe(identity);
  });

  test.each(["dequeue", "subscribe"] as const)("follows the owner of a %s", async (verb) => {
    const lockd = clientOf(member);
    const queue = { namespace: "n", queue: random.uuid() };
    const { messageId } = await lockd.queues.enqueue(queue, Buffer.from("x"));
    const deliveries = await lockd.queues[verb]({ ...queue, owner: "w", withState: true });
    for await (const _first of deliveries) {
      const state = { namespace: "n", key: `q/${queue.queue}/state/${messageId}` };
      expect((await lockd.describe(state)).owner).toBe(`w/${identity}`);
      break;
    }
    expect.assertions(1);
  });

  test("binds an idempotency key, which may then be short", async () => {
    const again = { ...taking(), idempotencyKey: "1" };
    const { leaseId } = await clientOf(member).acquire(again);
    expect(await clientOf(member).acquire(again)).toMatchObject({ leaseId, replayed: true });
    for (const owner of ["w", `w/${identity}`]) {
      expect(await codeOf(clientOf(admin).acquire({ ...again, owner }))).toBe("waiting");
    }
  });
});

describe("a transaction", () => {
  /** Stages a change in each namespace. */
  async function staged(...namespaces: string[]) {
    const lockd = clientOf(holders.admin);
    const txnId = random.xid();
    for (const namespace of namespaces) {
      const lease = await lockd.acquire({ namespace, key: txnId, owner: "w", txnId });
      await lockd.update(lease, Buffer.from("{}"));
    }
    return txnId;
  }

  test("is decided by a user who may write all that takes part", async () => {
    const { transactions } = clientOf(holders.neighbour);
    const txnId = await staged("a", "b");
    expect(await transactions.decide({ txnId, state: "commit" })).toMatchObject({
      state: "commit",
    });
    expect(await transactions.replay({ txnId })).toMatchObject({ state: "commit" });
  });

  test.each(["commit", "rollback", "pending"])("is not set to %s by anyone else", async (state) => {
    const { transactions } = clientOf(holders.member);
    const txnId = await staged("a", "n");
    const participants = [{ namespace: "n", key: txnId }];
    for (const call of [
      () => transactions.decide({ txnId, state }),
      () => transactions.decide({ txnId, state, participants }),
      () => transactions.replay({ txnId }),
    ]) {
      expect(await codeOf(call())).toBe("namespace_forbidden");
    }
    const fixture = await clientOf(holders.admin).transactions.explain({ txnId });
    expect(fixture.state).toBe("pending");
  });

  test("is neither joined nor ended by a holder that lacks one of its namespaces", async () => {
    const member = clientOf(holders.member);
    const admin = clientOf(holders.admin);
    const txnId = random.xid();
    const own = { namespace: "n", key: txnId, queue: txnId, owner: "w", txnId };
    const body = Buffer.from("{}");
    const lease = await member.acquire(own);
    await member.update(lease, body);
    await admin.queues.enqueue({ namespace: "n", queue: txnId }, body);
    await admin.queues.enqueue({ namespace: "a", queue: txnId, txnId }, body);
    for (const call of [
      () => member.acquire({ ...own, key: "another" }),
      () => member.queues.enqueue(own, body),
      () => member.queues.dequeue(own),
      () => member.remove(lease),
      () => member.attachments.deleteAll(lease),
      () => member.update({ ...lease, release: "commit" }, body),
      () => member.release(lease),
    ]) {
      expect(await codeOf(call())).toBe("namespace_forbidden");
    }
    expect(await admin.transactions.explain({ txnId })).toMatchObject({ state: "pending" });
  });

  test("that is unknown needs all namespaces, unless it is said to be local", async () => {
    const decide = (bundle: TestBundle, more: object) => {
      const body = JSON.stringify({ txn_id: random.xid(), state: "rollback", ...more });
      return refusalOf(agentOf(bundle), `${served.url}/v1/txn/decide`, { body });
    };
    expect(await decide(holders.member, {})).toBe("namespace_forbidden");
    expect(await decide(holders.member, { txn_local: true })).toBeUndefined();
    expect(await decide(holders.admin, {})).toBeUndefined();
    expect(await decide(holders.admin, { txn_local: false })).toBe("tc_forbidden");
  });

  test("is not decided by a reader who names a cluster", async () => {
    const txnId = await staged("n");
    const request = { txnId, state: "commit", clusterId: "any" };
    expect(await codeOf(clientOf(holders.reader).transactions.decide(request))).not.toBe("allowed");
    const fixture = await clientOf(holders.admin).transactions.explain({ txnId });
    expect(fixture.state).toBe("pending");
  });

  test("is in the overview only of those who named all its namespaces", async () => {
    const own = await staged("n");
    const ofBoth = await staged("a", "n");
    const { transactions } = await clientOf(holders.reader).observation.overview({
      namespaces: ["n"],
    });
    const ids = transactions.map(({ txnId }) => txnId);
    expect([ids.includes(own), ids.includes(ofBoth)]).toEqual([true, false]);
  });
});

const own = { isOwnCa: true, isTcTrusted: false };
const trusted = { isOwnCa: false, isTcTrusted: true };

test.each<[TestTls["rules"], typeof own, Record<string, string>]>([
  [{}, own, { user: "", coordinator: "", server: "" }],
  [{}, trusted, { user: "coordinator", coordinator: "coordinator", server: "coordinator server" }],
  [
    { tcAllowDefaultCa: true },
    own,
    { user: "coordinator", coordinator: "coordinator", server: "coordinator server" },
  ],
  [
    { tcRequireSpiffe: true },
    trusted,
    { user: "", coordinator: "coordinator", server: "coordinator server" },
  ],
  [
    { tcDisableAuth: true },
    own,
    { user: "coordinator server", coordinator: "coordinator server", server: "coordinator server" },
  ],
])("with %j, certificates that are %j pass as %j", (switches = {}, trust, expected) => {
  const { rules } = tlsOptionsFor({ server, rules: switches });
  const kinds = { user: holders.admin, coordinator: holders.ownCoordinator, server };
  const found = Object.entries(kinds).map(([kind, { certificate }]) => {
    const roles = (["coordinator", "server"] as const).filter((role) => {
      try {
        callerOf(certificate, trust, rules).require([{ role }]);
        return true;
      } catch (error) {
        expect(error).toMatchObject({ code: "tc_forbidden", status: 403 });
        return false;
      }
    });
    return [kind, roles.join(" ")];
  });
  expect(Object.fromEntries(found)).toEqual(expected);
});

/** Servers with `--self`, in this process: alone, as standbys, and with others. */
import { cpSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { describe, expect, type TestContext, test } from "vitest";
import { exitCodeOf } from "../../../../src/api/usage-error.ts";
import { systemRandom } from "../../../../src/platform/random.ts";
import { call } from "../../../server/raw-http.ts";
import { Fleet, nodeOptionsOf, type Settings } from "../../../support/fleet.ts";
import { IslandSites, trust, trustFileOf } from "../../../support/served-islands.ts";
import { until } from "../../../support/until.ts";

const self = "http://127.0.0.1:1";
const newId = systemRandom().xid;
const refused = (status: number, error: string) => ({ status, json: { error } });

async function alone(context: TestContext, settings: Settings = { self }) {
  const server = await new Fleet(context).start({ store: "mem://", ...settings });
  const post = (path: string, body: object) =>
    call(`${server.url}/v1/${path}`, { body: JSON.stringify(body) });
  async function stage(key: string, txnId: string) {
    const lease = await server.lockd.acquire({ key, owner: "w", txnId, ttlSeconds: 600 });
    await server.lockd.update(lease, Buffer.from("1"));
    return lease;
  }
  const version = async (key: string) => (await server.lockd.describe({ key })).version;
  return {
    ...server,
    post,
    stage,
    version,
    get: (path: string) => call(`${server.url}/v1/${path}`),
  };
}

describe("one server", () => {
  test("leads as soon as it serves", async (context) => {
    const { get, post } = await alone(context);
    const { json } = await get("tc/leader");
    expect(json).toMatchObject({ leader_endpoint: self, term: 1 });
    expect(json.expires_at).toBeGreaterThan(1e12);
    expect((await get("tc/cluster/list")).json.endpoints).toEqual([self]);
    expect((await post("tc/leader", {})).status).toBe(405);
    const announced = await post("tc/cluster/announce", { self_endpoint: "https://b" });
    expect(announced).toMatchObject(refused(403, "tc_cluster_identity_missing"));
  });

  test.for([{}, { self: "unix:///run/lockd.sock" }])(
    "is no island with %j",
    async (set, context) => {
      const { get, post } = await alone(context, set);
      expect(await get("tc/leader")).toMatchObject(refused(503, "tc_unavailable"));
      expect(await post("tc/lease/renew", {})).toMatchObject(refused(503, "tc_unavailable"));
      expect((await get("tc/cluster/list")).json.endpoints).toEqual([]);
      expect((await get("tc/rm/list")).json.backends).toEqual([]);
    },
  );

  test("commits two keys by the release of one", async (context) => {
    const { lockd, stage, version, post } = await alone(context);
    const txnId = newId();
    const a = await stage("a", txnId);
    const b = await stage("b", txnId);
    await lockd.release(a);
    await lockd.release(b);
    expect([await version("a"), await version("b")]).toEqual([1, 1]);
    expect((await post("txn/replay", { txn_id: txnId })).json.state).toBe("commit");
  });

  test("keeps a commit of an unknown id", async (context) => {
    const { post } = await alone(context);
    const txn_id = newId();
    const decide = (state: string) => post("txn/decide", { txn_id, state, unknown: 1 });
    expect((await decide("commit")).json.state).toBe("commit");
    expect(await decide("rollback")).toMatchObject(refused(409, "txn_conflict"));
    expect((await post("txn/replay", { txn_id })).json.state).toBe("commit");
  });

  test("takes an outcome only from the present leader, and for its own store", async (context) => {
    const { post, stage } = await alone(context);
    const txn_id = newId();
    const told = (more: object) => post("txn/commit", { txn_id, tc_term: 1, ...more });
    expect(await told({})).toMatchObject(refused(404, "txn_not_found"));
    await stage("a", txn_id);
    expect(await told({})).toMatchObject(refused(409, "txn_pending"));
    const participants = [{ namespace: "default", key: "a" }];
    expect(await told({ participants, tc_term: 0 })).toMatchObject(
      refused(400, "tc_term_required"),
    );
    const stale = { status: 409, json: { error: "tc_term_stale", leader_endpoint: self } };
    expect(await told({ participants, tc_term: 2 })).toMatchObject(stale);
    const elsewhere = await told({ participants, target_backend_hash: "other" });
    expect(elsewhere).toMatchObject(refused(409, "txn_backend_mismatch"));
  });

  test("commits its own part although another island is unknown", async (context) => {
    const { post, stage, version } = await alone(context, { self, "tc-fanout-attempts": "1" });
    const txn_id = newId();
    await stage("a", txn_id);
    const participants = [{ namespace: "default", key: "b", backend_hash: "hB" }];
    const decided = await post("txn/decide", { txn_id, state: "commit", participants });
    expect(decided).toMatchObject(refused(502, "txn_fanout_failed"));
    expect(decided.json.detail).toContain("<none> (backend hB)");
    expect(await version("a")).toBe(1);
  });

  test("is an island again after a restore", async (context) => {
    const source = await alone(context);
    const target = await alone(context);
    await source.lockd.release(await source.stage("a", newId()));
    const backup = Buffer.from(await (await fetch(`${source.url}/v1/x/backup`)).arrayBuffer());
    expect((await call(`${target.url}/v1/x/restore`, { body: backup })).status).toBe(200);
    expect(await target.version("a")).toBe(1);
    await target.lockd.release(await target.stage("a", newId()));
    expect(await target.version("a")).toBeGreaterThan(1_000_000);
    await until(async () => (await target.get("tc/leader")).json.leader_endpoint === self);
  });

  test("serves other servers during its drain", async (context) => {
    const settings = { self, "drain-grace": "10m", "shutdown-timeout": "0s" };
    const { lockd, get, stop, stage, said } = await alone(context, settings);
    const lease = await stage("a", newId());
    const stopped = stop();
    await until(() => said("shutdown.drain.begin").length > 0);
    expect((await get("tc/leader")).json.leader_endpoint).toBe(self);
    expect(await lockd.release(lease)).toEqual({ released: true });
    await stopped;
  });

  test("as a standby, serves membership calls but not votes", async (context) => {
    const fleet = new Fleet(context);
    const owner = await fleet.start({ self });
    const standby = await fleet.start({ self: "http://127.0.0.1:2" });
    const list = await call(`${standby.url}/v1/tc/cluster/list`);
    expect(list.json.endpoints).toEqual(["http://127.0.0.1:2"]);
    const standing = () => call(`${standby.url}/v1/tc/standing`, { body: "" });
    expect(await standing()).toMatchObject(refused(503, "node_passive"));
    const { storeId } = await owner.lockd.islands.standing({});
    await owner.stop();
    await until(async () => expect((await standing()).json.store_id).toBe(storeId));
    const decision = JSON.stringify({ txn_id: newId(), state: "commit" });
    expect((await call(`${standby.url}/v1/txn/decide`, { body: decision })).status).toBe(200);
    // Servers that share only a store never call each other.
    expect(standby.logs.filter(({ event }) => /silent|announce/.test(String(event)))).toEqual([]);
  });

  test("keeps its store's id unless that is copied or restored", async (context) => {
    const sites = await IslandSites.make(context, { count: 1 });
    const { directory } = sites.site(0);
    // A server that names no other needs no TC client bundle, even if its settings name one.
    rmSync(sites.site(0).tcBundle);
    const settings = { "tc-client-bundle": sites.site(0).tcBundle };
    async function storeId(isRestored = false): Promise<string> {
      const server = await sites.start(0, settings, { isRestored });
      return (await server.lockd.islands.standing({}).finally(server.stop)).storeId;
    }
    const first = await storeId();
    expect(await storeId()).toBe(first);
    const restored = await storeId(true);
    cpSync(`${directory}/store/lockd.db`, `${directory}/kept.db`);
    renameSync(`${directory}/kept.db`, `${directory}/store/lockd.db`);
    expect(new Set([first, restored, await storeId()]).size).toBe(3);
  });
});

describe("who may coordinate", () => {
  async function site(context: TestContext, settings: Settings) {
    const sites = await IslandSites.make(context, { count: 1 });
    const files = sites.site(0);
    rmSync(trustFileOf(files, files.ca));
    await sites.start(0, settings);
    const as = (bundle: string) => sites.client(0, bundle).cluster;
    const announce = (bundle: string) => as(bundle).announce({ selfEndpoint: files.url });
    return { ...files, as, announce };
  }

  test("nobody by default", async (context) => {
    const { as, tcBundle } = await site(context, {});
    await expect(as(tcBundle).leader({})).rejects.toMatchObject({ code: "tc_forbidden" });
  });

  test("the own CA if it is allowed, and only its servers are members", async (context) => {
    const at = await site(context, { "tc-allow-default-ca": "true" });
    expect(await at.as(at.tcBundle).leader({})).toMatchObject({ leaderEndpoint: at.url });
    await expect(at.announce(at.tcBundle)).rejects.toMatchObject({ code: "tc_forbidden" });
    expect((await at.announce(`${at.directory}/server.pem`)).endpoints).toEqual([at.url]);
  });

  test("everybody without the check, but a member needs a node id", async (context) => {
    const { announce, clientBundle } = await site(context, { "tc-disable-auth": "true" });
    const missing = { status: 403, code: "tc_cluster_identity_missing" };
    await expect(announce(clientBundle)).rejects.toMatchObject(missing);
  });
});

describe("joining", () => {
  test.each<[Settings, string]>([
    [{ "tc-join": "https://b" }, "--join needs --self"],
    [{ self, "tc-join": `${self},${self}/` }, `--join names ${self} twice`],
    [{ self, "tc-join": "https://b" }, "--join of other servers needs mTLS"],
    [{ self, "tc-join": "https://me:secret@b" }, "entry 1 of --join must be an http(s) URL with"],
    [{ "tc-fanout-multiplier": "fast" }, 'tc-fanout-multiplier "fast" must be a number'],
  ])("%j is a mistake", (settings, message) => {
    expect(() => nodeOptionsOf({ store: "mem://", ...settings })).toThrow(message);
  });

  test("settings have their other names, defaults and test hooks", () => {
    const env = { LOCKD_JOIN: "http://a:80/", LOCKD_TEST_TC_LEASE_TTL: "1s" };
    const fanOut = { "tc-fanout-timeout": "-1s", "tc-fanout-multiplier": "1" };
    const settings = { store: "mem://", self: "http://a:80", ...fanOut };
    expect(nodeOptionsOf(settings, { env }).island).toMatchObject({
      join: ["http://a:80"],
      fanOut: { timeoutMs: 5_000, multiplier: 2 },
      leaseMs: undefined,
    });
    expect(nodeOptionsOf(settings, { env: { ...env, LOCKD_TEST: "1" } }).island?.leaseMs).toBe(
      1_000,
    );
  });

  test("needs a TC client bundle, a node id and somebody who serves", async (context) => {
    const sites = await IslandSites.make(context, { count: 2 });
    const own = sites.site(0);
    const other = sites.site(1);
    const error = await sites
      .start(0, { "tc-join": other.url, "tc-fanout-timeout": "10m" })
      .catch((thrown) => thrown);
    expect(error.message).toMatch(/tc join preflight failed: .*ECONNREFUSED/);
    expect(exitCodeOf(error)).toBe(8);
    writeFileSync(`${other.directory}/server.pem`, (await own.ca.server({ uris: [] })).pem);
    await expect(sites.start(1)).rejects.toThrow("needs a server certificate with a node id");
    rmSync(own.tcBundle);
    await expect(sites.start(0)).rejects.toThrow("--join needs a TC client bundle");
  });

  test("an island that is served without --self is warned of", async (context) => {
    const sites = await IslandSites.make(context, { count: 2 });
    const servers = await sites.startAll();
    await Promise.all(servers.map(({ stop }) => stop()));
    const { said } = await sites.start(0, { self: "", "tc-join": "" });
    await until(() => expect(said("tc.self.missing")).toHaveLength(1));
    expect(servers.flatMap((server) => server.said("tc.self.missing"))).toEqual([]);
  });

  test("trusts a single certificate, and can demand that it is a server's", async (context) => {
    const sites = await IslandSites.make(context, { count: 2, ownCas: true });
    const own = sites.site(0);
    const other = sites.site(1);
    const { pem, certificate } = await other.ca.server({ uris: [] });
    writeFileSync(`${other.directory}/server.pem`, pem);
    writeFileSync(trustFileOf(own, other.ca), String(certificate));
    await sites.start(1, { store: "mem://", "tc-join": "" });
    const joining = { store: "mem://", "tc-join": other.url, "tc-fanout-timeout": "10m" };
    await expect(sites.start(0, { ...joining, "tc-require-spiffe": "true" })).rejects.toThrow(
      "lacks a spiffe://lockd/server/ URI",
    );
    await sites.start(0, joining);
  });

  test("says which side lacks trust, blocks nobody, and heals at a reload", async (context) => {
    const sites = await IslandSites.make(context, { count: 2, ownCas: true });
    rmSync(trustFileOf(sites.site(0), sites.site(1).ca));
    const settings = { store: "mem://", "tc-fanout-timeout": "10m" };
    const launch = { env: { LOCKD_TEST_TC_LEASE_TTL: "500ms" } };
    const b = await sites.start(1, settings, launch);
    const a = await sites.start(0, settings, launch);
    const refusal = (server: typeof a) => String(server.said("tc.peer.refused")[0]?.error);
    await until(() => expect(refusal(a)).toContain("this server does not trust that server's CA"));
    await until(() => expect(refusal(b)).toContain("that server does not trust the CA of"));
    trust(a, b.ca);
    for (const server of [a, b]) server.certificates?.reload();
    await until(async () => (await a.lockd.cluster.members({})).endpoints.length === 2);
    expect([a, b].flatMap(({ said }) => said("lockd.connguard.blocked"))).toEqual([]);
  });
});

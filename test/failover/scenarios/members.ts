/** The list of live servers, and the registry of endpoints that they all share. */
import assert from "node:assert/strict";
import type { Server } from "../harness/server.ts";
import { Disturbed, type Stage } from "../stage.ts";

async function lists(at: Server, member: Server): Promise<boolean> {
  return (await at.lockd.cluster.members({})).endpoints.includes(member.url);
}

async function untilUnlisted({ cluster }: Stage, member: Server): Promise<void> {
  for (const at of cluster.running) {
    await cluster.until(
      `${at.name} to drop ${member.name}`,
      async () => !(await lists(at, member)),
    );
  }
}

/** Returns a function that lists what the leader has logged about the member since this call. */
function watchEvents({ leader }: Stage, member: Server): () => string[] {
  const start = leader.server.log().length;
  return () => {
    const lines = leader.server.log().slice(start).split("\n");
    const about = lines.filter((line) => line.includes(`"endpoint":"${member.url}"`));
    return about.flatMap((line) => /tc\.cluster\.member\.(left|expired)/.exec(line)?.[1] ?? []);
  };
}

export async function memberEnds(stage: Stage, how: "kill" | "stop"): Promise<void> {
  const member = await stage.cluster.owner(stage.follower);
  const events = watchEvents(stage, member);
  await member[how]();
  await untilUnlisted(stage, member);
  const event = await stage.cluster.until("a log event", () => events().at(-1) ?? false);
  // A server that stops waits only two seconds for the others to take note.
  if (how === "stop" && event !== "left") throw new Disturbed("the stop was not announced");
  assert.equal(event, how === "stop" ? "left" : "expired");
}

export async function registryWithMemberDown(stage: Stage): Promise<void> {
  const { cluster, leader } = stage;
  const registry = cluster.client(leader.server.url, leader.server.bundle).cluster;
  // No transaction names these backends, so nothing is ever sent to their endpoint.
  const pair = () => ({ backendHash: stage.newId(), endpoint: leader.server.url });
  const old = pair();
  const fresh = pair();
  const expectEverywhere = async (expected: typeof old): Promise<void> => {
    for (const { name, lockd } of cluster.running) {
      const hashes = (await lockd.cluster.registry({})).backends.map((one) => one.backendHash);
      const found = hashes.filter((hash) => stage.txnIds.has(hash));
      assert.deepEqual({ name, found }, { name, found: [expected.backendHash] });
    }
  };
  await cluster.until("a registration", () => registry.register(old));
  const member = await cluster.owner(stage.follower);
  await member.kill();
  try {
    await stage.refusal("tc_rm_replication_failed", () => registry.register(fresh));
    await stage.refusal("tc_rm_replication_failed", () => registry.unregister(old));
  } catch (cause) {
    if (await lists(leader.server, member)) throw cause;
    throw new Disturbed("the membership ended too soon", { cause });
  }
  await expectEverywhere(old);

  await untilUnlisted(stage, member);
  await cluster.until("a registration without the member", () => registry.register(fresh));
  await cluster.restore();
  await cluster.until("a registration with the member", () => registry.register(fresh));
  await cluster.until("the end of a registration", () => registry.unregister(old));
  await expectEverywhere(fresh);
}

export async function leaderLeaves(stage: Stage): Promise<void> {
  const { cluster } = stage;
  const { server: leaver } = stage.leader;
  const rest = cluster.servers.filter((server) => server !== leaver);
  const peer = await cluster.owner(stage.follower);
  const asLeaver = (at: Server) => cluster.client(at.url, leaver.bundle).cluster;
  const own = asLeaver(leaver);

  // Another server only drops it from its own list, until the next announcement.
  assert(!(await asLeaver(peer).leave({})).endpoints.includes(leaver.url));
  assert(await lists(leaver, leaver));
  cluster.network.cut(leaver, peer, "reset");
  await stage.refusal("tc_cluster_unavailable", () => own.leave({}));
  await cluster.restore();

  await cluster.until("the leave", () => own.leave({}));
  for (const at of cluster.servers) assert(!(await lists(at, leaver)), `${at.name} lists it`);
  await stage.refusal("tc_unavailable", () => own.leader({}));
  await stage.nextLeader(rest);
  // The others still announce themselves to it, which must not bring it back.
  const lastHeard = async () => (await leaver.lockd.cluster.members({})).updatedAtMs;
  const before = await lastHeard();
  await cluster.until("an announcement", async () => (await lastHeard()) !== before);
  for (const at of cluster.servers) assert(!(await lists(at, leaver)), `${at.name} lists it again`);
  await own.announce({ selfEndpoint: leaver.url });
}

/** The tools `lock` and `unlock`. A lock is a lease on the key of its name. */
import type { Agent, Holding } from "./agent.ts";
import { quoted, quotingNote, Refusal, timeText } from "./results.ts";

/** Only the store knows whether two spellings are one key, so a lock is found by its lease. */
function describe({ lockd, signal }: Agent, name: string) {
  return lockd.describe(name, { signal });
}

export async function lock(agent: Agent, name: string, why: string, waitMs: number) {
  const { lockd, holdings, ttlMs, signal } = agent;
  const before = await describe(agent, name);
  const own = holdings.find(before.leaseId);
  if (own !== undefined) return `You hold ${own.label} already, as ${quoted(before.owner ?? "")}.`;
  // Every command that names the holder of a key then shows the reason too.
  const options = { owner: `${agent.owner}: ${why}`, ttlMs, waitMs, signal, autoKeepAlive: true };
  const result = await lockd.tryAcquire(name, options);
  if (!result.acquired) {
    const held = `${quoted(name)} is held by ${await holderText(agent, name, result.holder.owner)}`;
    throw new Refusal(`Not locked: ${held}. Try later, or give wait_seconds.\n${quotingNote}`);
  }
  const { lease } = result;
  const holding: Holding = {
    id: lease.leaseId,
    label: `the lock ${quoted(lease.key)}`,
    isOverdue: () => lease.signal.aborted,
    renew: (timeoutMs) => lease.keepAlive({ timeoutMs }),
    giveBack: () => lease.close(),
  };
  await holdings.add(holding, signal);
  return `You hold ${holding.label}, with fencing token ${lease.fencingToken}, until you unlock.`;
}

/** Only the overview has the start of a lease. Without it, the refusal still names the holder. */
async function holderText(agent: Agent, name: string, owner: string | undefined) {
  const { lockd, signal } = agent;
  if (owner === undefined) return "somebody else";
  const { leaseId } = await describe(agent, name);
  const request = { namespaces: [lockd.namespace], filter: owner.slice(0, 200) };
  const seen = await lockd.observation.overview(request, { signal }).catch(() => undefined);
  const lease = seen?.leases.find((one) => one.leaseId === leaseId);
  return quoted(owner) + (lease ? ` since ${timeText(lease.acquiredAtUnix)}` : "");
}

export async function unlock(agent: Agent, name: string): Promise<string> {
  const own = agent.holdings.find((await describe(agent, name)).leaseId);
  if (!own) throw new Refusal(`You hold no lock ${quoted(name)}. See yours with overview.`);
  agent.holdings.held.delete(own);
  await own.giveBack();
  return `You have released ${own.label}.`;
}

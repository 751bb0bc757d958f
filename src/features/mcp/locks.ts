/** The tools `lock` and `unlock`. A lock is a lease on the key of its name. */
import type { Agent, Holding } from "./agent.ts";
import { quoted, quotingNote, Refusal, timeText } from "./results.ts";
import { allowedWaitMs, waitLimitText } from "./time-limits.ts";

const labelOf = (name: string): string => `the lock ${quoted(name)}`;

/** Only the store knows whether two spellings are one key. */
export async function ownLock({ lockd, holdings, signal }: Agent, name: string) {
  const named = holdings.find(labelOf(name));
  return named ?? holdings.find((await lockd.describe(name, { signal })).leaseId);
}

export async function lock(agent: Agent, name: string, why: string, waitMs: number) {
  const { taking } = agent.holdings;
  // The later call would wait for its own agent.
  if (taking.has(name)) throw new Refusal(`Another call of yours is taking ${labelOf(name)}.`);
  taking.add(name);
  return await take(agent, name, why, waitMs).finally(() => taking.delete(name));
}

async function take(agent: Agent, name: string, why: string, waitMs: number): Promise<string> {
  const { lockd, holdings, ttlMs, signal } = agent;
  const own = await ownLock(agent, name);
  if (own?.why === why) return `You hold ${own.label} already.`;
  if (own !== undefined) {
    const held = `${own.label} is held in your session for ${quoted(own.why ?? "")}`;
    const advice = "Unless you took it yourself, do not use or unlock it, and try again later";
    throw new Refusal(`Refused: ${held}. ${advice}.\n${quotingNote}`);
  }
  holdings.requireRoom();
  // Every command that names the holder of a key then shows the reason too.
  const options = {
    owner: `${agent.owner}: ${why}`,
    ttlMs,
    waitMs: allowedWaitMs(agent, waitMs),
    signal,
    autoKeepAlive: true,
  };
  const result = await lockd.tryAcquire(name, options);
  if (waitMs > 0) await holdings.check({ signal });
  if (!result.acquired) {
    const held = `${quoted(name)} is held by ${await holderText(agent, name, result.holder.owner)}`;
    const advice = waitMs > 0 ? "Try again later" : "Try again later, or give wait_seconds";
    throw new Refusal(`Refused: ${held}. ${advice}.${waitLimitText(waitMs)}\n${quotingNote}`);
  }
  const { lease } = result;
  const holding: Holding = {
    id: lease.leaseId,
    label: labelOf(lease.key),
    why,
    isOverdue: () => lease.signal.aborted,
    renew: (call) => lease.keepAlive(call),
    giveBack: () => lease.close(),
  };
  await holdings.add(holding, signal);
  return `You hold ${holding.label}, with fencing token ${lease.fencingToken}, until you unlock.`;
}

/** Only the overview has the start of a lease. Without it, the refusal still names the holder. */
async function holderText({ lockd, signal }: Agent, name: string, owner: string | undefined) {
  if (owner === undefined) return "somebody else";
  const { leaseId } = await lockd.describe(name, { signal });
  const request = { namespaces: [lockd.namespace], filter: owner.slice(0, 200) };
  const seen = await lockd.observation.overview(request, { signal }).catch(() => undefined);
  const lease = seen?.leases.find((one) => one.leaseId === leaseId);
  return quoted(owner) + (lease ? ` since ${timeText(lease.acquiredAtUnix)}` : "");
}

export async function unlock(agent: Agent, { name }: { name: string }): Promise<string> {
  const own = await ownLock(agent, name);
  if (!own) throw new Refusal(`You hold no lock ${quoted(name)}. See yours with overview.`);
  // A call that is out of time has told the agent that it still holds the lock.
  agent.signal.throwIfAborted();
  agent.holdings.held.delete(own);
  const isFailed = await own.giveBack().catch(() => true);
  const delay = isFailed ? " The store did not confirm that, so others may wait a while." : "";
  return `You have released ${own.label}.${delay}`;
}

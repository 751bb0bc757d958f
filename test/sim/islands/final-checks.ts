/**
 * The checks after the faults have ended: everything settles, the sums are right, nothing is left.
 */

import { messagePrefix } from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import { votePrefix } from "../../../src/features/islands/engine/consensus/vote-records.ts";
import { isAlone } from "../../../src/features/islands/engine/consensus/voters.ts";
import { accounts, type Clients } from "./clients.ts";
import type { Director } from "./director.ts";
import type { Operator } from "./operator.ts";
import { described } from "./oracle.ts";
import type { Server } from "./server.ts";
import type { Stage } from "./stage.ts";
import { entriesOf, type Part, type Transfer } from "./transfer.ts";

/** Milliseconds: more than leases, memberships, wrong clocks and a short retention add up to. */
const restMsMax = 400_000;

/** What an island holds: amounts by "<account> <transaction>" and by message id. */
interface Holdings {
  readonly amounts: Map<string, number>;
  readonly receipts: Set<string>;
}

/** With `recovers`, the operator runs `lockd tc recover` if the voters cannot go on. */
export async function settleDown({ stage, operator, departures }: Director, recovers: boolean) {
  const { scheduler, oracle } = stage;
  const untilMs = scheduler.now + restMsMax;
  const problems = () =>
    stage.servers
      .filter(({ isGone, returns }) => !isGone || returns)
      .flatMap((server) => problemsOf(stage, operator, server));
  while (problems().length > 0 && scheduler.now < untilMs) {
    await scheduler.sleep(5_000);
    const one = stage.rng.pick(departures.staying);
    if (recovers && operator.configOf(one)?.recoveredAt === undefined) await operator.recover(one);
    await departures.removeGone(one);
    for (const server of stage.members) if (server.isLeaving) await departures.leave(server, 1);
    for (const server of stage.living) {
      if (server.disk.acceptorState?.config === undefined) await operator.unlistAbsent(server);
      await operator.resolveForgotten(server);
    }
  }
  for (const text of problems()) oracle.violate("progress", "", text);
}

function problemsOf(stage: Stage, operator: Operator, server: Server): readonly string[] {
  const { name, disk } = server;
  const config = disk.acceptorState?.config;
  if (config === undefined || !server.isServing) return [`${name} belongs to no cluster`];
  const peers = stage.clusterOf(server);
  const problems: string[] = [];
  // Two clusters that have each admitted an island stay apart.
  const isSettled =
    (!isAlone(config) || server.isApart || stage.members.length === 1) &&
    server.isLeaving === server.isApart &&
    peers.map((peer) => peer.name).join() === config.islands.toSorted().join() &&
    config.epoch === operator.configOf(server)?.epoch &&
    config.voters.every((voter) => operator.diskOf(voter, config) !== undefined);
  if (!isSettled) problems.push(`${name} stays in ${described(config)}`);
  for (const { txnId, state } of disk.records.values()) {
    problems.push(`${name} keeps ${txnId} as ${state}`);
  }
  const forgets = stage.layout.retentionSeconds * 1000 < restMsMax;
  const [vote] = forgets ? disk.truth.objects(votePrefix) : [];
  if (vote !== undefined) problems.push(`${name} never forgets ${vote.name}`);
  return problems;
}

/** A transfer over all islands of each cluster commits. */
export async function probe(stage: Stage, clients: Clients): Promise<void> {
  const untilMs = stage.scheduler.now + restMsMax;
  for (const server of stage.living.filter((one) => stage.clusterOf(one)[0] === one)) {
    const commits = async (): Promise<boolean> => {
      const transfer = clients.begin();
      for (const peer of stage.clusterOf(server)) {
        if (!(await transfer.enter(peer, `probe-${transfer.txnId}`, 0))) return false;
      }
      return (await transfer.decide(server, "commit")) === "commit";
    };
    while (!(await commits())) {
      if (stage.scheduler.now > untilMs) {
        stage.oracle.violate("progress", server.name, "nothing commits any more");
        return;
      }
      await stage.scheduler.sleep(10_000);
    }
  }
}

/** Every participant has applied its transaction's outcome, and so the sum is still zero. */
export async function audit(stage: Stage, transfers: readonly Transfer[]): Promise<void> {
  const { oracle } = stage;
  const isCommitted = ({ txnId }: Transfer): boolean => oracle.outcomeOf(txnId) === "commit";
  const taken = transfers.filter(isCommitted).flatMap(({ parts }) => parts);
  const takings = (messageId: string): number =>
    taken.filter((part) => part.kind === "taken" && part.messageId === messageId).length;
  let sum = 0;
  for (const server of stage.living) {
    const { amounts, receipts } = await holdingsOf(server);
    for (const amount of amounts.values()) sum += amount;
    const follows = (transfer: Transfer, part: Part): boolean => {
      const commits = isCommitted(transfer);
      if (part.kind === "entry") {
        const name = `${part.lease.key} ${transfer.txnId}`;
        if (!accounts.includes(part.lease.key)) return true;
        return amounts.has(name) === commits && receipts.has(name) === (commits && part.hasReceipt);
      }
      const isThere = amounts.has(part.messageId);
      const times = takings(part.messageId);
      if (part.kind === "sent") return times + Number(isThere) === Number(commits);
      return !(commits && isThere);
    };
    for (const transfer of transfers) {
      for (const part of transfer.parts) {
        const counts = part.server === server && part.losses === server.losses;
        if (!counts || follows(transfer, part)) continue;
        const outcome = oracle.outcomeOf(transfer.txnId);
        const text = `${outcome}, but not for the part "${part.kind}" on ${server.name}`;
        oracle.violate("one outcome", transfer.txnId, text);
      }
    }
  }
  const isWhole = stage.servers.every(({ losses }) => losses === 0);
  if (isWhole && sum !== 0) oracle.violate("the sum", "", `${sum} instead of 0`);
}

async function holdingsOf({ node, disk }: Server): Promise<Holdings> {
  const holdings: Holdings = { amounts: new Map(), receipts: new Set() };
  for (const key of accounts) {
    const state = await node.engine.get({ key, public: true }).catch(() => undefined);
    for (const [txnId, amount] of Object.entries(await entriesOf(state))) {
      holdings.amounts.set(`${key} ${txnId}`, amount);
    }
    if (state?.exists !== true) continue;
    const { attachments } = await node.engine.attachments.list({ key, public: true });
    for (const { name } of attachments) holdings.receipts.add(`${key} ${name}`);
  }
  for (const { name, bytes } of disk.truth.objects(messagePrefix)) {
    const { location: place } = decodeMessage(name, bytes).message.payload;
    const amount = place.kind === "inline" ? Number(Buffer.from(place.bytes)) : Number.NaN;
    holdings.amounts.set(name.slice(name.lastIndexOf("/") + 1), amount);
  }
  return holdings;
}

export async function closeAll(stage: Stage): Promise<void> {
  const open = new Set(stage.living);
  for (const server of open) void server.close().then(() => open.delete(server));
  await stage.until(() => open.size === 0, 30_000);
  // A call whose client has left may still wait for a slow write, and has its watchdog until then.
  if (!(await stage.until(() => stage.links.executing === 0, 30_000))) {
    stage.oracle.violate("progress", "", "a call does not end after closing");
  }
  // Closing does not wait for a witness that fails, whose read is tried a few more times.
  await stage.scheduler.sleep(400);
  for (const { name } of open) stage.oracle.violate("progress", name, "it does not close");
  for (const { name, node } of stage.living) {
    if (node.timers > 0)
      stage.oracle.violate("no timer left", name, `${node.timers} after closing`);
  }
}

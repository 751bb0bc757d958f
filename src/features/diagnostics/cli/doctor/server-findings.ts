/** Checks servers: reachability, version, clock, and which of them owns the store. */

import net from "node:net";
import path from "node:path";
import {
  awaitedDecider,
  deciderName,
  isPostgres,
  settleAdvice,
  takeOverAdvice,
} from "../../../../api/deciders.ts";
import { normalEndpoint } from "../../../../api/endpoints.ts";
import { errorEntry, errorRegistry, exitCodes } from "../../../../api/error-registry.ts";
import { LockdError } from "../../../../api/errors.ts";
import type { IslandsStatus } from "../../../../api/islands.ts";
import type { Lockd } from "../../../../api/lockd.ts";
import type { HaStatus, Overview } from "../../../../api/observation.ts";
import { repairCommand } from "../../../../api/revocations.ts";
import { type HealthProblem, healthOf } from "../../../../api/server-health.ts";
import type { TxnSummary } from "../../../../api/transactions.ts";
import { reasonOf } from "../../../../api/usage-error.ts";
import {
  type Finding,
  failFinding,
  okFinding,
  warnFinding,
} from "../../../../cli/output/finding.ts";
import { clockAdvice, clockProblem, leadOf } from "../../../../cli/store/store-clock.ts";
import { isLinkedSocket, socketName } from "../../../../embedded/owner-socket.ts";
import { usableSocketPath } from "../../../../platform/socket-path.ts";
import { plural, shellWord, spanText } from "../../../../platform/text.ts";
import { islandProblems, islandsSummary } from "../../../islands/entry.ts";
import { haStatusOf, isAboutStore } from "../server-status.ts";
import { statOf } from "./config-findings.ts";
import { islandVersionFindings, serverVersionFindings } from "./version-findings.ts";

/** Above this latency, lease requests are likely to take longer than the work they protect. */
const latencyMsWarn = 250;

const refusing = " cannot be used: ";

const hangUpCodes = new Set(["ECONNRESET", "EPIPE"]);

export interface ServerToCheck {
  readonly label: string;
  readonly lockd: Lockd;
  readonly version: string;
}

export interface ServerSample {
  readonly overview: Overview;
  readonly sentAtMs: number;
  readonly receivedAtMs: number;
}

export async function serverFindings(server: ServerToCheck): Promise<Finding[]> {
  const { label, lockd } = server;
  try {
    // Warm-up: the first request also connects, and the server may have to load its held leases.
    await lockd.observation.overview({ limit: 0 });
    const sentAtMs = Date.now();
    const overview = await lockd.observation.overview({ limit: 0 });
    const found = sampleFindings(label, { overview, sentAtMs, receivedAtMs: Date.now() });
    // The overview has only the first transactions, and those in doubt may come after them.
    if (overview.moreTransactions) found.push(...(await inDoubtFindings(lockd)));
    const { version, role } = await ownFindings(server);
    return [...found, ...version, ...role, ...(await clusterFindings(server))];
  } catch (error) {
    const code = error instanceof LockdError ? error.code : "";
    if (code === "namespace_forbidden") {
      const { version, role } = await ownFindings(server);
      return [errorFinding(label, error), ...version, ...role, ...(await clusterFindings(server))];
    }
    if (!isAboutStore(error)) return [errorFinding(label, error)];
    const { version, role } = await ownFindings(server);
    return [...(role.length > 0 ? role : [errorFinding(label, error)]), ...version];
  }
}

/**
 * Requests the server's own role and version, because a standby refuses the overview or forwards it
 * to the owner.
 */
async function ownFindings({ label, lockd, version }: ServerToCheck) {
  const ha = await haStatusOf(lockd);
  return {
    version: serverVersionFindings(label, version, ha?.version),
    role: ha ? roleFinding(label, ha) : [],
  };
}

/** Reports that commands name only standbys. `statuses` has an entry for each of `labels`. */
export function unnamedOwnerFindings(
  labels: readonly string[],
  statuses: readonly (Partial<HaStatus> | undefined)[],
): Finding[] {
  const { owner, mode } = statuses.find((status) => status?.owner !== undefined) ?? {};
  if (owner === undefined || statuses.some((status) => status?.active !== false)) return [];
  const servers = shellWord([...labels, normalEndpoint(owner) ?? "OWNER"].join());
  const text = `commands name only standbys, and not the owner ${owner}`;
  const fix = `use --server ${servers}, or save that with lockd context set --server`;
  // In this mode a standby forwards calls, so they work while it runs.
  return [(mode === "concurrent" ? warnFinding : failFinding)("server role", text, fix)];
}

async function clusterFindings({ label, lockd, version }: ServerToCheck): Promise<Finding[]> {
  const status = await lockd.islands.status({}).catch(() => undefined);
  if (status === undefined) return [];
  return [...islandFindings(label, status), ...islandVersionFindings(status, version)];
}

/** Returns no findings for a store that is not an island. */
function islandFindings(label: string, status: IslandsStatus): Finding[] {
  const problems = islandProblems(status).map(({ blocks, text, fix }) =>
    (blocks ? failFinding : warnFinding)("islands", `${label}: ${text}`, fix),
  );
  const works =
    status.selfEndpoint !== undefined && problems.every(({ level }) => level !== "fail");
  return works
    ? [okFinding("islands", `${label}: ${islandsSummary(status)}`), ...problems]
    : problems;
}

/** Returns no findings for the owner of a local directory that works, which is the usual case. */
export function roleFinding(label: string, ha: Partial<HaStatus>): Finding[] {
  const problems = healthOf({ ha }).problems.map((one) => healthFinding(label, one));
  if (!ha.active || ha.frame === undefined) return problems;
  return [okFinding("server role", `${label} owns the log, at frame ${ha.frame}`), ...problems];
}

function healthFinding(label: string, { kind, level, text, fix }: HealthProblem): Finding {
  const name = { store: "server store", role: "server role", drain: "server" }[kind];
  return { name, level, text: `${label} ${text}`, ...(level !== "ok" && { fix }) };
}

/** True for the finding about a server that is there, but does not accept this client. */
export function isRefusalFinding({ level, name, text }: Finding): boolean {
  return level === "fail" && (name === "server version" || text.includes(refusing));
}

export function errorFinding(label: string, error: unknown): Finding {
  const code = error instanceof LockdError ? error.code : "";
  if (code === "namespace_forbidden") {
    return okFinding("server", `${label} responds; this bundle may not read its clock`);
  }
  if (reasonOf(error).includes(repairCommand)) {
    return failFinding("server", `${label}: ${reasonOf(error)}`, repairCommand);
  }
  const entry = errorEntry(code);
  if (code === "server_too_old") {
    return failFinding("server version", reasonOf(error), errorRegistry[code].next);
  }
  if (entry?.exit === exitCodes.denied) {
    const bundleFix = reasonOf(error).includes("no client bundle found")
      ? "copy a client bundle from the server's machine, and name it with --bundle"
      : "lockd auth verify client --in BUNDLE, here and on the server";
    const isWrongName = reasonOf(error).includes("--server-name");
    const tlsFix = isWrongName ? "correct the address, or give --server-name" : bundleFix;
    const fix = code === "tls_fatal" ? tlsFix : entry.next;
    return failFinding("server", `${label}${refusing}${reasonOf(error)}`, fix);
  }
  // A process listens on that port, so the advice to start a server would be wrong.
  if (
    error instanceof LockdError &&
    hangUpCodes.has((error.cause as NodeJS.ErrnoException | undefined)?.code ?? "")
  ) {
    const fix =
      "see the server's log; if it blocks this address, stop the client here whose handshakes " +
      "fail, and wait (5 minutes by default)";
    return failFinding("server", `${label} hangs up: ${reasonOf(error)}`, fix);
  }
  const fix = "start it (lockd serve), or correct the address; lockd config show says its source";
  return failFinding("server", `${label} does not respond: ${reasonOf(error)}`, fix);
}

export function sampleFindings(label: string, sample: ServerSample): Finding[] {
  const { overview, sentAtMs, receivedAtMs } = sample;
  const tripMs = receivedAtMs - sentAtMs;
  const findings = [
    tripMs > latencyMsWarn
      ? warnFinding("server", `${label} takes ${tripMs} ms`, "look for load, or a slow network")
      : okFinding("server", `${label} responds in ${tripMs} ms, up ${spanText(overview.uptimeMs)}`),
    clockFinding(label, sample),
  ];
  // The role and the store are reported by `roleFinding`: `overview.ha` may be another server's.
  const { problems } = healthOf({ ...overview, ha: undefined });
  findings.push(...problems.map((one) => healthFinding(label, one)));
  for (const { part, code, detail } of overview.trouble) {
    const fix = detail.includes(repairCommand) ? repairCommand : "see its log";
    findings.push(failFinding("server", `${label}: ${part}: ${code}: ${detail}`, fix));
  }
  if (!overview.moreTransactions) findings.push(...preparedFindings(overview.transactions));
  return findings;
}

/** Lists the transactions in doubt, and warns if it could not read them all. */
export async function inDoubtFindings(lockd: Lockd): Promise<Finding[]> {
  const unchecked = (why: string): Finding =>
    warnFinding("transactions", `not all were checked: ${why}`, "see lockd txn list --in-doubt");
  try {
    const { transactions, cursor } = await lockd.transactions.list({ inDoubt: true });
    const rest = cursor === undefined ? [] : [unchecked("too many are in doubt")];
    return [...preparedFindings(transactions), ...rest];
  } catch (error) {
    return [unchecked(reasonOf(error))];
  }
}

/** One warning for each database that transactions in doubt wait for. */
function preparedFindings(transactions: readonly TxnSummary[]): Finding[] {
  const waiting = Map.groupBy(transactions, (txn) => txn.inDoubt && awaitedDecider(txn));
  return [...waiting].flatMap(([decider, [first, ...others]]) => {
    if (!decider) return [];
    const more =
      others.length === 0 ? "" : `, as ${plural(others.length, "other does", "others do")}`;
    const text = `${first?.txnId} waits for ${deciderName(decider)} and holds its keys${more}`;
    const lastResort = "if the database is gone for good, lockd txn resolve --force";
    const ofCopy = isPostgres(decider) ? [`after an upgrade or a restore, ${takeOverAdvice}`] : [];
    const fix = [settleAdvice(decider), ...ofCopy, lastResort].join("; ");
    const database = { decider, fingerprint: first?.fingerprint };
    return { ...warnFinding("transactions", text, fix), database };
  });
}

function clockFinding(label: string, { overview, ...times }: ServerSample): Finding {
  const sample = { nowUnixMs: overview.nowUnixMs, ...times };
  const problem = clockProblem(sample);
  if (problem !== undefined)
    return warnFinding("server clock", `${label}: ${problem}`, clockAdvice);
  const leadMs = leadOf(sample);
  const side = leadMs < 0 ? "behind" : "ahead of";
  const text = `${label} is ${Math.round(Math.abs(leadMs))} ms ${side} this machine`;
  return okFinding("server clock", text);
}

const connectMsMax = 2_000;

/** The socket of a store directory, if any. A killed server leaves one on which nobody listens. */
export async function storeSocket(storeUrl: string) {
  const { parseStoreUrl } = await import("../../../../storage/store-url.ts");
  const parsed = parseStoreUrl(storeUrl);
  if (parsed.kind !== "disk") return undefined;
  const socketPath = path.join(parsed.directory, socketName);
  if (statOf(parsed.directory) === undefined) return undefined;
  const via = usableSocketPath(socketPath);
  if (via === undefined) return { socketPath, via, listens: false };
  if (statOf(socketPath)?.isSocket() !== true || isLinkedSocket(socketPath)) return undefined;
  return { socketPath, via, listens: await listens(via) };
}

export async function isListening(storeUrl: string): Promise<boolean> {
  return (await storeSocket(storeUrl))?.listens === true;
}

function listens(socketPath: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = net.connect({ path: socketPath, timeout: connectMsMax });
    const end = (result: boolean) => (): void => {
      socket.destroy();
      resolve(result);
    };
    socket.on("connect", end(true)).on("error", end(false)).on("timeout", end(true));
  });
}

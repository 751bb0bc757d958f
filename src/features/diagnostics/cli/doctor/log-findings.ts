/** Checks a store that is a shared log, and the server that owns it. */

import { reasonOf } from "../../../../api/usage-error.ts";
import {
  type Finding,
  failFinding,
  okFinding,
  warnFinding,
} from "../../../../cli/output/finding.ts";
import { checkKeys } from "../../../encryption/entry.ts";
import type { LogInfo } from "../../../shared-log/entry.ts";
import { type CheckedStore, verifyStoreAndTransactions } from "../../embedded/verify-store.ts";
import type { StoreReport } from "../../storage/verify.ts";
import { statOf } from "./config-findings.ts";
import { isListening, isRefusalFinding } from "./server-findings.ts";
import {
  checkFindings,
  logDirectoryFindings,
  missingDirectoryFinding,
  payloadFindings,
} from "./store-findings.ts";

/** Gives the findings about the server at an endpoint. */
type CheckServer = (endpoint: string) => Promise<Finding[]>;

export async function logFindings(
  target: CheckedStore,
  checkServer: CheckServer,
): Promise<Finding[]> {
  const url = (await import("../../../../storage/store-url.ts")).parseStoreUrl(target.store);
  if (url.kind !== "disk") return contentFindings(target, checkServer);
  if (statOf(url.directory) === undefined) return [await missingDirectoryFinding(url.directory)];
  const ofDirectory = await logDirectoryFindings(url.directory);
  return [...ofDirectory, ...(await contentFindings(target, checkServer))];
}

async function contentFindings(target: CheckedStore, checkServer: CheckServer): Promise<Finding[]> {
  const { store, encryption } = target;
  let report: StoreReport;
  try {
    report = await verifyStoreAndTransactions(target);
  } catch (error) {
    return [failFinding("store", reasonOf(error), "see lockd verify store --help")];
  }
  const { log, hint } = report;
  if (log === undefined) return checkFindings(store, report.checks);
  const isServed = log.owner?.alive === true;
  const access = { log: target.log, isServed, isListening };
  // Without its keys, every check of what is stored would only repeat that.
  const { findings: keys, opens } = await checkKeys(store, encryption, access);
  const checks = report.checks.filter(
    ({ name }) => opens || !/^(Crypto|StoredTransactions)/.test(name),
  );
  const replication = checks.find(({ name }) => name === "Replication")?.info;
  const state =
    log.frame === 0 ? "is empty; the first command creates it" : `is at frame ${log.frame}`;
  return [
    okFinding("store", `the shared log ${report.store} ${state}`),
    ...(hint === undefined ? [] : [okFinding("store", `note: ${hint}`)]),
    ...(replication === undefined ? [] : [okFinding("replication", replication)]),
    ...keys,
    ...checkFindings(store, checks),
    ...(opens && report.passed && !isServed && log.frame > 0 ? await payloadFindings(target) : []),
    ...(await ownerFindings(log, checkServer)),
  ];
}

/**
 * Checks the log's owner. One reachable endpoint is enough, because a server also publishes
 * endpoints that only its own machine can reach.
 */
export async function ownerFindings(
  { owner }: LogInfo,
  checkServer: CheckServer,
): Promise<Finding[]> {
  const name = "owner";
  if (owner === undefined) return [okFinding(name, "no server; commands write the log themselves")];
  const { node, endpoints, alive } = owner;
  if (!alive) {
    const text = `${node} ended without giving the log up, and no server has taken over`;
    return [warnFinding(name, text, "start it again if it should run; commands work without it")];
  }
  if (endpoints.length === 0) {
    const text = `${node} has the store to itself, and takes no calls`;
    return [warnFinding(name, text, "wait for that restore or encrypt to end")];
  }
  const results = await Promise.all(endpoints.map(checkServer));
  const reached = results.find(([first]) => first?.level !== "fail");
  if (reached !== undefined)
    return [okFinding(name, `${node}; commands go through it`), ...reached];
  const refusal = results.flat().find(isRefusalFinding);
  if (refusal !== undefined)
    return [okFinding(name, `${node}; commands have to go through it`), refusal];
  const text = `${node} owns the log and cannot be reached, so commands here fail`;
  const fix =
    "if it was just killed, wait for its lease to end; else give it a --self that this " +
    "machine reaches, or name it with --server";
  return [failFinding(name, text, fix), ...results.flat()];
}

/** Checks a store that is a shared log, and the server that owns it. */

import { reasonOf } from "../../api/usage-error.ts";
import { type CheckedStore, verifiedStore } from "../../client/admin/verify-store.ts";
import type { LogFacts } from "../../storage/log/stored-log.ts";
import type { StoreReport } from "../../storage/verify.ts";
import { statOf } from "./config-findings.ts";
import { encryptionFindings, isLockedOut } from "./encryption-findings.ts";
import { type Finding, failed, fine, warned } from "./finding.ts";
import { isRefusalFinding } from "./server-findings.ts";
import {
  checkFindings,
  logDirectoryFindings,
  notThereYet,
  payloadFindings,
} from "./store-findings.ts";

/** Gives the findings about the server at an endpoint. */
type AskServer = (endpoint: string) => Promise<Finding[]>;

export async function logFindings(target: CheckedStore, askServer: AskServer): Promise<Finding[]> {
  const url = (await import("../../storage/store-url.ts")).parseStoreUrl(target.store);
  if (url.kind !== "disk") return contentFindings(target, askServer);
  if (statOf(url.directory) === undefined) return [await notThereYet(url.directory)];
  const ofDirectory = await logDirectoryFindings(url.directory);
  return [...ofDirectory, ...(await contentFindings(target, askServer))];
}

async function contentFindings(target: CheckedStore, askServer: AskServer): Promise<Finding[]> {
  const { store, encryption } = target;
  let report: StoreReport;
  try {
    report = await verifiedStore(target);
  } catch (error) {
    return [failed("store", reasonOf(error), "see lockd verify store --help")];
  }
  const { log, hint } = report;
  if (log === undefined) return checkFindings(store, report.checks);
  const isServed = log.owner?.alive === true;
  const keys = await encryptionFindings(store, encryption, { log: target.log, isServed });
  // Without its keys, every check of what is stored would only repeat that.
  const opens = !keys.some(isLockedOut);
  const checks = report.checks.filter(
    ({ name }) => opens || !/^(Crypto|StoredTransactions)/.test(name),
  );
  const state =
    log.frame === 0 ? "is empty; the first command founds it" : `is at frame ${log.frame}`;
  return [
    fine("store", `the shared log ${report.store} ${state}`),
    ...(hint === undefined ? [] : [fine("store", `note: ${hint}`)]),
    ...keys,
    ...checkFindings(store, checks),
    ...(opens && report.passed && !isServed && log.frame > 0 ? await payloadFindings(target) : []),
    ...(await ownerFindings(log, askServer)),
  ];
}

/**
 * Checks the log's owner. One reachable endpoint is enough, because a server also publishes
 * endpoints that only its own machine can reach.
 */
export async function ownerFindings({ owner }: LogFacts, askServer: AskServer): Promise<Finding[]> {
  const name = "owner";
  if (owner === undefined) return [fine(name, "no server; commands write the log themselves")];
  const { node, endpoints, alive } = owner;
  if (!alive) {
    const text = `${node} ended without giving the log up, and no server has taken over`;
    return [warned(name, text, "start it again if it should run; commands work without it")];
  }
  if (endpoints.length === 0) {
    const text = `${node} has the store to itself, and takes no calls`;
    return [warned(name, text, "wait for that restore or encrypt to end")];
  }
  const answers = await Promise.all(endpoints.map(askServer));
  const reached = answers.find(([first]) => first?.level !== "fail");
  if (reached !== undefined) return [fine(name, `${node}; commands go through it`), ...reached];
  const refusal = answers.flat().find(isRefusalFinding);
  if (refusal !== undefined)
    return [fine(name, `${node}; commands have to go through it`), refusal];
  const text = `${node} owns the log and cannot be reached, so commands here fail`;
  const fix =
    "if it was just killed, wait for its lease to end; else give it a --self that this " +
    "machine reaches, or name it with --server";
  return [failed(name, text, fix), ...answers.flat()];
}

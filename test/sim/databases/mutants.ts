/** Each rule of the protocol, taken away in a copy of the source or in the database's adapter. */

import path from "node:path";
import type { Rule } from "../../model/databases/rules.ts";
import type { Patch, Sources } from "../patched-source.ts";
import type { Neglect, Plan, Role } from "./stage.ts";
import type { Troubles } from "./troubles.ts";

export const databaseSources: Sources = {
  folder: path.join(import.meta.dirname, "../../../src"),
  roots: ["engine/engine", "features/sql/client/database", "client/consumers/consumer-group"],
  isCopied: (file) =>
    /^engine\/((core-)?engine$|transactions\/)/.test(file) ||
    /^(client\/txn\/running-|features\/sql\/client\/)/.test(file) ||
    file.startsWith("features/islands/engine/commit/") ||
    /^client\/(consumers\/consumer-(group|worker)|queue\/subscription)$/.test(file),
};

export interface DatabaseMutant {
  readonly patches?: readonly Patch[];
  readonly neglect?: Neglect;
  /** The faults and programs under which it shows soonest. */
  readonly plan: Plan;
  /** Seeds that have shown it, and are tried first. */
  readonly hints?: readonly number[];
}

const sql = "features/sql/client/sql-transaction";
const participants = "features/sql/client/participants";
const recovery = "features/sql/client/recovery";
const running = "client/txn/running-transaction";
const decide = "engine/transactions/decide/decide-txn";
const applier = "engine/transactions/apply/participant-applier";

function plan(
  focus: readonly string[],
  enabled: Troubles["enabled"],
  rates: Troubles["rates"] = new Map(),
): Troubles {
  return { focus, enabled, rates };
}

const lostResponses = new Map([["sql-response-lost", 0.03]] as const);
const lateRequests = new Map([["sql-request-late", 0.03]] as const);

const frozenAfter = (...steps: string[]) => plan(steps, ["program-frozen"]);
const killedAfter = (...steps: string[]) => plan(steps, ["program-killed"]);
const crashAfter = (...steps: string[]) => plan(steps, ["database-crashed"]);
const misled = plan(["commit", "decide pending"], ["program-frozen", "pool-misled"]);

const shop = (stores: Role["stores"], further: Role["further"]): Role => ({
  decider: "shop",
  stores,
  further,
});

const oneStore = shop(["east"], []);
const twoStores = shop(["east", "west"], []);
const oneFurther = shop(["east"], ["stock"]);
const twoFurther = shop(["east"], ["stock", "ledger"]);

/**
 * The response to a `COMMIT` is lost. Before its program looks the outcome up, another one finishes
 * the participants that it can reach, and deletes their rows. Random faults and roles combine like
 * this in too few seeds.
 */
const overtaken = (unsure: Role, recovering: Role, ...laterSteps: string[]): Plan => ({
  ...plan(["commit"], [], lostResponses),
  roles: [unsure, recovering],
  freezesAfter: ["commit fails", ...laterSteps],
});

/** The same with programs that restart, because they look for left-over rows at their start. */
const overtakenByRestart: Plan = {
  ...plan(["commit", "forget", "list"], ["program-killed"], lostResponses),
  roles: [twoStores, oneStore, oneStore],
  freezesAfter: ["commit fails"],
};

/** Conditions on a row's id, as source text. */
const ofStore = (id: string): string => `!${id}.includes("@")`;
const ofFurther = (id: string): string => `/@(stock|ledger)/.test(${id})`;
type Condition = typeof ofStore;

const rowIds = "this.#participants.map(({ rowId }) => rowId)";

const lateRows = (isLate: Condition): Patch[] => [
  [sql, rowIds, `${rowIds}.filter((id) => !(${isLate("id")}))`],
  [
    sql,
    "await deciding.commit();",
    `await deciding.prepare(${rowIds}.filter((id) => ${isLate("id")}))
      .catch((error) => deciding.rollback().then(() => Promise.reject(error)));
    await deciding.commit();`,
  ],
];

const unconfirmed = (isIgnored: Condition): Patch[] => [
  [
    sql,
    "prepared.find((result) => ",
    `prepared.find((result, at) => !(${isIgnored("this.#participants[at].rowId")}) && `,
  ],
];

const followsFirstRow = (does: Condition): Patch[] => [
  [
    sql,
    "adapter.outcome(participant.rowId,",
    `adapter.outcome((${does("participant.rowId")}
      ? this.#participants.find((one) => ${does("one.rowId")})
      : participant).rowId,`,
  ],
];

const deletesFirst = (does: Condition): Patch[] => [
  [
    sql,
    "const outcome = await participant.report(",
    `if (${does("participant.rowId")}) await this.#recovery.forget(participant);
    const outcome = await participant.report(`,
  ],
];

const atCopy = (...steps: string[]) => plan(steps, ["program-frozen", "pool-at-copy"]);

/** The other mutants have the names of the rules in `test/model/databases/rules.ts`. */
type BeyondModel =
  | ("failedBodyDiscards" | "limitEndsHandler" | "lateHandlerFails")
  | ("copyAfterError" | "copyRecoversStore" | "copyRecoversFurther" | "furtherCopyCommits");

export const databaseMutants: Readonly<Record<Rule | BeyondModel, DatabaseMutant>> = {
  rowBeforePrepare: { patches: lateRows(ofStore), plan: frozenAfter("decide pending") },
  synchronousCommit: { neglect: { decider: "durable" }, plan: crashAfter("commit") },
  idleTimeout: { neglect: { decider: "idleLimit" }, plan: frozenAfter("decide pending") },
  allStoresConfirm: { patches: unconfirmed(ofStore), plan: frozenAfter("write rows") },
  leasesChecked: {
    patches: [[applier, "!== txnId) throw lost(one);", "!== txnId) return [];"]],
    plan: frozenAfter("write rows"),
  },
  unchangedKeysHeld: {
    patches: [[applier, "lease.explicit && record.staged !== undefined", "true"]],
    plan: frozenAfter("decide pending"),
  },
  onlyDeciderEnds: {
    patches: [
      [decide, "<= nowMs && !isPrepared(record)", "<= nowMs"],
      [
        decide,
        "if (isPrepared(record))",
        'if (isPrepared(record) && (decider || state === "pending"))',
      ],
    ],
    plan: frozenAfter("decide pending"),
  },
  lateCommitStands: {
    patches: [[decide, " && !isPrepared(base)", ""]],
    plan: frozenAfter("decide pending"),
  },
  finishedStaysFinished: {
    patches: [[decide, "if (decider === undefined || (", "if (!decider || !record || ("]],
    plan: overtakenByRestart,
  },
  lookUpAfterError: {
    patches: [[sql, "(await this.#lookUpOutcome(cause))", '"rollback"']],
    plan: plan(["commit"], [], lostResponses),
  },
  lookUpWaits: { neglect: { decider: "askByWriting" }, plan: frozenAfter("decide pending") },
  sameDecider: { neglect: { decider: "sameDatabase" }, plan: misled },
  ownRow: { patches: followsFirstRow(ofStore), plan: overtaken(twoStores, oneStore) },
  storeConfirmsRollback: {
    hints: [35],
    patches: [
      [
        sql,
        'if (state === "commit") outcomes',
        `if (state === "commit" || ${ofStore("participant.rowId")}) outcomes`,
      ],
    ],
    plan: overtaken(oneStore, oneStore),
  },
  deleteAfterReport: { patches: deletesFirst(ofStore), plan: plan(["commit"], ["server-crashed"]) },

  furtherRowBeforePrepare: { patches: lateRows(ofFurther), plan: frozenAfter("prepare") },
  allFurtherConfirm: { patches: unconfirmed(ofFurther), plan: crashAfter("write rows") },
  durablePrepare: { neglect: { further: "durablePrepare" }, plan: crashAfter("commit") },
  durableReport: { neglect: { durableReport: true }, plan: crashAfter("commit prepared") },
  sameFurther: { neglect: { further: "sameDatabase" }, plan: misled },
  absentIsSuccess: {
    neglect: { further: "absentIsSuccess" },
    plan: killedAfter("commit prepared"),
  },
  listedByDecider: { neglect: { further: "ownDecider" }, plan: frozenAfter("prepare") },
  recoveryLists: {
    patches: [[recovery, "await manager.prepared(decider)", "[]"]],
    plan: plan(["prepare"], [], lateRequests),
  },
  leftOverRows: {
    patches: [[recovery, "await this.#rows(source);", "[];"]],
    plan: killedAfter("commit prepared"),
  },
  furtherOwnRow: { patches: followsFirstRow(ofFurther), plan: overtaken(twoFurther, oneFurther) },
  rowNamesDatabase: {
    patches: [
      [
        recovery,
        "manager && databaseParticipant(manager,",
        'manager && databaseParticipant({ ...this.#managers.get("stock"), name: database },',
      ],
    ],
    plan: plan(["commit"], ["program-killed", "program-frozen", "database-crashed"]),
  },
  furtherDeleteAfterReport: { patches: deletesFirst(ofFurther), plan: crashAfter("commit") },
  furtherConfirmsRollback: {
    patches: [[participants, "isCertain ? state : undefined", "state"]],
    plan: overtaken(oneFurther, oneFurther),
  },
  listAfterLookUp: {
    patches: [
      [
        participants,
        "(await manager.prepared(decider))",
        "(this.listed ?? (await manager.prepared(decider)))",
      ],
      [
        participants,
        "async report(state) {",
        "async list() { this.listed = await manager.prepared(decider); }, async report(state) {",
      ],
      [sql, "const state = await retry(", "await participant.list?.(); const state = await retry("],
    ],
    plan: overtaken(oneFurther, oneFurther, "list prepared"),
  },
  listOnPrimary: { neglect: { further: "noStandby" }, plan: misled },
  furtherBeforeStores: {
    patches: [[recovery, "await this.#commitFurther(txnId, source)", ""]],
    plan: killedAfter("commit"),
  },

  sqlOnlyRow: {
    patches: [[sql, rowIds, `${rowIds}.filter((id) => !id.endsWith(decider))`]],
    plan: plan(["commit"], [], lostResponses),
  },
  sqlOnlyRowKept: {
    patches: [
      [
        recovery,
        "const manager = this.#managers.get(database);",
        `if (database === decider) return { rowId, report() {} };
        const manager = this.#managers.get(database);`,
      ],
    ],
    plan: overtakenByRestart,
  },

  copyAfterError: {
    patches: [[sql, "participant.rowId, this.#fingerprint)", "participant.rowId)"]],
    plan: plan(["commit"], ["pool-at-copy"], lostResponses),
  },
  copyRecoversStore: {
    patches: [[participants, "decider, fingerprint, participants }", "decider, participants }"]],
    plan: atCopy("commit", "decide pending"),
  },
  copyRecoversFurther: {
    patches: [[participants, "txnId, deciderFingerprint)", "txnId)"]],
    plan: { ...atCopy("prepare"), roles: [oneFurther, oneFurther, oneFurther] },
  },
  furtherCopyCommits: {
    patches: [
      [
        participants,
        "commit(decider, txnId, fingerprint)",
        "commit(decider, txnId, open && fingerprint)",
      ],
    ],
    plan: { ...atCopy("commit"), roles: [oneFurther, oneFurther, oneFurther] },
  },

  failedBodyDiscards: {
    patches: [[running, "releaseAll(true));\n    } catch", "releaseAll());\n    } catch"]],
    plan: plan([], []),
  },
  limitEndsHandler: {
    patches: [["client/queue/subscription", "timeoutMs: limitMs", "timeoutMs: undefined"]],
    plan: plan([], []),
  },
  lateHandlerFails: {
    patches: [["client/queue/subscription", "if (isOverLimit)", "if (false)"]],
    plan: plan([], []),
  },
};

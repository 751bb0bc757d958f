/**
 * The rules of transactions that a database decides. The search can take each away alone, and must
 * then find a failure. The simulator has seeded bugs of the same names.
 */

/** `sql` stands for a transaction that has no participant but the deciding database. */
export type Kind = "store" | "further" | "sql";

export const scenarios = {
  sqlOnly: ["sql"],
  oneStore: ["store"],
  oneFurther: ["further"],
  twoStores: ["store", "store"],
  twoFurther: ["further", "further"],
  storeAndFurther: ["store", "further"],
  twoStoresAndFurther: ["store", "store", "further"],
  storeAndTwoFurther: ["store", "further", "further"],
} as const satisfies Record<string, readonly Kind[]>;

export type ScenarioName = keyof typeof scenarios;

/** `scenario` is the smallest one in which the rule's absence shows. */
const rule = (scenario: ScenarioName, says: string) => ({ scenario, says });

export const rules = {
  rowBeforePrepare: rule("oneStore", "a store's row is written before the store is prepared"),
  synchronousCommit: rule("oneStore", "the deciding commit is durable when anybody sees it"),
  idleTimeout: rule("oneStore", "the database ends a transaction whose program is silent"),
  allStoresConfirm: rule("oneStore", "COMMIT is sent only after every store has confirmed"),
  leasesChecked: rule("oneStore", "a prepare fails if a key or delivery was lost"),
  unchangedKeysHeld: rule("oneStore", "a prepared transaction holds its unchanged keys too"),
  onlyDeciderEnds: rule("oneStore", "no deadline and no other caller ends a prepared transaction"),
  lateCommitStands: rule("oneStore", "a store follows a commit however late it is reported"),
  finishedStaysFinished: rule("oneStore", "a request with a decider never begins an id anew"),
  lookUpAfterError: rule("oneStore", "after a failed COMMIT the program looks the outcome up"),
  lookUpWaits: rule("oneStore", "a look-up writes, and so waits for the open transaction"),
  sameDecider: rule("oneStore", "only the deciding database answers a look-up"),
  ownRow: rule("twoStores", "each store follows its own row"),
  storeConfirmsRollback: rule("oneStore", "a row alone does not prove a rollback to the caller"),
  deleteAfterReport: rule("oneStore", "a store's row is deleted after it has named the outcome"),

  furtherRowBeforePrepare: rule("oneFurther", "a further database's row precedes its prepare"),
  allFurtherConfirm: rule("oneFurther", "a prepare with an unknown outcome confirms nothing"),
  durablePrepare: rule("oneFurther", "a further database confirms only a durable prepare"),
  durableReport: rule("oneFurther", "a further database confirms only a durable commit"),
  sameFurther: rule("oneFurther", "only the named database may say that a transaction is absent"),
  absentIsSuccess: rule("oneFurther", "a report succeeds if the transaction is absent"),
  listedByDecider: rule("oneFurther", "recovery lists only what waits for its own decider"),
  recoveryLists: rule("oneFurther", "recovery lists prepared transactions, which may have no row"),
  leftOverRows: rule("oneFurther", "recovery reports left-over rows again, and deletes them"),
  furtherOwnRow: rule("twoFurther", "each further database follows its own row"),
  rowNamesDatabase: rule("twoFurther", "a left-over row is reported to the database it names"),
  furtherDeleteAfterReport: rule("oneFurther", "its row is deleted after a report has succeeded"),
  furtherConfirmsRollback: rule("oneFurther", "the caller hears rollback only if it is prepared"),
  listAfterLookUp: rule("oneFurther", "that list is requested after the row was read"),
  listOnPrimary: rule("oneFurther", "that list does not come from a standby"),
  furtherBeforeStores: rule("storeAndFurther", "stores commit after the further databases"),

  sqlOnlyRow: rule("sqlOnly", "a transaction with SQL only writes a row too"),
  sqlOnlyRowKept: rule("sqlOnly", "only its own program deletes that row"),
} as const;

export type Rule = keyof typeof rules;

export function isRule(name: string): name is Rule {
  return Object.hasOwn(rules, name);
}

export function isScenario(name: string): name is ScenarioName {
  return Object.hasOwn(scenarios, name);
}

/** What scripts are promised, and which of these promises a run has tested and broken. */

/** The rules about exit codes, variables and the store. */
const effectRules = {
  released: "a key that the script has released is free",
  whole: "a confirmed commit covers every change of its transaction",
  rolledBack: "nothing that was rolled back appears, or stays staged",
  uncommitted: "nothing appears without a confirmed commit",
  variables: "the user's own variables survive",
  expired: "acquire exits with 4 and advises txn begin, if the begun transaction lost a change",
  joins: "acquire does not replace a begun transaction that has changes",
  afresh: "acquire starts afresh once a commit or rollback was asked for",
  acquires: "acquire gets a free key",
  decides: "a transaction that has lost nothing can be committed or rolled back",
  otherIsland: "a transaction that was begun without --islands refuses a key on another island",
  ownLease: "a command acts on this shell's lease of its key",
  renews: "keepalive renews for its --ttl, or else for that of the acquire",
  wrongIsland: "a release on the wrong island fails, and says why",
  wrongQueue: "an ack that names another queue fails, and says why",
  messages: "outside a transaction, an enqueue or ack takes effect at once",
  nothingElse: "a release that decides no transaction frees no other key",
  untied: "a released lock ties no later jobs together",
  childAlone: "a child that has staged nothing rolls back only its own key",
};

/** The rules about stderr alone. A script that breaks only these has still worked. */
const noteRules = {
  namesStaged: "a release names what it leaves staged",
  namesHeld: "a release that does nothing names what is still held",
  warnsOfLoss: "without txn begin, acquire warns that earlier changes were lost",
  childWarns:
    "a child warns when its release commits the changes or begun transaction of its caller",
  childQuiet: "a child does not warn of a commit that concerns nobody else",
  outerLock: "no note of a run's command advises releasing the run's lock",
  namesFreedLock: "a command warns exactly when it frees the lock of its run without naming it",
  runNamesStaged: "a run names the later changes that its command leaves staged, and no others",
  noStorageKey: "no note prints the storage key of a message",
  tooLate: "a rollback that comes too late says so",
};

export const rules = { ...effectRules, ...noteRules };

export type Rule = keyof typeof rules;

export class Verdict {
  readonly tested = new Set<Rule>();
  readonly broken = new Set<Rule>();

  /** Call this only where the rule applies, so that `tested` means something. */
  check(rule: Rule, holds: boolean): void {
    this.tested.add(rule);
    if (!holds) this.broken.add(rule);
  }

  get hasWrongEffect(): boolean {
    return [...this.broken].some((rule) => rule in effectRules);
  }
}
